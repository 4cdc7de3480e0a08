// Keeps a job from running both a step and its fallback, such as a payment by card and an invoice.
//
// A later run repeats a step whose error is not saved, and may succeed. So no new step or wait may follow that error.
// Such a call stops the run, and the attempt fails. In the last attempt, the error is saved instead, and the handler
// runs again from the top. Saving every error at once would make one failure final wherever a step is deferred.

package raftsidecar

import (
	"context"
	"fmt"
	"time"
)

// caughtError is an unsaved error that the caller of its step has got. steps.mutex guards its fields.
type caughtError struct {
	unsavedError
	// record is what would be saved as the step's final failure.
	record record
	// work is the step function that has got the error, or nil for the handler. `owner` and `goroutine` have got it
	// within that code. When a Together ends, its caller takes over the errors of the branches.
	work, owner *scope
	goroutine   string
	// isFinal says that the step must not run again once a new call follows. For example, a release up to 0.12 may have
	// taken the fallback already.
	isFinal bool
	// isCancelled says that the application has cancelled the step, so the cause lies elsewhere.
	isCancelled bool
}

// runStop says why a new call after an unsaved error has stopped the run.
type runStop struct {
	// cause is the error with which the attempt fails. If it is nil, the run saves its errors instead.
	cause *caughtError
	call  string
	// spent has the step functions that are in their last attempt, and nil for the handler. All their errors are saved.
	spent map[*scope]bool
}

// caller returns the scope of the code that makes this call, even if that code has passed an outer context.
func (c *stepCall) caller() *scope {
	switch {
	case c.work != c.enclosingWork:
		return c.work
	case c.direct != nil && c.direct.scope != nil:
		return c.direct.scope
	}
	return c.scope
}

// isWithin says whether the scope is `other`, or one of its branches at any depth.
func (s *scope) isWithin(other *scope) bool {
	for s != nil && s != other {
		s = s.parent
	}
	return s != nil
}

// isLastAttempt says whether nothing would repeat this step after an unsaved error.
func (c *stepCall) isLastAttempt() bool {
	if c.work != nil {
		return c.work.isLastTry
	}
	return c.attempt.isLast
}

// noteCaught records that the step has failed without saving its error, and returns err unchanged. `mustSave` says that
// only the end of the step's context has kept the error from being saved.
func (c *stepCall) noteCaught(name string, start time.Time, err error, mustSave bool) error {
	a := c.attempt
	one := &caughtError{unsavedError: unsavedError{name, err}, work: c.work, goroutine: c.goroutine, isFinal: mustSave}
	one.record, one.isCancelled = historyOf(a.recordOf(triesPrefix, name), start), c.ctx.Err() == context.Canceled
	one.record.Error = errorRecordOf(err)
	c.mark(&one.record)
	a.steps.mutex.Lock()
	defer a.steps.mutex.Unlock()
	// A wait of the same code has cancelled the step. That code can make no further call.
	if one.isCancelled && c.waiting != nil {
		return err
	}
	one.owner, a.steps.caught = c.caller(), append(a.steps.caught, one)
	if !one.isCancelled {
		a.steps.unsaved = append(a.steps.unsaved, one.unsavedError)
	}
	return err
}

// caughtBefore returns the unsaved errors that may have led to this call. It leaves out those of a sibling branch. The
// caller holds the steps' mutex, as for the methods below.
func (c *stepCall) caughtBefore() (found []*caughtError) {
	caller := c.caller()
	for _, one := range c.attempt.steps.caught {
		if one.work == c.work && (caller.isWithin(one.owner) || one.owner.isWithin(caller)) {
			found = append(found, one)
		}
	}
	return found
}

// followCaught returns an error if the call is new, and follows an unsaved error. A saved call may replay.
func (c *stepCall) followCaught(name string) error {
	caught := c.caughtBefore()
	if len(caught) == 0 {
		return nil
	}
	if !c.attempt.hasSaved(name) {
		return c.stopAfter(caught, name)
	}
	for _, one := range caught {
		// Another goroutine may only be late with its replay, which must not make a single failure final.
		if one.goroutine == c.goroutine || c.origin == originDirect && c.caller().isWithin(one.owner) {
			one.isFinal = true
		}
	}
	return nil
}

