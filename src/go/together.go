// Together, which runs branches of a handler in parallel. Unlike other goroutines, each branch runs to its end in every
// run of the handler.

package raftsidecar

import (
	"context"
	"fmt"
)

// Together runs the branches side by side, and ends only when all have ended, waits included. So no branch continues
// after you have dealt with a failure. It returns the error of the first branch in the list that has failed. While a
// branch waits, it returns the error of that wait, like Sleep. The other branches may have succeeded despite a failure,
// so run a step that you cannot undo after Together.
//
// If a branch returns an error of a step that is not saved, the attempt fails, and no further step begins.
// Within the work of a step, that work fails instead. A fallback after Together begins as it does after Step.
// Every run gets the same outcomes, but in any order, so do not let the first one decide anything.
func Together(ctx context.Context, branches ...func(context.Context) error) (err error) {
	own, err := enterScope(ctx, "Together", "Together")
	if err != nil {
		return err
	}
	defer func() { err = own.leave(err) }()
	mutex := &own.attempt.steps.mutex
	errs, places, scopes := make([]error, len(branches)), make([]int, len(branches)), make([]*scope, len(branches))
	mutex.Lock()
	claims := own.claimsAround()
	for at := range places {
		places[at] = at
		scopes[at] = &scope{
			attempt: own.attempt, step: own.step, branch: newAbortable(ctx), changes: own.changes,
			outer: own.scope, parent: own.caller(), enclosingWork: own.work,
		}
	}
	mutex.Unlock()
	ids := own.beginBranches(len(branches))
	inParallel(places, func(at int) {
		inner := scopes[at]
		defer inner.branch.cancel()
		errs[at] = own.runBranch(ids[at], inner, branches[at])
		mutex.Lock()
		defer mutex.Unlock()
		own.interruptIfUnsaved(inner, errs[at], scopes)
	})
	mutex.Lock()
	own.setActive(own.branchID(), true)
	// A branch has called a step or wait with an outer context. That call may rely on a failure in any branch, so a
	// retry must keep all their failures.
	if own.claimsAround() != claims {
		for _, inner := range scopes {
			inner.undoable = nil
		}
	}
	own.keepUndoable(scopes)
	own.undoAllOrNone(scopes, errs)
	awaited, err := own.join(scopes, errs)
	own.adoptCaught(scopes)
	mutex.Unlock()
	if awaited != "" && own.branch == nil {
		if ended := own.awaitMissing(awaited); ended != nil {
			return ended
		}
	}
	return err
}

// undoAllOrNone lets a retry run the failed steps of all branches again, or of none. Otherwise a retry could ship an
// order that another branch has refunded. An error that comes from no step may follow a refund too, so it prevents the
// rerun. The caller holds the steps' mutex.
func (c *stepCall) undoAllOrNone(branches []*scope, errs []error) {
	a, isFutile := c.attempt, false
	var causes []string
	for at, inner := range branches {
		err := errs[at]
		if allowsWait(err) || inner.waiting != nil || inner.mayNotRepeat(err) || is(err, *c.interruption()) {
			continue
		}
		if step := inner.undoableStepOf(err); step != "" {
			causes = append(causes, step)
		} else {
			isFutile = true
		}
	}
	if isFutile {
		a.steps.futile = append(a.steps.futile, causes...)
		c.keepFailures()
	}
}

// undoableStepOf returns the step whose failure has ended this branch, if a retry of the job may run that step again.
// The caller holds the steps' mutex.
func (s *scope) undoableStepOf(err error) string {
	steps := &s.attempt.steps
	if final := s.attempt.finalFailureIn(err); final != nil {
		if entry := failurePrefix + final.Step; contains(s.undoable, entry) || contains(steps.undoable[s.step], entry) {
			return final.Step
		}
	} else if children, _ := as[*ChildrenError](err); children != nil && !contains(steps.futile, children.ownStep) {
		return children.ownStep
	}
	return ""
}

