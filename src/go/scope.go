// The workflow state that a handler's context carries, and how waits and snoozes end that attempt.
//
// A wait ends the attempt as soon as no step and no branch of Together is in progress. The cluster learns of the end
// only when the handler has returned. So the job never runs twice at once, and takes no room in the worker while it
// waits.

package raftsidecar

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const lingersAfter = 10 * time.Second

// scopeKey is the context key under which the current *scope is stored.
type scopeKey struct{}

// scope is the state of one piece of code that can call steps: the handler, a step's function, or a branch of Together.
type scope struct {
	attempt *attempt
	// step names the step whose function this scope runs in. It is empty outside a step.
	step string
	// branch is the context of a branch of Together, or nil outside a branch. The context ends when the branch begins
	// to wait. `outer` is the state in the context that Together has got.
	branch *abortable
	outer  *scope
	// parent is the state of the code that called Together. It differs from `outer` if that code passed an outer context.
	parent *scope
	// enclosingWork is the state of the step function in which this code runs, or nil outside a step. It is set even if
	// that function has passed the handler's context to Together.
	enclosingWork *scope

	// changes collects what this code gives to OnFinish. steps.mutex guards this field and those below.
	changes *finishChanges
	// waiting is the ErrJobSuspended of a wait that this code or one of its branches has begun. Later calls return it
	// too, so that code that mistakes the wait for a failure starts no step.
	waiting *Error
	// undoable has the meta entries of the step failures that this branch has seen since its last step or wait. A retry
	// of the job may delete these entries, to run those steps again.
	undoable []string
	// claims counts all steps and waits that were called with this scope's context. openCalls counts the calls that
	// have not returned yet.
	claims, openCalls int
	// calls has the steps and waits that this scope has made, and those of its finished branches.
	calls []callKey
	// workInterruption is an unsaved error that has ended a branch of Together inside this step's function, or that a
	// new call has followed. The step fails with it, even if its function ignores the error. After such a call,
	// `refusal` is the error of all further calls.
	workInterruption error
	refusal          *Error
	// isSpoiled says that a call of this step's function has ended the run, so its outcome must not be saved.
	isSpoiled bool
	// isLastTry says that nothing repeats this step's function if it fails.
	isLastTry bool
	// These fields detect a race between the handler and goroutines that it has started: see sure_calls.go. forkedCalls
	// counts those goroutines' calls in progress. callsAfterFork counts the handler's calls in progress that began
	// after a goroutine's call.
	hasForked                   bool
	forkedCalls, callsAfterFork int
}

// stepCall is one call of Step, Together or a wait, from enterScope to `leave`.
type stepCall struct {
	*scope
	ctx context.Context
	// name is the name of the step or wait. It stays empty until the name has passed validation.
	name      string
	origin    origin
	goroutine string
	// direct is the calling goroutine, if that is the goroutine of the handler or of a branch of Together. `work` is
	// the state of the step function that makes this call, or nil outside a step.
	direct *directGoroutine
	work   *scope
	// isRepeated says that later runs of the same code are expected to reach this call too.
	isRepeated              bool
	isTogether, followsFork bool
	// isAlone says that the handler makes this call itself, and that no goroutine of the application has made one.
	isAlone bool
}

// steps is the workflow state of one attempt, which its handler, step functions and branches share.
type steps struct {
	mutex   sync.Mutex
	names   map[string]bool
	waits   []wait
	running []runningWork
	path    runPath
	missing missingCalls
	// holdError is the error that steps and waits return once the job is held, or `stop` has ended the run.
	holdError *Error
	stop      *runStop
	// pinning guards savedPin, the saved record of the job's workflow version. Lock pinning before `mutex`.
	pinning  sync.Mutex
	savedPin pin
	// lastNumber is the highest sequence number of a finished step or wait. It is 0 until takeNumber first runs.
	lastNumber int64
	unsaved    []unsavedError
	caught     []*caughtError
	// undoable has the meta entries of the step failures that a retry may delete, because no later call relies on them.
	// The key names the step whose function got the failures, and is empty for the handler.
	undoable map[string][]string
	// futile has the failed steps that a retry must not run again, because another branch of their Together would still
	// fail.
	futile []string
	// unsavable is the error of a step that ran, but could not be saved. Later calls get it too, so that they do not
	// compensate that step as if it had failed.
	unsavable error
	// refusedResult is set if such a step has succeeded. It fails the job, whatever the handler does.
	refusedResult *unsavedError
	// interruption is the error that ended a branch of Together without being saved. It fails the attempt, and no
	// further step may begin.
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
	// hasWorkEnded is set when the handler and its steps have ended. The progress may not be written yet.
	hasWorkEnded atomic.Bool
}

