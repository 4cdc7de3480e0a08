package tests

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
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
		equal(t, ask(hooks, "GET", "position", ""), atStart)
		equal(t, put(hooks, 5, io.MultiReader(strings.NewReader("state"))), "204 ")
		fails(t, ask(hooks, "GET", "position", ""), "200", `"position":7}`)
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

func TestALargeStateIsStreamedAndChecked(t *testing.T) {
	state := bytes.Repeat([]byte("0123456789a"), 3<<20)
	unread, restored := new(countingBody), 0
	hooks := hooksWith(rs.HooksOptions{
		Snapshot: func(context.Context) (io.Reader, error) { return strings.NewReader("state"), nil },
		Restore: func(_ context.Context, body io.Reader, _ int64) error {
			isStreamed := unread.readBytes < 1<<20
			read, err := io.ReadAll(body)
			if err == nil && isStreamed && bytes.Equal(read, state) {
				restored++
			}
			return err
		},
	})
	skipping := func(skippedBytes int) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.CopyN(io.Discard, r.Body, int64(skippedBytes))
			*unread = countingBody{ReadCloser: r.Body}
			r.Body = unread
			hooks.ServeHTTP(w, r)
		})
	}
	fails(t, put(skipping(0), len(state)+1, bytes.NewReader(state)), "400", "bytes have arrived")
	for _, skippedBytes := range []int{1, len(state)} {
		fails(t, put(skipping(skippedBytes), len(state), bytes.NewReader(state)), "400", "bytes have arrived")
	}
	equal(t, ask(hooks, "GET", "position", ""), atStart)
	equal(t, put(skipping(0), len(state), bytes.NewReader(state)), "204 ")
	equal(t, restored, 1)
}

type countingBody struct {
	io.ReadCloser
	readBytes int
}

func (c *countingBody) Read(part []byte) (int, error) {
	count, err := c.ReadCloser.Read(part)
	c.readBytes += count
	return count, err
}

func TestTheAnswersOfTheHooksForbidCompression(t *testing.T) {
	hooks, _ := restoring(0)
	for hook, method := range map[string]string{"/position": "GET", "/snapshot": "POST"} {
		answer := httptest.NewRecorder()
		hooks.ServeHTTP(answer, httptest.NewRequest(method, hook, nil))
		equal(t, fmt.Sprint(answer.Code, " ", answer.Result().Header.Get("Cache-Control")), "200 no-transform")
	}
}