// stopAfter refuses the call, and stops the run as a hold does. Within a step's function that will be repeated, it
// stops only that function.
func (c *stepCall) stopAfter(caught []*caughtError, call string) error {
	a, steps := c.attempt, &c.attempt.steps
	var cause *caughtError
	for _, one := range caught {
		if cause == nil && !one.isFinal && !c.isLastAttempt() {
			cause = one
		}
	}
	what := fmt.Sprintf("the error of the step %q", caught[0].step)
	if cause != nil && c.work != nil {
		c.work.workInterruption, c.work.refusal = cause.err, suspendedError(what)
		return c.work.refusal
	}
	c.spoilWork()
	if a.endError() == nil {
		steps.stop = &runStop{cause: cause, call: call, spent: map[*scope]bool{}}
		a.stopRun(&outcome{what: "the next run after " + what})
	}
	if steps.stop != nil && c.isLastAttempt() {
		steps.stop.spent[c.work] = true
	}
	return a.endError()
}

// adoptCaught passes the unsaved errors of the branches to the caller of their Together.
func (c *stepCall) adoptCaught(branches []*scope) {
	for _, one := range c.attempt.steps.caught {
		for _, inner := range branches {
			if one.owner == inner {
				one.owner, one.goroutine = c.caller(), c.goroutine
			}
		}
	}
}

// errorOfStop returns the unsaved error with which a stopped run fails its attempt, or nil. It locks the steps' mutex
// itself.
func (a *attempt) errorOfStop() error {
	a.steps.mutex.Lock()
	defer a.steps.mutex.Unlock()
	if stop := a.steps.stop; stop != nil && stop.cause != nil {
		return stop.cause.err
	}
	return nil
}

// outcomeOfStop fails the attempt of a stopped run, or saves its errors. All steps of the run have ended.
func (a *attempt) outcomeOfStop(stop *runStop) *outcome {
	if stop.cause == nil {
		saving := a.outcomeThatSaves(stop)
		saving.resetsAttempts, saving.plain.resetsAttempts = a.isLast, a.isLast
		return saving
	}
	const format = "\nThe handler has caught this error, but calls %q only when no attempt is left. " +
		"To call it sooner, give the step `Attempts` with StepWith."
	failure, note := failureOf(stop.cause.err), fmt.Sprintf(format, stop.call)
	failure.step, failure.error = stop.cause.step, cut(failure.error, maxErrorBytes-len(note))+note
	return failure
}

// outcomeThatSaves saves the final failures in the same change as the snooze. So a crash cannot leave a job that has
// the failures, and no attempt for its fallback.
func (a *attempt) outcomeThatSaves(stop *runStop) *outcome {
	whole, short := map[string]any{}, map[string]any{}
	var deleted []string
	for _, one := range a.steps.caught {
		// The steps that do not fit into one change run again.
		if !one.isFinal && !stop.spent[one.work] || len(whole)+len(deleted) >= maxUndone/2 {
			continue
		}
		saved := one.record
		saved.N = a.takeNumber()
		whole[failurePrefix+one.step] = saved
		saved.Error = &errorRecord{Name: saved.Error.Name, Message: cut(saved.Error.Message, shortErrorBytes), Code: saved.Error.Code}
		short[failurePrefix+one.step] = saved
		deleted = append(deleted, a.outdatedBy(failurePrefix, one.step)...)
	}
	saving := func(meta map[string]any) *outcome {
		return &outcome{kind: outcomeSuspended, what: "the failure of a step", write: func(o *object) {
			o.string("snooze", durationText(0))
			writeMeta(o, meta, deleted)
		}}
	}
	result := saving(whole)
	result.plain = saving(short)
	return result
}
