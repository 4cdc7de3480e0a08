// What the context of a handler knows of its attempt, and how waits and snoozes end that attempt.
//
// A wait ends the attempt as soon as no step and no branch of Together is in progress. The cluster learns of the end
// only when the handler has returned. So the job never runs twice at once, and its slot is free.

package raftsidecar

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const lingersAfter = 10 * time.Second

type scopeKey struct{}

// scope is a handler, the work of a step, or a branch of Together.
type scope struct {
	attempt *attempt
	// step is the name of the step within whose work this is.
	step string
	// branch ends when this branch of Together begins to wait. `outer` is the scope that has called Together.
	branch *abortable
	outer  *scope
	// enclosingWork is the work of a step that this scope is or belongs to, also if Together got an outer context.
	enclosingWork *scope

	// The mutex of the steps guards these:
	changes *finishChanges
	// waiting is the error of a wait in this scope or its branches. It refuses later calls, which would take it for a
	// failure, also while other steps keep the attempt from ending.
	waiting *Error
	// unsavedStep is the last step whose error was not saved.
	unsavedStep string
	// undoable has the entries of the saved failures that this branch has got since its last call.
	undoable []string
	// claims counts the steps and waits that have got the context of this scope, and openCalls the calls in progress.
	claims, openCalls int
	// calls has its steps and waits, and those of its branches that have ended.
	calls []callKey
	// workInterruption is for a work what `interruption` is for the handler.
	workInterruption error
	// isSpoiled is for a work that has made a wrong call.
	isSpoiled bool
	// These show a race, which sure_calls.go explains. The numbers count calls in progress.
	hasForked                   bool
	forkedCalls, callsAfterFork int
}

// stepCall is one call of Step, Together or a wait, from enterScope to `leave`.
type stepCall struct {
	*scope
	ctx context.Context
	// name is empty unless it is valid.
	name   string
	origin origin
	// direct is set for a direct call, and work for a nested one.
	direct *directGoroutine
	work   *scope
	// isRepeated says that later runs get as far as this call.
	isRepeated              bool
	isTogether, followsFork bool
}

// steps is what the scopes of one attempt share.
type steps struct {
	mutex   sync.Mutex
	names   map[string]bool
	waits   []wait
	running []runningWork
	path    runPath
	missing missingCalls
	// holdError is what calls get once the job is held.
	holdError       *Error
	reportedMistake atomic.Pointer[error]
	// pinning guards savedPin. Take it before the mutex.
	pinning  sync.Mutex
	savedPin pin
	// lastNumber is 0 until the first outcome needs a number.
	lastNumber int64
	unsaved    []unsavedError
	// undoable has the entries of the saved failures that no later call relies on. Its key is the step whose work got
	// them, or empty for the handler.
	undoable map[string][]string
	// futile has the failed steps that a retry must not run again, because another branch would fail nonetheless.
	futile []string
	// unsavable refuses later calls. The work of a step has happened, and they must not undo it as if it had failed.
	unsavable error
	// interruption is an error that is not saved, and has ended a branch of Together. It fails the attempt.
	interruption error
	// inProgress counts the calls that work or write. `working` leaves out those of Together.
	inProgress, working int
	// idle is set when the handler has returned before them.
	idle              chan struct{}
	suspension        *outcome
	warning           *time.Timer
	progress          *progress
	hasProgressFailed atomic.Bool
}

func scopeOf(ctx context.Context) *scope {
	own, _ := ctx.Value(scopeKey{}).(*scope)
	return own
}

