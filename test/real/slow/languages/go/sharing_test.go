// Barriers, and proposals with a key or a trace, share requests and get the answers that they would get alone.
// The scheduler decides which calls travel together, so the tests make rounds until some have.

package tests

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	rs "raft-sidecar.invalid/raftsidecar"
	"raft-sidecar.invalid/raftsidecar/sidecartest"
)

const trace = "00-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa-bbbbbbbbbbbbbbbb-01"

type ownKey struct{}

// own marks the requests that a call sends alone. A shared request lacks the values of its calls' contexts.
var own = context.WithValue(ctx, ownKey{}, true)

func isShared(r *http.Request) bool { return r.Context().Value(ownKey{}) == nil }

type transport func(*http.Request) (*http.Response, error)

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) { return t(r) }

// mockOf returns a client whose requests `serve` answers. With the status 0, the answer is lost.
func mockOf(t *testing.T, serve func(r *http.Request, body string) (int, string)) *rs.Client {
	client := must(rs.New(rs.Options{URL: "http://127.0.0.1:1", Transport: transport(func(r *http.Request) (*http.Response, error) {
		var body []byte
		if r.Body != nil {
			body = must(io.ReadAll(r.Body))
		}
		status, text := serve(r, string(body))
		if status == 0 {
			return nil, io.ErrUnexpectedEOF
		}
		// Calls overlap only if an answer takes time.
		time.Sleep(time.Millisecond)
		header := http.Header{}
		if status == 503 {
			header.Set("Retry-After", "3600")
		}
		return &http.Response{StatusCode: status, Header: header, Body: io.NopCloser(strings.NewReader(text))}, nil
	})}))
	t.Cleanup(func() { client.Close() })
	return client
}

func problem(code string, outcome rs.Outcome) string {
	return fmt.Sprintf(`{"code":%q,"detail":"No","outcome":%q}`, code, outcome)
}

// inRounds makes 30 concurrent calls in each round, until `seen` is set. Each call has a number of its own.
func inRounds(t *testing.T, seen *atomic.Bool, call func(number int)) {
	for round := 0; !seen.Load() && !t.Failed(); round++ {
		if round == 200 {
			t.Fatal("The calls have shared no request")
		}
		var calls sync.WaitGroup
		for at := 0; at < 30; at++ {
			calls.Add(1)
			go func(number int) { defer calls.Done(); call(number) }(30*round + at + 1)
		}
		calls.Wait()
	}
}

func TestABarrierGetsTheAnswerOfARequestWithItsWaitThatBeganAfterIt(t *testing.T) {
	var begun atomic.Int64
	var seen atomic.Bool
	waits := map[string]int64{"": 0, "applied": 1, "delivered": 2}
	client := mockOf(t, func(r *http.Request, _ string) (int, string) {
		number := begun.Add(1)
		seen.CompareAndSwap(false, isShared(r) && number > 50)
		return 200, fmt.Sprintf(`{"index":%d,"position":%[1]d}`, 3*number+waits[r.URL.Query().Get("wait")])
	})
	barriers := []func(context.Context) (int64, error){client.Barrier, client.BarrierApplied, client.BarrierDelivered}
	inRounds(t, &seen, func(number int) {
		for i := 0; i < 5; i++ {
			before := begun.Load()
			if index := must(barriers[number%3](own)); index/3 <= before || int(index%3) != number%3 {
				t.Errorf("A barrier of kind %d after request %d got the answer %d", number%3, before, index)
			}
		}
	})
}

func TestRequestsThatHangNeitherAnswerNorHoldALaterBarrier(t *testing.T) {
	requests := make(chan chan int)
	client := mockOf(t, func(r *http.Request, _ string) (int, string) {
		answer := make(chan int)
		requests <- answer
		return 200, fmt.Sprintf(`{"index":%d}`, <-answer)
	})
	var answers []chan int
	var results []chan int64
	for i := 0; i < 6; i++ {
		result := make(chan int64)
		go func() { result <- must(client.Barrier(ctx)) }()
		select {
		case answer := <-requests:
			answers, results = append(answers, answer), append(results, result)
		case <-time.After(20 * time.Second):
			t.Fatal("A barrier has sent no request")
		}
	}
	for i := len(answers) - 1; i >= 0; i-- {
		answers[i] <- i
		equal(t, <-results[i], int64(i))
	}
}

