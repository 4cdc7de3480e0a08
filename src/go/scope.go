// What the context of a handler knows of its attempt, and how sleeps, children and snoozes end that attempt.
//
// A wait ends the attempt as soon as no step and no branch of Together is in progress. The cluster learns of the end
// only when the handler has returned. So the job never runs twice at once, and its slot is free.

package raftsidecar

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const lingersAfter = 10 * time.Second

type scopeKey struct{}

// scope is a handler, the work of a step, or a branch of Together.
type scope struct {
	attempt *attempt
	// step is the name of the step within whose work this is.
	step string
	// changes is guarded by the mutex of the steps.
	changes *finishChanges
	// branch ends when this branch of Together begins to wait.
	branch *abortable
}

// steps is what the scopes of one attempt share.
type steps struct {
	mutex sync.Mutex
	names map[string]bool
	waits []wait
	// inProgress counts the calls that work or write.
	inProgress int
	// idle is set when the handler has returned before them.
	idle       chan struct{}
	suspension *outcome
	warning    *time.Timer
	progress   *progress
}

// wait is a sleep, or a wait for children.
type wait struct {
	name     string
	isSleep  bool
	duration time.Duration
}

func scopeOf(ctx context.Context) *scope {
	own, _ := ctx.Value(scopeKey{}).(*scope)
	return own
}

// enterScope counts the call as in progress, until `leave`.
func enterScope(ctx context.Context, call string) (*scope, error) {
	own := scopeOf(ctx)
	if own == nil {
		return nil, invalid("Cannot call %s outside a job: give it the context of the handler", call)
	}
	steps := &own.attempt.steps
	steps.mutex.Lock()
	defer steps.mutex.Unlock()
	if own.changes.isClosed {
		return nil, invalid("Cannot call %s after the handler or the step has returned: wait for its goroutines", call)
	}
	for _, one := range []context.Context{own.attempt.ctx, ctx} {
		if err := Reason(one); err != nil {
			return nil, err
		}
	}
	steps.inProgress++
	return own, nil
}

// leave begins no wait after a failure, because the handler may want to fail the attempt with it.
func (s *scope) leave(err error) {
	steps := &s.attempt.steps
	mayWait := allowsWait(err)
	steps.mutex.Lock()
	defer steps.mutex.Unlock()
	if steps.inProgress--; steps.inProgress > 0 {
		return
	}
	if steps.idle != nil {
		close(steps.idle)
		steps.idle = nil
	} else if mayWait {
		s.beginWaits()
	}
}

func allowsWait(err error) (allows bool) {
	// The Unwrap method of an error may panic.
	_ = protect(func() error {
		allows = err == nil || errors.Is(err, ErrJobSuspended)
		return nil
	})
	return allows
}

// addWait returns the error that the handler must pass on.
func (s *scope) addWait(one wait) error {
	steps := &s.attempt.steps
	steps.mutex.Lock()
	defer steps.mutex.Unlock()
	steps.waits = append(steps.waits, one)
	err := suspendedError(one.what())
	if s.branch != nil {
		s.branch.abort(err)
	}
	return err
}

func (w wait) what() string {
	if w.isSleep {
		return fmt.Sprintf("the sleep %q", w.name)
	}
	return "the wait for children"
}

func suspendedError(what string) *Error {
	return newError(ErrJobSuspended, "The attempt has ended for %s: return this error", what)
}

// beginWaits needs the mutex. Children continue during a sleep, and the next attempt waits for those that are still open.
func (s *scope) beginWaits() {
	waits := s.attempt.steps.waits
	if len(waits) == 0 {
		return
	}
	longest := waits[0]
	for _, one := range waits {
		if one.isSleep && (!longest.isSleep || one.duration > longest.duration) {
			longest = one
		}
	}
	if !longest.isSleep {
		s.suspend(longest.what(), func(o *object) { o.bool("waitForChildren", true) })
		return
	}
	meta, until := map[string]any{}, timeText(time.Now().Add(longest.duration))
	for _, one := range waits {
		if one.isSleep {
			meta[stepPrefix+one.name] = map[string]string{"until": until}
		}
	}
	s.suspend(longest.what(), func(o *object) {
		o.string("snooze", durationText(longest.duration))
		o.bool("leaveGroup", true)
		o.value("meta", meta)
	})
}

