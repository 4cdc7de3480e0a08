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
	// step names the step whose function this scope runs in. It is empty outside a step.
	step string
	// branch is the context of a branch of Together, and ends when the branch begins to wait. `outer` is the scope that
	// called Together.
	branch *abortable
	outer  *scope
	// enclosingWork is the scope of the step's function that contains this scope, even if Together got an outer
	// context.
	enclosingWork *scope

	// The mutex of the steps guards these:
	changes *finishChanges
	// waiting is the error of a wait that has begun in this scope or its branches. Later calls get it too, so that code
	// that mistakes the wait for a failure starts no step.
	waiting *Error
	// unsavedStep is the last step whose error was not saved.
	unsavedStep string
	// undoable has the meta entries of the step failures that this branch has seen since its last call. A retry may
	// delete them.
	undoable []string
	// claims counts the steps and waits that have got the context of this scope, and openCalls the calls in progress.
	claims, openCalls int
	// calls has the steps and waits that this scope has made, and those of its finished branches.
	calls []callKey
	// workInterruption is an unsaved error that has ended a branch of Together within this step's function. It fails
	// the step.
	workInterruption error
	// isSpoiled says that this step's function has made an invalid call, so its result must not be saved.
	isSpoiled bool
	// These fields detect a race between the handler and its own goroutines: see sure_calls.go. The numbers count calls
	// in progress.
	hasForked                   bool
	forkedCalls, callsAfterFork int
}

// stepCall is one call of Step, Together or a wait, from enterScope to `leave`.
type stepCall struct {
	*scope
	ctx context.Context
	// name is the name of the step or wait. It stays empty until the name has passed validation.
	name   string
	origin origin
	// direct is set if the handler's goroutine or a branch makes the call. `work` is set if a step's function makes it.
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
	// undoable has the meta entries of the step failures that a retry may delete, because no later call relies on them.
	// Its key is the enclosing step, or empty for the handler.
	undoable map[string][]string
	// futile has the failed steps that a retry must not run again, because another branch would fail nonetheless.
	futile []string
	// unsavable is the error of a step that ran, but could not be saved. Later calls get it too, so that they do not
	// compensate that step as if it had failed.
	unsavable error
	// interruption is an error that is not saved, and has ended a branch of Together. It fails the attempt.
	interruption error
	// inProgress counts the steps, waits and Together calls that have not returned. `working` leaves out the Together
	// calls.
	inProgress, working int
	// idle is closed when the last call in progress ends. It is set only if the handler has returned before its calls.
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

// enterScope begins a step, a wait or Together, unless the run may not continue. The call counts as in progress until
// `leave`.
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

// leave ends the call, and returns the error for the caller. The last call in progress suspends the job for its open
// waits, unless that call failed.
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

// addWait registers a wait for the job, and returns the error that the handler must pass on.
func (c *stepCall) addWait(one wait) error {
	// Branches do not wait for missing calls here, because one may depend on the end of another. Together waits for
	// them.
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

// beginWaits suspends the job if it has registered waits, and the run is not held, interrupted or missing calls. The
// caller holds the steps' mutex.
func (s *scope) beginWaits() {
	if a := s.attempt; len(a.steps.waits) > 0 && a.endError() == nil && !a.steps.missing.exist() && a.steps.interruption == nil {
		a.suspend(suspensionFor(a.steps.waits, a.takeNumber(), a.metaOfSuspension()))
	}
}

// suspend ends the attempt for a wait, a snooze or a hold, by aborting the handler's context. The caller holds the
// steps' mutex.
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

// closeAttempt runs after the handler has returned. It waits for the steps that still run, so that they are saved, and
// do not overlap the next attempt. It returns the suspension that has ended the attempt, or nil.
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
