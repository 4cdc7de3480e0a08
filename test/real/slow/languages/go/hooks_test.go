package tests

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	rs "raft-sidecar.invalid/raftsidecar"
	"raft-sidecar.invalid/raftsidecar/sidecartest"
)

func TestAnApplicationGetsCommandsAndLeadership(t *testing.T) {
	t.Parallel()
	changes := make(chan rs.LeadershipChange, 99)
	server := httptest.NewUnstartedServer(nil)
	t.Cleanup(server.Close)
	node := sidecartest.StartWithHooks(t, server.Listener.Addr().(*net.TCPAddr).Port, "/raft")
	server.Config.Handler = must(rs.NewHooks(rs.HooksOptions{
		Secret: node.Secret,
		Apply: func(_ context.Context, command rs.Command) (any, error) {
			return fmt.Sprintf("%s%x", command.JSON, command.Bytes), nil
		},
		Leadership: func(_ context.Context, change rs.LeadershipChange) error { changes <- change; return nil },
	}))
	server.Start()
	raft, change := node.Client, <-changes
	for change.Event != "acquired" {
		change = <-changes
	}
	equal(t, change.FencingToken, must(raft.Leader(ctx)).FencingToken)

	first := must(rs.Propose[string](ctx, raft, rs.Bytes{1, 255}, rs.ProposeOptions{}))
	batch := must(rs.ProposeBatch[string](ctx, raft, []int64{1<<63 - 1, 2}, rs.ProposeOptions{IdempotencyKey: "pair"}))
	equal(t, []string{first.Result, batch[0].Result, batch[1].Result}, []string{"01ff", "9223372036854775807", "2"})
	equal(t, must(rs.Propose[string](ctx, raft, 2, rs.ProposeOptions{IdempotencyKey: "pair/2"})).Duplicate, true)
	equal(t, must(raft.Barrier(ctx)) >= batch[1].Index, true)
	is(t, raft.WatchCommands(ctx, first.Index, func(command rs.Command) error {
		equal(t, command.Index, batch[0].Index)
		return rs.StopWatching
	}), nil)
}

// deliver sends commands whose values are their indexes, and returns the status and the body.
func deliver(hooks *rs.Hooks, after int, indexes ...int) string {
	var commands []string
	for _, index := range indexes {
		commands = append(commands, fmt.Sprintf(`{"index":%d,"term":1,"timestamp":"2030-01-01T00:00:00.000Z","command":%[1]d}`, index))
	}
	answer, body := httptest.NewRecorder(), fmt.Sprintf(`{"after":%d,"commands":[%s]}`, after, strings.Join(commands, ","))
	hooks.ServeHTTP(answer, httptest.NewRequest("POST", "/raft/apply", strings.NewReader(body)))
	return fmt.Sprint(answer.Code, " ", answer.Body)
}

func TestABatchThatFailsHalfwayContinuesWithTheFailedCommand(t *testing.T) {
	var reported error
	calls := 0
	hooks := must(rs.NewHooks(rs.HooksOptions{
		NoSecret: true,
		OnError:  func(err error) { reported = err },
		Apply: func(context.Context, rs.Command) (any, error) {
			switch calls++; calls {
			case 2:
				panic("broken")
			case 3:
				return nil, fmt.Errorf("wrapped: %w", &rs.PoisonCommand{Reason: "too new"})
			}
			return calls, nil
		},
	}))
	equal(t, deliver(hooks, 0, 1, 5), `500 {"error":"panic: broken"}`)
	equal(t, strings.Contains(reported.(*rs.PanicError).Stack, "hooks_test.go"), true)
	equal(t, deliver(hooks, 0, 1, 5), `422 {"index":5,"reason":"too new"}`)
	equal(t, deliver(hooks, 0, 1, 5), `200 {"results":[1,4]}`)
	equal(t, deliver(hooks, 0, 1, 5), `409 {"position":5}`)
}

func TestApplyBatchStartsAtTheStoredPosition(t *testing.T) {
	position := int64(7)
	hooks := must(rs.NewHooks(rs.HooksOptions{
		NoSecret: true,
		Position: func(context.Context) (int64, error) { return position, nil },
		ApplyBatch: func(_ context.Context, commands []rs.Command, _ int64) ([]any, error) {
			if last := commands[len(commands)-1].Index; last != 13 {
				position = last
				return nil, nil
			}
			return nil, &rs.PoisonCommand{Reason: "unlucky", Index: 13}
		},
	}))
	equal(t, deliver(hooks, 0, 1), `409 {"position":7}`)
	equal(t, []string{deliver(hooks, 1), deliver(hooks, 7)}, []string{`409 {"position":7}`, `409 {"position":7}`})
	equal(t, deliver(hooks, 7, 8, 13), `422 {"index":13,"reason":"unlucky"}`)
	equal(t, deliver(hooks, 7, 8), "204 ")
}

func TestASnapshotThatBreaksOffDoesNotLookComplete(t *testing.T) {
	server := httptest.NewServer(must(rs.NewHooks(rs.HooksOptions{
		NoSecret: true,
		OnError:  func(error) {},
		Apply:    func(context.Context, rs.Command) (any, error) { return nil, nil },
		Restore:  func(context.Context, io.Reader, int64) error { return nil },
		Snapshot: func(context.Context) (io.Reader, error) {
			return io.MultiReader(strings.NewReader(strings.Repeat("x", 1<<16)), iotest.ErrReader(errors.New("disk"))), nil
		},
	})))
	defer server.Close()
	answer := must(http.Post(server.URL+"/snapshot", "", nil))
	defer answer.Body.Close()
	is(t, errorOf(io.ReadAll(answer.Body)), io.ErrUnexpectedEOF)
}

func TestOnlyAWholeSnapshotEndsWithTheTextThatTheSidecarAsksFor(t *testing.T) {
	take := func(state io.Reader, end ...string) string {
		hooks := must(rs.NewHooks(rs.HooksOptions{
			NoSecret: true,
			OnError:  func(error) {},
			Apply:    func(context.Context, rs.Command) (any, error) { return nil, nil },
			Restore:  func(context.Context, io.Reader, int64) error { return nil },
			Snapshot: func(context.Context) (io.Reader, error) { return state, nil },
		}))
		answer, request := httptest.NewRecorder(), httptest.NewRequest("POST", "/snapshot", nil)
		request.Header["Raft-End"] = end
		func() {
			defer func() { recover() }()
			hooks.ServeHTTP(answer, request)
		}()
		return fmt.Sprintf("%q %s", answer.Result().Header["Raft-End"], answer.Body)
	}
	equal(t, take(strings.NewReader("state"), "END"), `["END"] stateEND`)
	equal(t, take(strings.NewReader(""), "END"), `["END"] END`)
	equal(t, take(strings.NewReader("state")), `[] state`)
	equal(t, take(io.MultiReader(strings.NewReader("st"), iotest.ErrReader(errors.New("disk"))), "END"), `["END"] st`)
}
