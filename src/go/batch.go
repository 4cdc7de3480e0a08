// A request with one write on each line. It is always repeated whole and with the same key, so the sidecar recognises
// the lines that have taken effect.

package raftsidecar

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"
)

const ndjson = "application/x-ndjson"

// batch is one HTTP request with a write on each line. It tracks each line's result across the request's repeats.
type batch struct {
	request *request
	count   int
	// answered is called as soon as a line has its answer, or an error that no repeat can change.
	answered func(at int, answer []byte, err *Error)
	// givesUpWhenBusy stops the repeats after a 429 that had no effect, because the lines may fit if sent one by one.
	givesUpWhenBusy bool
	// isSentOnce leaves the retries to the caller.
	isSentOnce bool

	// errors maps each line that has no final answer to its error. The error's Outcome covers all attempts.
	errors     map[int]*Error
	isDone     []bool
	hasResults bool
	// wasAccepted says that the whole request once got an HTTP error that did not rule out that its lines took effect.
	wasAccepted bool
}

// send sends the batch, and repeats it after transient errors until the deadline. It returns an error only if no answer
// had results for the lines.
func (b *batch) send(ctx context.Context, c *caller, deadline time.Time) *Error {
	b.errors, b.isDone = map[int]*Error{}, make([]bool, b.count)
	b.request.contentType = ndjson
	err := c.repeat(ctx, deadline, func(limit time.Duration) *Error {
		if err := b.attempt(ctx, c, limit); !b.isSentOnce {
			return err
		}
		return nil
	})
	for _, own := range b.errors {
		c.keys.noteError(b.request.key, own)
	}
	if err != nil && err.isTimeUp {
		for at, own := range b.errors {
			b.errors[at] = own.with(func(e *Error) { e.isTimeUp = e.isTransient() })
		}
	}
	if b.hasResults {
		return nil
	}
	return err
}

// attempt sends the batch once, and records each line's result. It returns the error of the whole request, or the first
// transient error of a line, or nil.
func (b *batch) attempt(ctx context.Context, c *caller, limit time.Duration) *Error {
	var results []json.RawMessage
	asked := *b.request
	if asked.node == nil {
		asked.node = c.nodes.pick()
	}
	text, err := c.attempt(ctx, &asked, limit)
	if err == nil {
		results, err = parseResults(text)
	}
	if err == nil && len(results) != b.count {
		err = malformed(true, fmt.Errorf("it has %d results for %d lines", len(results), b.count))
	}
	if err != nil {
		return b.refused(err)
	}
	b.hasResults = true
	var transient *Error
	for at, result := range results {
		if b.isDone[at] {
			continue
		}
		err := problemOfLine(result)
		// A line is done if it succeeded, was skipped, or was committed with a permanent error. A refused line is not
		// done: it may still take effect when the whole batch is sent again for another line.
		if err == nil || err.Code == ErrCommandSkipped || err.Outcome == Committed && !err.isTransient() {
			b.isDone[at] = true
			delete(b.errors, at)
			b.answered(at, result, err)
			continue
		}
		b.errors[at] = afterEarlier(b.errors[at], err)
		if transient == nil && err.isTransient() {
			transient = err
		}
	}
	if transient != nil && transient.isOfNode() {
		c.nodes.leave(asked.node)
	}
	return transient
}

// refused records an error of the whole request for every unfinished line, and returns that error. With
// givesUpWhenBusy, it returns nil for a 429 that had no effect, which stops the retries.
func (b *batch) refused(err *Error) *Error {
	// An invalid request was invalid in earlier attempts, too. So attempts whose answer was lost had no effect, and
	// their Unknown outcomes are forgotten. That does not hold for `lines`, which an older node refuses after a newer
	// one has accepted it.
	if !b.hasResults && !b.wasAccepted && err.isInvalid() && !b.request.query.Has("lines") {
		b.errors = map[int]*Error{}
	}
	b.wasAccepted = b.wasAccepted || err.Status != 0 && err.Outcome != NotApplied
	for at, isDone := range b.isDone {
		if !isDone {
			b.errors[at] = afterEarlier(b.errors[at], err)
		}
	}
	if b.givesUpWhenBusy && err.Status == 429 && !b.hasResults && b.errors[0].Outcome == NotApplied {
		return nil
	}
	return err
}

// problemOfLine returns the error in the result of one line, or nil if the line has succeeded.
func problemOfLine(result []byte) *Error {
	if !bytes.Contains(result, []byte(`"code"`)) {
		return nil
	}
	var problem Error
	if json.Unmarshal(result, &problem) != nil || problem.Code == "" {
		return nil
	}
	if problem.Status == 0 {
		problem.Status = statusOf(problem.Code)
	}
	return &problem
}

// statusOf returns the HTTP status that a single call would get for this code. Errors within a batch have no status.
func statusOf(code Code) int {
	switch code {
	case ErrCommandSkipped, "idempotency-key-reused":
		return 422
	case "too-many-proposals", "too-many-keys":
		return 429
	case "commit-timeout", "apply-pending", "result-unknown":
		return 504
	case "storage-full":
		return 507
	}
	return 503
}

// batchOf returns a batch for route with one line for each call. It settles each call that gets its answer.
func batchOf(route request, calls []*call) *batch {
	for _, one := range calls {
		route.body = append(append(route.body, one.line...), '\n')
	}
	route.isUrgent = true
	answered := func(at int, answer []byte, err *Error) { calls[at].settle(answer, err) }
	return &batch{request: &route, count: len(calls), answered: answered}
}

// writeTogether returns a function that sends several calls to route as one batch, with one line for each call. That
// function returns the calls that were refused without effect, and settles the others.
func writeTogether(c *caller, route request) together {
	return func(ctx context.Context, deadline time.Time, calls []*call) (refused []*call) {
		key, done := c.keys.take(len(calls))
		defer done()
		b := batchOf(route, calls)
		b.request.key, b.givesUpWhenBusy = key, true
		b.send(ctx, c, deadline)
		for at, one := range calls {
			switch err := b.errors[at]; {
			case err == nil:
			case err.Outcome == NotApplied && (!err.isTransient() || err.Status == 429):
				// Another line may have caused the refusal.
				refused = append(refused, one)
			case err.isInvalid() || err.Status == 413:
				one.settle(nil, refusedRepeat(err))
			default:
				one.settle(nil, err)
			}
		}
		return refused
	}
}

// writeWithOwnKeys is like writeTogether, but each call that fails continues alone, where its key makes a retry safe.
// A repeat of the whole batch could apply an answered call again, once its key has expired.
func writeWithOwnKeys(c *caller, route request) together {
	return func(ctx context.Context, deadline time.Time, calls []*call) (rest []*call) {
		b := batchOf(route, calls)
		b.isSentOnce = true
		b.send(ctx, c, deadline)
		for at, err := range b.errors {
			if calls[at].continuesAfter(err) {
				rest = append(rest, calls[at])
			}
		}
		return rest
	}
}

// refusedRepeat returns ErrNoAnswer for a call whose batch may have taken effect, but was refused when repeated.
// Another call in the batch may be the invalid one, so the refusal is not passed on.
func refusedRepeat(refusal *Error) *Error {
	const message = "The call got no result, and the sidecar refused the repeat of the request that it shared with others"
	return &Error{Code: ErrNoAnswer, Message: message, Outcome: refusal.Outcome}
}