func TestACallOutlastsTheSharedRequestThatHasRunOutOfTime(t *testing.T) {
	for _, call := range []func(*rs.Client, int) error{
		func(client *rs.Client, _ int) error { return errorOf(client.Barrier(own)) },
		func(client *rs.Client, number int) error {
			return errorOf(rs.Propose[any](own, client, 0, rs.ProposeOptions{IdempotencyKey: strconv.Itoa(number)}))
		},
	} {
		var seen atomic.Bool
		client := mockOf(t, func(r *http.Request, _ string) (int, string) {
			if !isShared(r) {
				return 200, `{"index":7,"result":null}`
			}
			seen.Store(true)
			return 503, problem("no-leader", rs.NotApplied)
		})
		inRounds(t, &seen, func(number int) {
			if err := call(client, number); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestACancelledBarrierLeavesItsRequestToTheOthers(t *testing.T) {
	var seen atomic.Bool
	var cancels sync.Map
	client := mockOf(t, func(r *http.Request, _ string) (int, string) {
		if isShared(r) {
			seen.Store(true)
			cancels.Range(func(_, cancel any) bool { cancel.(context.CancelFunc)(); return true })
		}
		if time.Sleep(time.Millisecond); r.Context().Err() != nil {
			return 0, ""
		}
		return 200, `{"index":7}`
	})
	inRounds(t, &seen, func(number int) {
		mine, cancel := context.WithCancel(own)
		defer cancel()
		if number%2 == 0 {
			cancels.Store(number, cancel)
		}
		if index, err := client.Barrier(mine); index != 7 && (number%2 != 0 || !errors.Is(err, context.Canceled)) {
			t.Errorf("Barrier %d got %d, %v", number, index, err)
		}
	})
}

func TestALineThatFailsContinuesAloneWithItsKeyAndItsOutcome(t *testing.T) {
	var seen atomic.Bool
	var failed sync.Map
	client := mockOf(t, func(r *http.Request, body string) (int, string) {
		if !isShared(r) {
			if key := r.Header.Get("Idempotency-Key"); key != body {
				t.Errorf("The command %s has the key %s", body, key)
			}
			return 507, problem("storage-full", rs.NotApplied)
		}
		seen.Store(true)
		var results []string
		for _, line := range strings.Split(strings.TrimSpace(body), "\n") {
			key, _, _ := strings.Cut(line, "\t")
			if _, isRepeat := failed.LoadOrStore(key, true); isRepeat {
				t.Errorf("The line %s was repeated in a batch", key)
			}
			results = append(results, problem("commit-timeout", rs.Unknown))
		}
		return 200, `{"results":[` + strings.Join(results, ",") + `]}`
	})
	inRounds(t, &seen, func(number int) {
		key, outcome := strconv.Itoa(number), rs.NotApplied
		err := errorOf(rs.Propose[any](own, client, number, rs.ProposeOptions{IdempotencyKey: key})).(*rs.Error)
		if _, wasShared := failed.Load(key); wasShared {
			outcome = rs.Unknown
		}
		if err.Code != "storage-full" || err.Outcome != outcome {
			t.Errorf("Expected the outcome %s, and got %+v", outcome, *err)
		}
	})
}

func TestATracedCallGetsNoNewKeyWhenAnOlderNodeRefusesTheRepeat(t *testing.T) {
	var seen atomic.Bool
	var batches, taken sync.Map
	client := mockOf(t, func(r *http.Request, body string) (int, string) {
		if _, isRepeat := batches.LoadOrStore(r.Header.Get("Idempotency-Key"), true); isRepeat {
			seen.Store(true)
			return 400, problem("invalid-parameter", rs.NotApplied)
		}
		for _, command := range strings.Fields(strings.ReplaceAll(body, trace, "")) {
			if _, isTwice := taken.LoadOrStore(command, true); isTwice {
				t.Errorf("The command %s was sent under two keys", command)
			}
		}
		if isShared(r) {
			return 0, ""
		}
		return 200, `{"index":7,"result":null}`
	})
	inRounds(t, &seen, func(number int) {
		err := errorOf(rs.Propose[any](own, client, number, rs.ProposeOptions{Traceparent: trace}))
		if err != nil && err.(*rs.Error).Outcome != rs.Unknown {
			t.Errorf("Expected an unknown outcome, and got %#v", err)
		}
	})
}

func TestSharedProposalsKeepTheirKeysAndTracesAndGetTheAnswersThatTheyGetAlone(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(nil)
	t.Cleanup(server.Close)
	node := sidecartest.StartWithHooks(t, server.Listener.Addr().(*net.TCPAddr).Port, "/raft")
	server.Config.Handler = must(rs.NewHooks(rs.HooksOptions{
		Secret: node.Secret,
		Apply:  func(_ context.Context, command rs.Command) (any, error) { return command, nil },
	}))
	server.Start()
	var seen, isKeyed atomic.Bool
	client := must(rs.New(rs.Options{URL: node.URL, Transport: transport(func(r *http.Request) (*http.Response, error) {
		if isShared(r) && r.URL.Query().Has("lines") != isKeyed.Load() {
			t.Errorf("A batch has the wrong form: %s", r.URL)
		}
		response, err := http.DefaultTransport.RoundTrip(r)
		seen.CompareAndSwap(false, isShared(r) && err == nil && response.StatusCode == 200)
		return response, err
	})}))
	defer client.Close()

	for _, traceparent := range []string{"", trace} {
		seen.Store(false)
		isKeyed.Store(traceparent != "")
		inRounds(t, &seen, func(number int) {
			command := must(rs.Propose[rs.Command](own, client, number, rs.ProposeOptions{Traceparent: traceparent})).Result
			if string(command.JSON) != strconv.Itoa(number) || command.Traceparent != traceparent {
				t.Errorf("The command %d has arrived as %+v", number, command)
			}
		})
	}

	// Each key has two calls for each of two commands. One command wins.
	var mutex sync.Mutex
	answers := map[string]map[string]int{}
	seen.Store(false)
	inRounds(t, &seen, func(number int) {
		key := fmt.Sprintf(`"%d`, number)
		var calls sync.WaitGroup
		for _, command := range []string{"a", "b", "a", "b"} {
			calls.Add(1)
			go func(command string) {
				defer calls.Done()
				applied, err := rs.Propose[rs.Command](own, client, command, rs.ProposeOptions{IdempotencyKey: key, Traceparent: trace})
				got := applied.Result
				answer := fmt.Sprint(applied.Duplicate, got.Key == key && got.Traceparent == trace && string(got.JSON) == `"`+command+`"`)
				if refusal, isRefused := err.(*rs.Error); isRefused {
					answer = fmt.Sprintf("%s %s %d", string(refusal.Code), refusal.Outcome, refusal.Status)
				}
				mutex.Lock()
				defer mutex.Unlock()
				if answers[key] == nil {
					answers[key] = map[string]int{}
				}
				answers[key][answer]++
			}(command)
		}
		calls.Wait()
	})
	for _, counts := range answers {
		equal(t, counts, map[string]int{"false true": 1, "true true": 1, "idempotency-key-reused not_applied 422": 2})
	}
}
