package tests

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	rs "raft-sidecar.invalid/raftsidecar"
)

func clientOf(t *testing.T, options rs.Options, serve func(*httptest.Server, http.ResponseWriter, *http.Request)) *rs.Client {
	server := httptest.NewUnstartedServer(nil)
	server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { serve(server, w, r) })
	server.Start()
	t.Cleanup(server.Close)
	options.URL = server.URL
	client := must(rs.New(options))
	t.Cleanup(func() { client.Close() })
	return client
}

// net/http repeats such a request on a new connection, and reports only that it cannot connect.
func TestAWriteThatANodeTookBeforeItDiedHasAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	untilReported, cancel := context.WithCancel(ctx)
	options := rs.Options{FailUnreachable: true, OnError: func(error, *rs.RawJob) { cancel() }}
	client := clientOf(t, options, func(server *httptest.Server, w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/second") {
			server.Listener.Close()
			panic(http.ErrAbortHandler)
		}
		fmt.Fprint(w, "{}")
	})
	keys := rs.NewKeys[int](client)
	must(keys.Set(ctx, "first", 1, rs.SetOptions{}))
	err := errorOf(keys.Set(untilReported, "second", 1, rs.SetOptions{IdempotencyKey: "second"}))
	equal(t, err.(*rs.Error).Outcome, rs.Unknown)
	err = errorOf(keys.Set(ctx, "third", 1, rs.SetOptions{}))
	is(t, err, rs.ErrUnreachable)
	equal(t, err.(*rs.Error).Outcome, rs.NotApplied)
}

func TestACancelledWriteEndsItsRequest(t *testing.T) {
	own, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	client := clientOf(t, rs.Options{}, func(_ *httptest.Server, _ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		cancel()
		<-r.Context().Done()
		close(ended)
	})
	err := errorOf(rs.NewQueue[int, int](client, "queue").Add(own, 1, rs.JobOptions{}))
	is(t, err, context.Canceled)
	equal(t, err.(*rs.Error).Outcome, rs.Unknown)
	<-ended
}

func TestANodeThatLacksARouteGivesTheAdviceToUpgrade(t *testing.T) {
	client := clientOf(t, rs.Options{}, func(_ *httptest.Server, w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(405)
		fmt.Fprint(w, `{"code":"method-not-allowed","detail":"Not DELETE.","outcome":"not_applied"}`)
	})
	err := errorOf(rs.NewQueue[int, int](client, "queue").Delete(ctx))
	is(t, err, rs.Code("method-not-allowed"))
	equal(t, err.Error(), "Not DELETE. If the node runs an earlier release than this client, upgrade it.")
}

func TestAnUpdateCannotBothKeepItsStepsAndStartOver(t *testing.T) {
	client := clientOf(t, rs.Options{}, func(_ *httptest.Server, w http.ResponseWriter, _ *http.Request) {
		t.Error("The update was sent")
		w.WriteHeader(400)
	})
	err := rs.NewQueue[int, int](client, "queue").Update(ctx, "a", rs.JobUpdate{Data: 1, KeepSteps: true, StartOver: true})
	is(t, err, rs.ErrInvalidArgument)
}

func TestAnAddressThatCannotWorkIsRefusedWithoutItsPassword(t *testing.T) {
	for _, url := range []string{"127.0.0.1", "http://127.0.0.1:1,127.0.0.1", "http://ada:secret@127.0.0.1:1/v1", "unix:"} {
		err := errorOf(rs.New(rs.Options{URL: url}))
		is(t, err, rs.ErrInvalidArgument)
		equal(t, strings.Contains(err.Error(), "secret"), false)
	}
}

// After a large request, the client waits for as many calls again. Here fewer return each time, and at last only one.
func TestCallsLeaveWhenTheCallersThatTheyWaitForNeverReturn(t *testing.T) {
	t.Parallel()
	var largest atomic.Int64
	client := clientOf(t, rs.Options{}, func(_ *httptest.Server, w http.ResponseWriter, r *http.Request) {
		var answers []string
		for lines := json.NewDecoder(r.Body); lines.More(); {
			var line struct{ Then []struct{ Data int } }
			must(0, lines.Decode(&line))
			const answer = `{"succeeded":true,"index":1,"results":[{"id":"%d","existed":false}]}`
			answers = append(answers, fmt.Sprintf(answer, line.Then[0].Data))
		}
		if int64(len(answers)) > largest.Load() {
			largest.Store(int64(len(answers)))
		}
		if strings.HasSuffix(r.URL.Path, "/batch") {
			fmt.Fprintf(w, `{"results":[%s]}`, strings.Join(answers, ","))
		} else {
			fmt.Fprint(w, answers[0])
		}
	})
	queue := rs.NewQueue[int, int](client, "queue")
	var callers sync.WaitGroup
	for caller := 1; caller <= 100; caller++ {
		callers.Add(1)
		go func(caller int) {
			defer callers.Done()
			for number := 1000 * caller; number < 1001*caller; number++ {
				if job, err := queue.Add(ctx, number, rs.JobOptions{}); err != nil || job.ID != strconv.Itoa(number) {
					t.Errorf("add %d got %+v, %v", number, job, err)
					return
				}
			}
		}(caller)
	}
	callers.Wait()
	equal(t, largest.Load() >= 8, true)
}
