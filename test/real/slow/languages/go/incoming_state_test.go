package tests

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	rs "raft-sidecar.invalid/raftsidecar"
)

// restoring returns hooks whose Restore reads at most limit bytes, and the states that it has read.
func restoring(limit int64) (*rs.Hooks, *[]string) {
	states := new([]string)
	return hooksWith(rs.HooksOptions{
		Snapshot: func(context.Context) (io.Reader, error) { return strings.NewReader("state"), nil },
		Restore: func(_ context.Context, state io.Reader, _ int64) error {
			read, _ := io.ReadAll(io.LimitReader(state, limit))
			*states = append(*states, string(read))
			return nil
		},
	}), states
}

// put sends a body in chunks, unless package http knows its length.
func put(handler http.Handler, length any, body io.Reader) string {
	server := httptest.NewServer(handler)
	defer server.Close()
	request := must(http.NewRequest("PUT", server.URL+"/snapshot", body))
	request.Header = http.Header{"Raft-Position": {"7"}, "Raft-Length": {fmt.Sprint(length)}}
	answer := must(server.Client().Do(request))
	defer answer.Body.Close()
	return fmt.Sprint(answer.StatusCode, " ", string(must(io.ReadAll(answer.Body))))
}

func TestOnlyAStateOfTheAnnouncedLengthIsRestoredHoweverMuchRestoreReads(t *testing.T) {
	for limit, result := range map[int64]string{0: "", 2: "st", 100: "state"} {
		hooks, states := restoring(limit)
		for _, body := range []string{"", "stat", "states"} {
			message := fmt.Sprintf(" %d bytes have arrived, but raft-length is 5.", len(body))
			fails(t, put(hooks, 5, strings.NewReader(body)), "400", message)
			fails(t, put(hooks, 5, io.MultiReader(strings.NewReader(body))), "400", message)
		}
		for _, length := range []string{"", "five", "-5"} {
			fails(t, put(hooks, length, strings.NewReader("state")), "400", "raft-length is not a number")
		}
		equal(t, ask(hooks, "GET", "position", ""), `200 {"position":0}`)
		equal(t, put(hooks, 5, io.MultiReader(strings.NewReader("state"))), "204 ")
		equal(t, ask(hooks, "GET", "position", ""), `200 {"position":7}`)
		equal(t, put(hooks, 0, nil), "204 ")
		equal(t, strings.Join(*states, "|"), result+"|")
	}
}

func TestAStateThatAMiddlewareHasReadIsRefused(t *testing.T) {
	hooks, states := restoring(1)
	for left, middleware := range map[int]func(io.ReadCloser){
		0: func(body io.ReadCloser) { body.Close() },
		3: func(body io.ReadCloser) { io.CopyN(io.Discard, body, 2) },
	} {
		handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			middleware(r.Body)
			hooks.ServeHTTP(w, r)
		})
		fails(t, put(handler, 5, strings.NewReader("state")), "400", fmt.Sprintf(" %d bytes have arrived", left))
	}
	equal(t, len(*states), 0)
}

func TestALargeStateIsCheckedWithOrWithoutATemporaryDirectoryAndLeavesNoFile(t *testing.T) {
	state, directory := bytes.Repeat([]byte("0123456789a"), 3<<20), t.TempDir()
	for _, path := range []string{directory, filepath.Join(directory, "missing")} {
		t.Setenv("TMPDIR", path)
		hooks, states := restoring(1 << 30)
		fails(t, put(hooks, len(state)+1, bytes.NewReader(state)), "400", "bytes have arrived")
		equal(t, put(hooks, len(state), bytes.NewReader(state)), "204 ")
		equal(t, len(*states) == 1 && (*states)[0] == string(state), true)
		equal(t, len(must(os.ReadDir(directory))), 0)
	}
}

func TestTheAnswersOfTheHooksForbidCompression(t *testing.T) {
	hooks, _ := restoring(0)
	for hook, method := range map[string]string{"/position": "GET", "/snapshot": "POST"} {
		answer := httptest.NewRecorder()
		hooks.ServeHTTP(answer, httptest.NewRequest(method, hook, nil))
		equal(t, fmt.Sprint(answer.Code, " ", answer.Result().Header.Get("Cache-Control")), "200 no-transform")
	}
}