// suspend needs the mutex.
func (s *scope) suspend(what string, write func(*object)) {
	a := s.attempt
	if a.ctx.Err() != nil {
		return
	}
	a.steps.suspension = &outcome{kind: outcomeSuspended, what: what, write: write}
	a.steps.warning = time.AfterFunc(lingersAfter, func() {
		const format = "The handler still runs, so %s cannot begin: return when the context ends"
		a.report(newError(ErrHandlerLingers, format, what))
	})
	a.ctx.abort(suspendedError(what))
}

// closeAttempt is for when the handler has returned. It waits for the steps that still run, so that they are saved, and
// do not run beside the next attempt. It returns the wait that has ended the attempt, or nil.
func (s *scope) closeAttempt(err error) *outcome {
	steps := &s.attempt.steps
	mayWait := allowsWait(err)
	steps.mutex.Lock()
	s.changes.isClosed = true
	if steps.inProgress > 0 {
		idle := make(chan struct{})
		steps.idle = idle
		steps.mutex.Unlock()
		<-idle
		steps.mutex.Lock()
	}
	if mayWait {
		s.beginWaits()
	}
	if steps.warning != nil {
		steps.warning.Stop()
	}
	suspension, progress := steps.suspension, steps.progress
	steps.mutex.Unlock()
	if progress != nil {
		progress.close()
	}
	return suspension
}

// OnFinish adds changes that take effect in one step with the result of the job, and not at all if the attempt ends in
// another way. With the context of a step, they are saved with that step. A change that is not JSON fails the job.
// It panics outside a handler, and after the handler or the step has returned, because the changes would be lost.
func OnFinish(ctx context.Context, changes ...Change) {
	own := scopeOf(ctx)
	if own == nil {
		panic(invalid("Cannot call OnFinish outside a job: give it the context of the handler"))
	}
	a := own.attempt
	var list changeList
	list.add(a.all.transactions.traceOf(ctx), changes...)
	a.steps.mutex.Lock()
	defer a.steps.mutex.Unlock()
	if own.changes.isClosed {
		// The outcome of an attempt that was told to stop does not count anyway.
		if a.ctx.reason.Load() != nil {
			return
		}
		panic(invalid("Cannot call OnFinish after the handler or the step has returned: wait for its goroutines"))
	}
	own.changes.list.addList(&list)
	for _, change := range changes {
		switch one := change.(type) {
		case AddJob:
			own.changes.addsOwnID = own.changes.addsOwnID || one.Queue == a.key.Queue && one.Options.ID == a.key.ID
		case *AddJob:
			own.changes.addsOwnID = own.changes.addsOwnID || one.Queue == a.key.Queue && one.Options.ID == a.key.ID
		case FinishJob, *FinishJob:
			own.changes.finishesOtherJob = true
		}
	}
}

// Snooze ends the attempt without spending it. The job keeps its place in its group, and runs again after the time.
// Return its error, which is never nil.
func Snooze(ctx context.Context, duration time.Duration) error {
	own, err := enterScope(ctx, "Snooze")
	if err != nil {
		return err
	}
	defer own.leave(nil)
	own.attempt.steps.mutex.Lock()
	defer own.attempt.steps.mutex.Unlock()
	own.suspend("the snooze", func(o *object) { o.string("snooze", durationText(clamp(duration, 0, Never))) })
	return Reason(own.attempt.ctx)
}

// Together runs the branches side by side, and waits for all. Their steps are saved and their children are added before
// a wait ends the attempt. Several sleeps last as long as the longest. It returns the first failure, or that of a wait.
func Together(ctx context.Context, branches ...func(context.Context) error) (err error) {
	own, err := enterScope(ctx, "Together")
	if err != nil {
		return err
	}
	defer func() { own.leave(err) }()
	errs, places := make([]error, len(branches)), make([]int, len(branches))
	for at := range places {
		places[at] = at
	}
	inParallel(places, func(at int) {
		inner := *own
		inner.branch = newAbortable(ctx)
		defer inner.branch.cancel()
		errs[at] = isolate(func() error { return branches[at](context.WithValue(inner.branch, scopeKey{}, &inner)) })
		// Nothing that a branch does after its wait counts.
		if reason := inner.branch.reason.Load(); reason != nil {
			errs[at] = reason
		}
	})
	for _, one := range errs {
		if !allowsWait(one) {
			return one
		}
		if err == nil {
			err = one
		}
	}
	return err
}