// mayNotRepeat says whether the error that has ended this branch is unsaved, so that the next run may not get it. The
// caller holds the steps' mutex.
func (s *scope) mayNotRepeat(err error) bool {
	for _, one := range s.attempt.steps.caught {
		if one.owner == s && !one.isFinal && !one.isCancelled {
			return true
		}
	}
	return s.attempt.unsavedStepOf(err) != "" || isMistake(err)
}

// join combines the errors of the branches into the error of Together. If Together must wait, `awaited` names the wait.
// The caller holds the steps' mutex.
func (c *stepCall) join(branches []*scope, errs []error) (awaited string, _ error) {
	a, steps := c.attempt, &c.attempt.steps
	var failure, suspended error
	hasPassed := false
	for at, inner := range branches {
		err := errs[at]
		c.interruptIfUnsaved(inner, err, branches)
		// If a branch has begun a wait, that wait is its outcome, whatever the branch has returned.
		if inner.waiting != nil {
			err, awaited = inner.waiting, steps.waits[0].Name
		}
		if !allowsWait(err) {
			hasPassed = hasPassed || c.waiting != nil && a.hasPassed(inner, branches)
			if failure == nil {
				failure = err
			}
		} else if suspended == nil {
			suspended = err
		}
	}
	for _, inner := range branches {
		c.calls = append(c.calls, inner.calls...)
	}
	switch {
	case c.work == nil && steps.holdError != nil:
		return "", steps.holdError
	case *c.interruption() != nil:
		failure = *c.interruption()
	case failure == nil || suspended != nil && !hasPassed:
		return awaited, suspended
	}
	// Clear the wait of any branch, so that the caller can deal with the failure in further steps.
	c.waiting = nil
	// If a branch still waits, a later run may make other calls than this run. It continues that branch before the
	// caller's further steps, and that branch may fail too.
	steps.path.mayDiffer = steps.path.mayDiffer || awaited != ""
	return "", failure
}

// interruptIfUnsaved stops further steps if a branch has failed with an error that the next run may not get again. The
// caller holds the steps' mutex.
func (c *stepCall) interruptIfUnsaved(inner *scope, err error, branches []*scope) {
	a, interruption := c.attempt, c.interruption()
	if allowsWait(err) || inner.waiting != nil || *interruption != nil {
		return
	}
	if !inner.mayNotRepeat(err) || a.hasPassed(inner, branches) {
		return
	}
	if *interruption = err; c.work == nil {
		// Stop waiting for the calls of earlier runs, because the other branches may no longer begin any step.
		a.steps.missing.clear()
	}
}

// interruption points to the field for a branch's unsaved error: in the enclosing step if there is one, and otherwise
// in the attempt.
func (c *stepCall) interruption() *error {
	if c.work != nil {
		return &c.work.workInterruption
	}
	return &c.attempt.steps.interruption
}

// runBranch runs one branch of Together in its own context, and then marks the branch as no longer running.
func (c *stepCall) runBranch(id string, inner *scope, branch func(context.Context) error) error {
	a := c.attempt
	err := isolate(func() error {
		if c.origin == originDirect {
			goroutine := goroutineID()
			a.steps.mutex.Lock()
			a.steps.path.direct[goroutine] = &directGoroutine{branchID: id, scope: inner}
			a.steps.mutex.Unlock()
		}
		return branch(context.WithValue(inner.branch, scopeKey{}, inner))
	})
	a.steps.mutex.Lock()
	defer a.steps.mutex.Unlock()
	c.setActive(id, false)
	if c.origin == originDirect {
		a.noteCancellation(c.ctx)
		if !allowsWait(err) {
			a.doubtMarks()
		}
	}
	return err
}

// beginBranches marks the branches of a Together as active, and returns their ids. The ids are empty unless the
// handler's goroutine or a branch has called Together.
func (c *stepCall) beginBranches(count int) []string {
	ids := make([]string, count)
	if c.origin != originDirect {
		return ids
	}
	c.attempt.steps.mutex.Lock()
	defer c.attempt.steps.mutex.Unlock()
	c.setActive(c.branchID(), false)
	for at := range ids {
		ids[at] = fmt.Sprintf("%s/%d.%d", c.branchID(), c.direct.togethers, at)
		c.setActive(ids[at], true)
	}
	c.direct.togethers++
	return ids
}
