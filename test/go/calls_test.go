package tests

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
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

func TestAnAddressThatCannotWorkIsRefusedWithoutItsPassword(t *testing.T) {
	for _, url := range []string{"127.0.0.1", "http://127.0.0.1:1,127.0.0.1", "http://ada:secret@127.0.0.1:1/v1", "unix:"} {
		err := errorOf(rs.New(rs.Options{URL: url}))
		is(t, err, rs.ErrInvalidArgument)
		equal(t, strings.Contains(err.Error(), "secret"), false)
	}
}
