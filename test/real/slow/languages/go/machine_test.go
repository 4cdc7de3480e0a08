package tests

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	rs "raft-sidecar.invalid/raftsidecar"
)

// hooksWith has the version of a command as its result, unless the options have their own Apply.
func hooksWith(options rs.HooksOptions) *rs.Hooks {
	options.NoSecret, options.OnError = true, func(error) {}
	if options.Apply == nil {
		options.Apply = func(_ context.Context, command rs.Command) (any, error) { return command.Version, nil }
	}
	return must(rs.NewHooks(options))
}

func hooksWithSnapshot(state io.Reader) *rs.Hooks {
	return hooksWith(rs.HooksOptions{
		Snapshot: func(context.Context) (io.Reader, error) { return state, nil },
		Restore:  func(context.Context, io.Reader, int64) error { return nil },
	})
}

// ask returns the status and the body.
func ask(hooks *rs.Hooks, method, hook, body string) string {
	answer := httptest.NewRecorder()
	hooks.ServeHTTP(answer, httptest.NewRequest(method, "/raft/"+hook, strings.NewReader(body)))
	return fmt.Sprint(answer.Code, " ", answer.Body)
}

func fails(t *testing.T, answer, status, words string) {
	t.Helper()
	if !strings.HasPrefix(answer, status) || !strings.Contains(answer, words) {
		t.Fatalf("Expected %s with %q, and got %s", status, words, answer)
	}
}

func TestAVersionOutOfRangeIsRefused(t *testing.T) {
	apply := func(context.Context, rs.Command) (any, error) { return nil, nil }
	is(t, errorOf(rs.NewHooks(rs.HooksOptions{Apply: apply, NoSecret: true, Version: -1})), rs.ErrInvalidArgument)
	client := clientOf(t, rs.Options{}, func(*httptest.Server, http.ResponseWriter, *http.Request) { t.Error("It was sent") })
	is(t, errorOf(rs.Propose[any](ctx, client, 1, rs.ProposeOptions{Version: -1})), rs.ErrInvalidArgument)
	is(t, errorOf(rs.ProposeBatch[any](ctx, client, []int{1}, rs.ProposeOptions{Version: -1})), rs.ErrInvalidArgument)
}

func TestOptionsThatContradictEachOtherAreRefused(t *testing.T) {
	apply := func(context.Context, rs.Command) (any, error) { return nil, nil }
	for _, options := range []rs.HooksOptions{
		{Apply: apply, NoSecret: true, Secret: "whsec_b2xk"},
		{Apply: apply, NoSecret: true, Deterministic: true, Nondeterministic: true},
	} {
		equal(t, strings.Contains(fmt.Sprint(errorOf(rs.NewHooks(options))), "set only one of them"), true)
	}
}

func TestAnIntegerOf64BitsKeepsItsDigitsEvenInAnAny(t *testing.T) {
	hooks := hooksWith(rs.HooksOptions{Apply: func(_ context.Context, command rs.Command) (value any, _ error) {
		err := command.Decode(&value)
		return value, err
	}})
	const ids = `[9223372036854775807,{"id":18446744073709551615}]`
	const batch = `{"after":0,"commands":[{"index":1,"timestamp":"2030-01-01T00:00:00.000Z","command":` + ids + `}]}`
	equal(t, ask(hooks, "POST", "apply", batch), `200 {"results":[`+ids+`]}`)
}

const atStart = `200 {"machine":{"deterministic":true,"digest":false,"version":1},"position":0}`

func TestHooksAreDeterministicUnlessTheyOptOut(t *testing.T) {
	plain := hooksWith(rs.HooksOptions{})
	equal(t, ask(plain, "GET", "position", ""), atStart)
	fails(t, ask(plain, "GET", "digest", ""), "404", "no such hook")
	described := ask(hooksWith(rs.HooksOptions{Version: 3, Nondeterministic: true}), "GET", "position", "")
	equal(t, described, `200 {"machine":{"deterministic":false,"digest":false,"version":3},"position":0}`)
}

func TestNothingIsAppliedOfABatchWithALaterVersion(t *testing.T) {
	const batch = `{"after":0,"commands":[{"index":1,%[1]s},{"index":2,"version":%[2]d,%[1]s}]}`
	const rest = `"term":1,"timestamp":"2030-01-01T00:00:00.000Z"`
	hooks := hooksWith(rs.HooksOptions{Version: 2})
	fails(t, ask(hooks, "POST", "apply", fmt.Sprintf(batch, rest, 3)), "503", "Deploy")
	equal(t, ask(hooks, "GET", "position", "")[4:], `{"machine":{"deterministic":true,"digest":false,"version":2},"position":0}`)
	equal(t, ask(hooks, "POST", "apply", fmt.Sprintf(batch, rest, 2)), `200 {"results":[1,2]}`)
}