// scopeOf returns the workflow state that the context carries, or nil if the context is not from a job's handler.
func scopeOf(ctx context.Context) *scope {
	own, _ := ctx.Value(scopeKey{}).(*scope)
	return own
}

// enterScope begins a step, a wait or Together, unless the run may not continue. The call counts as in progress until
// `leave`.
func enterScope(ctx context.Context, call, name string) (*stepCall, error) {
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
	// A held job may begin no new call. The exception is a running step's function, unless it has made an invalid call.
	if steps.holdError != nil && (c.work == nil || c.work.isSpoiled) {
		return nil, steps.holdError
	}
	if c.work != nil && c.work.refusal != nil {
		return nil, c.work.refusal
	}
	// A step that is cut off passes here. It then replays, or fails like a step whose work has taken too long.
	if err := Reason(ctx); err != nil && (call != "Step" || !c.isCutOffBy(err)) {
		steps.path.mayDiffer = steps.path.mayDiffer || !allowsWait(err) && c.origin != originNested
		if own.branch != nil && c.origin == originDirect {
			own.attempt.noteCancellation(ctx)
		}
		return nil, err
	}
	// After a branch has ended with an unsaved error, only Snooze is allowed. A snooze is safe, because the next run
	// repeats the failed step.
	if err := *c.interruption(); err != nil && call != "Snooze" {
		if caught := c.caughtBefore(); len(caught) > 0 {
			return nil, c.stopAfter(caught, name)
		}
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
	// Check only the outermost error for a misuse of the API. When the sidecar refuses to save a step, the error wraps
	// one with isMistake too, although the handler has done nothing wrong.
	if own, _ := err.(*Error); own != nil && own.isMistake {
		err = c.mistaken(err)
	}
	steps := &c.attempt.steps
	mayWait := allowsWait(err)
	isSaved := !mayWait && c.attempt.finalFailureIn(err) != nil
	steps.mutex.Lock()
	defer steps.mutex.Unlock()
	// Note that the next run may make other calls than this run. An unsaved failure may not recur, and a failure in a
	// goroutine may stop other goroutines anywhere. A nested step's failure does not count, because the handler sees
	// only the outer step's outcome.
	if !mayWait && c.origin != originNested && (!isSaved || c.origin == originForked) {
		steps.path.mayDiffer = true
	}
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

// allowsWait says whether err is no failure: it is nil, or only reports that the job is being suspended.
func allowsWait(err error) bool { return err == nil || is(err, ErrJobSuspended) }

// addWait registers a wait for the job, and returns the error that the handler must pass on.
func (c *stepCall) addWait(one wait) error {
	// Block until the run has repeated the calls of earlier runs. In a branch, Together blocks instead, because another
	// branch may need this branch to end first.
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

// suspendedError returns the ErrJobSuspended that the handler must pass on. `what` names the cause, such as a wait.
func suspendedError(what string) *Error {
	return newError(ErrJobSuspended, "The attempt has ended for %s: return this error", what)
}

// beginWaits suspends the job for its registered waits. It does nothing if the attempt is ending for another reason, or
// must still repeat calls of earlier runs. The caller holds the steps' mutex.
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
	steps.hasWorkEnded.Store(true)
	if progress != nil {
		progress.close()
	}
	return suspension
}

// Snooze ends the attempt, which does not count against the job's attempts. The job keeps its place in its group, and
// runs again after `duration`. The handler must return Snooze's error, which is never nil.
func Snooze(ctx context.Context, duration time.Duration) error {
	own, err := enterScope(ctx, "Snooze", "")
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
