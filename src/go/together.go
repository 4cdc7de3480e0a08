// Branches of a handler that run side by side. Unlike other goroutines, each runs to its end in every run.

package raftsidecar

import (
	"context"
	"fmt"
)

// Together runs the branches side by side, and waits for all. Their steps are saved and their children are added before
// a wait ends the attempt. Each wait has its own time. It returns the first failure, or that of a wait.
// Every run gets the same outcomes, but in any order, so do not let the first one decide anything. Prefer Together to
// your own goroutines, with which the worker may not notice that you forgot to raise the version.
func Together(ctx context.Context, branches ...func(context.Context) error) (err error) {
	own, err := enterScope(ctx, "Together")
	if err != nil {
		return err
	}
	defer func() { err = own.leave(err) }()
	own.warnIfUnsaved()
	steps, mutex := &own.attempt.steps, &own.attempt.steps.mutex
	errs, places, scopes := make([]error, len(branches)), make([]int, len(branches)), make([]*scope, len(branches))
	for at := range places {
		places[at] = at
		scopes[at] = &scope{attempt: own.attempt, step: own.step, branch: newAbortable(ctx), outer: own.scope, enclosingWork: own.work, changes: own.changes}
	}
	ids := own.beginBranches(len(branches))
	inParallel(places, func(at int) {
		inner := scopes[at]
		defer inner.branch.cancel()
		errs[at] = own.runBranch(ids[at], inner, branches[at])
	})
	mutex.Lock()
	own.setActive(own.branchID(), true)
	awaited := ""
	for at, inner := range scopes {
		// Nothing that a branch does after its wait counts.
		if inner.waiting != nil {
			errs[at], awaited = inner.waiting, steps.waits[0].Name
		}
		if inner.unsavedStep != "" {
			own.unsavedStep = inner.unsavedStep
		}
	}
	held := steps.holdError
	mutex.Unlock()
	if held != nil && own.work == nil {
		return held
	}
	for _, one := range errs {
		if !allowsWait(one) {
			// The caller may deal with the failure in further steps.
			mutex.Lock()
			defer mutex.Unlock()
			own.waiting = nil
			// In a later run, the waiting branch continues before those steps, and may fail too.
			steps.path.mayDiffer = steps.path.mayDiffer || awaited != ""
			return one
		}
		if err == nil {
			err = one
		}
	}
	if awaited != "" && own.branch == nil {
		if ended := own.awaitMissing(awaited); ended != nil {
			return ended
		}
	}
	return err
}

func (c *stepCall) runBranch(id string, inner *scope, branch func(context.Context) error) error {
	a := c.attempt
	err := isolate(func() error {
		if c.origin == originDirect {
			goroutine := goroutineID()
			a.steps.mutex.Lock()
			a.steps.path.direct[goroutine] = &directGoroutine{branchID: id}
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

// beginBranches returns their ids, which are empty unless the call is direct.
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