// enterScope counts the call as in progress, until `leave`.
func enterScope(ctx context.Context, call string) (*stepCall, error) {
	own := scopeOf(ctx)
	if own == nil {
		return nil, invalid("Cannot call %s outside a job: give it the context of the handler", call)
	}
	steps, goroutine := &own.attempt.steps, goroutineID()
	overlaps := false
	defer func() {
		if overlaps {
			own.attempt.warnOfOverlap()
		}
	}()
	steps.mutex.Lock()
	defer steps.mutex.Unlock()
	c := own.newCall(ctx, goroutine)
	c.isTogether, overlaps = call == "Together", call != "Snooze" && c.overlaps()
	if own.changes.isClosed {
		return nil, invalid("Cannot call %s after the handler or the step has returned: wait for its goroutines", call)
	}
	if err := Reason(own.attempt.ctx); err != nil {
		return nil, err
	}
	// The work of a step that still runs may call further steps.
	if steps.holdError != nil && (c.work == nil || c.work.isSpoiled) {
		return nil, steps.holdError
	}
	if err := Reason(ctx); err != nil {
		steps.path.mayDiffer = steps.path.mayDiffer || !allowsWait(err) && c.origin != originNested
		if own.branch != nil && c.origin == originDirect {
			own.attempt.noteCancellation(ctx)
		}
		return nil, err
	}
	// A snooze is safe, because the next run repeats the step.
	if err := *c.interruption(); err != nil && call != "Snooze" {
		return nil, err
	}
	if own.waiting != nil {
		return nil, own.waiting
	}
	if steps.unsavable != nil {
		return nil, steps.unsavable
	}
	c.count(1)
	return c, nil
}

// leave begins no wait after a failure, because the handler may want to fail the attempt with it.
// It returns the error for the caller.
func (c *stepCall) leave(err error) error {
	// A refused save is wrapped, and is not a wrong call.
	if own, _ := err.(*Error); own != nil && own.isMistake {
		err = c.mistaken(err)
	}
	steps := &c.attempt.steps
	mayWait := allowsWait(err)
	isSaved := !mayWait && c.attempt.finalFailureIn(err) != nil
	steps.mutex.Lock()
	defer steps.mutex.Unlock()
	// A failure in a goroutine may stop the others, in each run at another call.
	// Of a nested call, the handler sees only the outcome of the outer step.
	if !mayWait && c.origin != originNested && (!isSaved || c.origin == originForked) {
		steps.path.mayDiffer = true
	}
	steps.path.hasSavedFailure = steps.path.hasSavedFailure || isSaved
	c.count(-1)
	c.attempt.abortIfHeld()
	if steps.inProgress > 0 {
		return err
	}
	if steps.idle != nil {
		close(steps.idle)
		steps.idle = nil
	} else if mayWait {
		c.beginWaits()
	}
	return err
}

func allowsWait(err error) bool { return err == nil || is(err, ErrJobSuspended) }

// addWait returns the error that the handler must pass on.
func (c *stepCall) addWait(one wait) error {
	// Together does this for its branches, because one may wait for the end of another.
	if c.branch == nil || c.origin == originForked {
		if err := c.awaitMissing(one.Name); err != nil {
			return err
		}
	}
	steps := &c.attempt.steps
	steps.mutex.Lock()
	defer steps.mutex.Unlock()
	if one.duration > longestWait {
		return mistake("Cannot begin %s: give at most ten years", one.what())
	}
	if len(steps.waits) == maxWaits {
		return mistake("Cannot wait for more than %d things at once: use Children", maxWaits)
	}
	one.duration = clamp(one.duration, 0, longestWait)
	steps.waits = append(steps.waits, one)
	err := suspendedError(one.what())
	if c.branch != nil {
		c.branch.abort(err)
	}
	for waiting := c.scope; waiting != nil; waiting = waiting.outer {
		waiting.waiting = err
	}
	return err
}

func suspendedError(what string) *Error {
	return newError(ErrJobSuspended, "The attempt has ended for %s: return this error", what)
}

// beginWaits needs the mutex.
func (s *scope) beginWaits() {
	if a := s.attempt; len(a.steps.waits) > 0 && a.endError() == nil && !a.steps.missing.exist() && a.steps.interruption == nil {
		a.suspend(suspensionFor(a.steps.waits, a.takeNumber(), a.metaOfSuspension()))
	}
}

// suspend needs the mutex.
func (a *attempt) suspend(suspension *outcome) {
	what := suspension.what
	if a.ctx.Err() != nil {
		return
	}
	if a.steps.holdError == nil {
		a.steps.suspension = suspension
	}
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
	s.attempt.awaitMissingAtEnd(err)
	if steps.inProgress > 0 {
		idle := make(chan struct{})
		steps.idle, steps.path.mayDiffer = idle, true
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
	own.attempt.steps.path.mayDiffer = true
	write := func(o *object) { o.string("snooze", durationText(clamp(duration, 0, Never))) }
	own.attempt.suspend(&outcome{kind: outcomeSuspended, what: "the snooze", write: write})
	return Reason(own.attempt.ctx)
}