func TestASnapshotOfALaterVersionIsNotRestored(t *testing.T) {
	restored := ""
	hooks := hooksWith(rs.HooksOptions{
		Version:  2,
		Snapshot: func(context.Context) (io.Reader, error) { return nil, nil },
		Restore: func(_ context.Context, state io.Reader, _ int64) error {
			restored += string(must(io.ReadAll(state)))
			return nil
		},
	})
	for version, status := range map[string]int{"3": 503, "0": 400, "2": 204} {
		answer, r := httptest.NewRecorder(), httptest.NewRequest("PUT", "/snapshot", strings.NewReader(version))
		r.Header = http.Header{"Raft-Position": {"7"}, "Raft-Length": {"1"}, "Raft-Version": {version}}
		hooks.ServeHTTP(answer, r)
		equal(t, answer.Code, status)
	}
	equal(t, restored, "2")
}

func TestADigestHasItsPositionAndMustBeAShortText(t *testing.T) {
	digest := "abc"
	hooks := hooksWith(rs.HooksOptions{Digest: func(context.Context) (string, error) { return digest, nil }})
	deliver(hooks, 0, 4)
	equal(t, ask(hooks, "GET", "digest", ""), `200 {"digest":"abc","position":4}`)
	for _, digest = range []string{"", strings.Repeat("x", 257), "\xff"} {
		fails(t, ask(hooks, "GET", "digest", ""), "500", "return a text")
	}
}

func TestAResultHasTheSameTextInEveryReleaseOfGo(t *testing.T) {
	hooks := hooksWith(rs.HooksOptions{Apply: func(context.Context, rs.Command) (any, error) {
		return map[string]string{"b": "\b\f\x01", "a": `\u0008`}, nil
	}})
	equal(t, deliver(hooks, 0, 1), `200 {"results":[{"a":"\\u0008","b":"\b\f\u0001"}]}`)
}

type readerFunc func([]byte) (int, error)

func (read readerFunc) Read(part []byte) (int, error) { return read(part) }

// afterHeaders calls its function when the hooks have let the next command in, and begin their answer.
type afterHeaders struct {
	*httptest.ResponseRecorder
	act func()
}

func (a afterHeaders) Header() http.Header {
	a.act()
	return a.ResponseRecorder.Header()
}

func TestTheFirstPartOfASnapshotIsReadBeforeTheNextCommand(t *testing.T) {
	var hooks *rs.Hooks
	state, isAsked := "before", false
	hooks = hooksWith(rs.HooksOptions{
		Apply:   func(context.Context, rs.Command) (any, error) { state = "after"; return nil, nil },
		Restore: func(context.Context, io.Reader, int64) error { return nil },
		Snapshot: func(context.Context) (io.Reader, error) {
			isAsked = true
			return readerFunc(func(part []byte) (int, error) { return copy(part, state), io.EOF }), nil
		},
	})
	answer := afterHeaders{httptest.NewRecorder(), func() {
		if isAsked {
			deliver(hooks, 0, 1)
		}
	}}
	hooks.ServeHTTP(answer, httptest.NewRequest("POST", "/snapshot", nil))
	equal(t, []string{answer.Body.String(), state}, []string{"before", "after"})
}

func TestAnErrorThatComesWithTheFirstPartBreaksTheSnapshotOff(t *testing.T) {
	var hasFailed atomic.Bool
	server := httptest.NewServer(hooksWithSnapshot(readerFunc(func(part []byte) (int, error) {
		if hasFailed.Swap(true) {
			return 0, io.EOF
		}
		return copy(part, "half"), errors.New("disk")
	})))
	defer server.Close()
	answer, err := http.Post(server.URL+"/snapshot", "", nil)
	if err == nil {
		defer answer.Body.Close()
		is(t, errorOf(io.ReadAll(answer.Body)), io.ErrUnexpectedEOF)
	}
	equal(t, hasFailed.Load(), true)
}

func TestAFileThatWasNotRewoundIsNotAnEmptySnapshot(t *testing.T) {
	file := must(os.Create(filepath.Join(t.TempDir(), "state")))
	must(file.WriteString("state"))
	fails(t, ask(hooksWithSnapshot(file), "POST", "snapshot", ""), "500", "Seek")
	is(t, file.Close(), os.ErrClosed)
	equal(t, ask(hooksWithSnapshot(strings.NewReader("")), "POST", "snapshot", ""), "200 ")
}

func TestABarrierDoesNotPassOverAnInstanceThatIsSetAside(t *testing.T) {
	setAside := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(503)
		fmt.Fprint(w, `{"code":"set-aside","detail":"The instance differs.","outcome":"not_applied"}`)
	}))
	defer setAside.Close()
	healthy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"index":7}`) }))
	defer healthy.Close()
	client := must(rs.New(rs.Options{URLs: []string{setAside.URL, healthy.URL}}))
	defer client.Close()
	equal(t, must(rs.Propose[any](ctx, client, 1, rs.ProposeOptions{})).Index, 7)
	err := errorOf(client.Barrier(ctx))
	is(t, err, rs.ErrSetAside)
	equal(t, errors.Is(err, context.DeadlineExceeded), false)
}
