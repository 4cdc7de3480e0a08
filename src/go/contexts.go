// Contexts that say why they have ended, the options that a context carries, and ways to wait.

package raftsidecar

import (
	"context"
	"sync/atomic"
	"time"
)

type (
	reasonKey   struct{}
	runEndKey   struct{}
	localKey    struct{}
	minIndexKey struct{}
)

// Reason says why the context of a handler, a lock or a session has ended, such as ErrJobCancelled or ErrLockLost.
// For any other end it is ctx.Err(), and before the end it is nil. From Go 1.21 on, context.Cause gives these reasons too.
func Reason(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	for own, _ := ctx.Value(reasonKey{}).(*abortable); own != nil; own, _ = own.Context.Value(reasonKey{}).(*abortable) {
		if reason := own.reason.Load(); reason != nil {
			return reason
		}
		if own.timeout != nil && own.Err() == context.DeadlineExceeded {
			return own.timeout
		}
	}
	return ctx.Err()
}

// WithLocalReads makes reads ask no other node. They may be stale.
func WithLocalReads(ctx context.Context) context.Context {
	return context.WithValue(ctx, localKey{}, true)
}

// WithMinIndex makes the node wait until it has reached this index, from an earlier answer of any node.
func WithMinIndex(ctx context.Context, index int64) context.Context {
	return context.WithValue(ctx, minIndexKey{}, index)
}

func isLocal(ctx context.Context) bool { return ctx.Value(localKey{}) != nil }

func minIndexOf(ctx context.Context) int64 {
	index, _ := ctx.Value(minIndexKey{}).(int64)
	return index
}

// withoutCallOptions is for the client's own calls, which a stale read would mislead.
type withoutCallOptions struct{ context.Context }

func (w withoutCallOptions) Value(key any) any {
	if key == (localKey{}) || key == (minIndexKey{}) {
		return nil
	}
	return w.Context.Value(key)
}

// callDeadlineOf leaves out the deadline of maxRun. A call in a handler would otherwise wait hours for a sidecar.
func callDeadlineOf(ctx context.Context) (time.Time, bool) {
	deadline, has := ctx.Deadline()
	runEnd, _ := ctx.Value(runEndKey{}).(time.Time)
	return deadline, has && !deadline.Equal(runEnd)
}

// abortable keeps the first reason for its end, because contexts have no cause in Go 1.19.
type abortable struct {
	context.Context
	end    func(cause error)
	reason atomic.Pointer[Error]
	// timeout is the reason at its own deadline, or nil.
	timeout *Error
}

func newAbortable(parent context.Context) *abortable {
	ctx, end := withCancelCause(parent)
	return &abortable{Context: ctx, end: end}
}

// newRunContext is for an attempt that maxRun ends at this time.
func newRunContext(values context.Context, runEnd time.Time) *abortable {
	timeout := timedOutError()
	timed, stopTimer := withDeadlineCause(context.WithValue(values, runEndKey{}, runEnd), runEnd, timeout)
	ctx, end := withCancelCause(timed)
	return &abortable{Context: ctx, timeout: timeout, end: func(cause error) { end(cause); stopTimer() }}
}

func (a *abortable) Value(key any) any {
	if key == (reasonKey{}) {
		return a
	}
	return a.Context.Value(key)
}

func (a *abortable) abort(reason *Error) {
	if a.Err() == nil {
		a.reason.CompareAndSwap(nil, reason)
	}
	a.cancel()
}

// cancel ends the context without a reason, unless it has one already.
func (a *abortable) cancel() { a.end(a.reason.Load().orNil()) }

// valuesOf has the values of a context, but not its end.
type valuesOf struct{ context.Context }

func (valuesOf) Deadline() (time.Time, bool) { return time.Time{}, false }
func (valuesOf) Done() <-chan struct{}       { return nil }
func (valuesOf) Err() error                  { return nil }

func (v valuesOf) Value(key any) any {
	if key == (reasonKey{}) || key == (runEndKey{}) {
		return nil
	}
	return v.Context.Value(key)
}

// within says whether the channel was closed in time.
func within(done <-chan struct{}, limit time.Duration) bool {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}

// pause returns false if the context has ended.
func pause(ctx context.Context, duration time.Duration) bool {
	return !within(ctx.Done(), duration) && ctx.Err() == nil
}

func clamp(duration, least, most time.Duration) time.Duration {
	if duration < least {
		return least
	}
	if duration > most {
		return most
	}
	return duration
}
