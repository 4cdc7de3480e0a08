// Steps. The outcome of a step is saved in the meta of its job before the handler gets it, and later attempts find it.

package raftsidecar

import (
	"context"
	"encoding/json"
	"fmt"
	"runtime/debug"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	defaultMinBackoff = time.Second
	defaultMaxBackoff = time.Hour
)

// errPanicked is the placeholder error of a step whose function has panicked instead of returning.
const errPanicked Code = "panicked"

// StepOptions give a step its own attempts, which spend none of the job's attempts. Between two attempts, the job takes
// no room in its worker.
type StepOptions struct {
	// Attempts is the most tries of the step. The last failure is saved, and every run gets it as a *StepError. With 0,
	// StepWith behaves like Step.
	Attempts int
	// The pause between attempts doubles from MinBackoff to MaxBackoff: by default from 1 s to 1 h. An error from
	// RetryIn overrides the pause.
	MinBackoff, MaxBackoff time.Duration
}

// pauseAfter returns the backoff of a step that has failed `tries` times. A delay that err asks for takes precedence.
func (o StepOptions) pauseAfter(tries int, err error) time.Duration {
	if chosen := retryInOf(err); chosen != 0 {
		return clamp(chosen, 0, longestWait)
	}
	pause, most := o.MinBackoff, o.MaxBackoff
	if pause == 0 {
		pause = defaultMinBackoff
	}
	if most == 0 {
		most = clamp(pause, defaultMaxBackoff, Never)
	}
	for ; tries > 1 && pause > 0 && pause < most; tries-- {
		pause *= 2
	}
	return clamp(pause, 0, most)
}

// Step runs the work at least once, and saves its result. Later attempts get the saved result instead. The result is
// encoded as JSON and decoded again, even in the first run. An error of the work is saved only if it is Permanent. The
// changes that the work gives to OnFinish happen exactly once, when the step is saved.
//
// A new step or wait after an unsaved error does not begin: the attempt fails, so that the step is tried again. After
// the last attempt, the error is saved, and the handler runs again with a *StepError and all its attempts. The
// same holds for a step that the deadline or the cancellation of ctx has cut off, even the loser of a race.
func Step[Value any](ctx context.Context, name string, work func(context.Context) (Value, error)) (Value, error) {
	return StepWith(ctx, name, StepOptions{}, work)
}

// StepWith is like Step, and repeats the work when it fails. Between two tries, StepWith suspends the job like Sleep,
// so the handler must return its error. Use StepWith for each step whose failure the handler deals with, and test for a
// *StepError.
func StepWith[Value any](ctx context.Context, name string, options StepOptions, work func(context.Context) (Value, error)) (value Value, err error) {
	own, err := enterScope(ctx, "Step", name)
	if err != nil {
		return value, err
	}
	err = errPanicked
	defer func() { err = own.leave(err) }()
	result, err := own.runStep(ctx, name, options, func(ctx context.Context) (any, error) { return work(ctx) })
	if err == nil {
		err = decode(fmt.Sprintf("the result of the step %q", name), result, &value).orNil()
	}
	return value, err
}

// runStep validates a step, and returns its saved outcome. If none is saved yet, it runs the step's function.
func (c *stepCall) runStep(ctx context.Context, name string, options StepOptions, work func(context.Context) (any, error)) (json.RawMessage, error) {
	a := c.attempt
	if err := c.claim("Step", name); err != nil {
		return nil, err
	}
	hasIdlePauses := options.Attempts == 0 && options != StepOptions{}
	if options.Attempts < 0 || hasIdlePauses || options.MinBackoff > longestWait || options.MaxBackoff > longestWait {
		return nil, mistake("Cannot run the step %q: give it at least 1 attempt, and pauses of at most ten years", name)
	}
	// A nested step cannot retry: its backoff and the outer step would wait for each other.
	if options.Attempts > 1 && c.step != "" {
		return nil, mistake("Cannot repeat the step %q within the step %q: give the attempts to the outer step", name, c.step)
	}
	name = a.nameFor("step", name)
	if err := c.made("step", name); err != nil {
		return nil, err
	}
	if saved := a.recordOf(successPrefix, name); saved != nil {
		return saved.Result, nil
	}
	if saved := a.recordOf(failurePrefix, name); saved != nil {
		return nil, c.finalError(name, saved.Error)
	}
	if pause := (wait{Kind: WaitBackoff, Name: name}); a.isOpen(pause) {
		return nil, c.addWait(pause)
	}
	err := c.admit(name)
	if err == nil {
		err = c.awaitSession()
	}
	if err != nil && !c.isCutOffBy(err) {
		return nil, err
	}
	// After the end of the call's context, the work would fail at once, and spend a try.
	if c.isCutOffBy(ctx.Err()) {
		return nil, c.noteCaught(name, time.Now(), Reason(ctx), options.Attempts > 0)
	}
	return c.try(ctx, name, options, work)
}

// isCutOffBy says whether this error of the step's context counts as an unsaved error of the step, even before its work
// has begun. Beside other goroutines, a cancellation does not count, because it usually follows one of their outcomes.
func (c *stepCall) isCutOffBy(err error) bool {
	return err == context.DeadlineExceeded || err == context.Canceled && c.isAlone
}

// awaitSession blocks while the session is not confirmed, because the job may then have been cancelled or passed on
// long ago. The node sends such news before the next confirmation.
func (c *stepCall) awaitSession() error {
	a, session := c.attempt, c.attempt.all.session
	session.mutex.Lock()
	mustWait := !session.validity.isValid()
	if mustWait {
		session.waitUntil(a.ctx, never(), func() bool { return a.state == attemptOpen && session.validity.isValid() })
	}
	session.mutex.Unlock()
	if err := Reason(a.ctx); err != nil || !mustWait {
		return err
	}
	if c.ctx.Err() == context.DeadlineExceeded {
		return nil
	}
	return Reason(c.ctx)
}

// try runs the step's function once, and saves its result or failure.
func (c *stepCall) try(ctx context.Context, name string, options StepOptions, work func(context.Context) (any, error)) (json.RawMessage, error) {
	a, start := c.attempt, time.Now()
	earlier := a.recordOf(triesPrefix, name)
	inner := &scope{attempt: a, step: name, changes: &finishChanges{}, isLastTry: c.isLastAttempt()}
	inner.enclosingWork = inner
	if options.Attempts > 0 {
		inner.isLastTry = historyOf(earlier, start).Attempts >= options.Attempts
	}
	var result any
	run := func() (err error) {
		result, err = inner.runWork(ctx, work)
		return err
	}
	var err error
	if options.Attempts > 0 {
		err = protect(run)
	} else {
		err = c.passPanic(inner, start, run)
	}
	if err := c.errorIfSpoiled(inner); err != nil {
		return nil, err
	}
	a.steps.mutex.Lock()
	if err == nil || inner.refusal != nil {
		err = inner.workInterruption
	}
	a.steps.mutex.Unlock()
	own := historyOf(earlier, start)
	c.mark(&own)
	isPermanent := err != nil && (retryInOf(err) == Never || a.finalFailureIn(err) != nil)
	switch {
	case err == nil:
		var problem *Error
		own.Result, problem = encode(result)
		inner.changes.list.fail(problem)
		if own.Attempts == 1 {
			own.Attempts = 0
		}
		return own.Result, c.saveStep(successPrefix, name, &own, &inner.changes.list)
	// Do not save an error that the end of the run or a misuse may have caused, because it says nothing about the
	// step. Check the maxRun deadline too, because a connection may notice it before the context does.
	case a.ctx.Err() != nil || a.endsWithin(0) || is(err, ErrJobSuspended) || isMistake(err):
		return nil, err
	case options.Attempts == 0 && !isPermanent || ctx.Err() == context.Canceled:
		return nil, c.noteCaught(name, start, err, options.Attempts > 0 || isPermanent)
	}
	own.Error = errorRecordOf(err)
	if own.Attempts < options.Attempts && !isPermanent {
		own.Joins = true
		if err := c.saveStep(triesPrefix, name, &own, &changeList{}); err != nil {
			return nil, err
		}
		return nil, c.addWait(wait{Kind: WaitBackoff, Name: name, duration: options.pauseAfter(own.Attempts, err)})
	}
	if err := c.saveStep(failurePrefix, name, &own, &changeList{}); err != nil {
		return nil, err
	}
	return nil, c.finalError(name, own.Error)
}

// passPanic runs the function of a step without attempts. Its panic reaches the handler, which may recover from it or
// have deferred a step. The exception is a function that was stopped, because its outcome does not count.
func (c *stepCall) passPanic(inner *scope, start time.Time, run func() error) (err error) {
	hasReturned := false
	defer func() {
		if hasReturned {
			return
		}
		value := recover()
		err = &PanicError{Value: value, Stack: string(debug.Stack())}
		c.attempt.steps.mutex.Lock()
		isStopped := inner.isSpoiled || inner.refusal != nil
		c.attempt.steps.mutex.Unlock()
		// The value is nil for runtime.Goexit, which continues without help.
		if !isStopped && value != nil {
			c.noteCaught(inner.step, start, err, false)
			panic(value)
		}
	}()
	err = run()
	hasReturned = true
	return err
}

// outdatedBy returns the meta entries to delete when the step's outcome is saved. The caller holds the steps' mutex.
func (a *attempt) outdatedBy(prefix, name string) (entries []string) {
	if a.job.Meta[triesPrefix+name] != nil {
		entries = append(entries, triesPrefix+name)
	}
	// Delete the saved failures of nested steps, so that a retry of this step runs them again too.
	if prefix == failurePrefix {
		entries = append(entries, a.steps.undoable[name]...)
	}
	return entries
}

// saveStep writes the step's record to the job's meta, in one transaction with the `further` changes. `prefix` says
// whether the record is a success, a final failure or a failed try.
func (s *scope) saveStep(prefix, name string, own *record, further *changeList) error {
	a := s.attempt
	conditions, deleted := []Condition{a.isRunning()}, []string(nil)
	if prefix != triesPrefix {
		// This condition fails if an earlier copy of the request has saved the step, so a repeat changes nothing.
		conditions = append(conditions, JobIs{Queue: a.key.Queue, ID: a.key.ID, LacksMeta: prefix + name})
		a.steps.mutex.Lock()
		own.N, deleted = a.takeNumber(), a.outdatedBy(prefix, name)
		a.steps.mutex.Unlock()
	}
	write := func() error {
		var changes changeList
		changes.addObject(a.metaChange(prefix+name, own, deleted...))
		changes.addList(further)
		return a.write(fmt.Sprintf("the step %q", name), changes.transactionOf(conditions...))
	}
	err := write()
	if isMistake(err) && own.Error != nil {
		own.Error.Message, own.Error.Stack = cut(own.Error.Message, shortErrorBytes), ""
		err = write()
	}
	if isMistake(err) {
		a.steps.mutex.Lock()
		defer a.steps.mutex.Unlock()
		a.steps.unsavable, a.steps.unsaved = err, append(a.steps.unsaved, unsavedError{name, err})
		if prefix == successPrefix && a.steps.refusedResult == nil {
			a.steps.refusedResult = &unsavedError{name, err}
		}
	}
	return err
}

// checkStepName returns an error if the name is not valid for a step or wait. `cannot` begins the error's message.
func checkStepName(cannot, name string) error {
	if name == "" || !utf8.ValidString(name) || len(utf16.Encode([]rune(name))) > maxStepNameLength ||
		strings.IndexFunc(name, unicode.IsControl) >= 0 {
		return mistake("%s: give 1 to %d characters, without control characters", cannot, maxStepNameLength)
	}
	return nil
}

// claim checks that this step or wait is allowed here, and reserves its name, which a run may use only once.
func (c *stepCall) claim(call, name string) error {
	steps, cannot := &c.attempt.steps, fmt.Sprintf("Cannot call %s with the name %.200q", call, name)
	if err := checkStepName(cannot, name); err != nil {
		return err
	}
	c.name = name
	// A wait inside a step is refused, because a later attempt would skip the saved step, and the wait with it.
	if call != "Step" && c.step != "" {
		return mistake("%s within the step %q: call it before or after the step", cannot, c.step)
	}
	steps.mutex.Lock()
	defer steps.mutex.Unlock()
	if steps.names[name] {
		return mistake("%s twice: give each step and wait its own name, in a loop with a number", cannot)
	}
	if steps.names == nil {
		steps.names, steps.undoable = map[string]bool{}, map[string][]string{}
	}
	steps.names[name] = true
	c.relyOnFailures()
	return nil
}

// isRunning returns the transaction condition that this attempt still owns the job.
func (a *attempt) isRunning() Condition {
	return JobIs{Queue: a.key.Queue, ID: a.key.ID, Token: a.key.Token}
}

// metaChange returns the transaction change that sets one entry of the job's meta, and deletes the `deleted` entries.
func (a *attempt) metaChange(name string, value any, deleted ...string) *object {
	var change object
	UpdateJob{a.key.Queue, a.key.ID, JobUpdate{Meta: map[string]any{name: value}, DeleteMeta: deleted}}.writeChange(&change, nil)
	return &change
}

// write sends a transaction until the cluster has it or the attempt is over. The transaction must be safe to repeat,
// and its first condition must be isRunning. write ignores the context of the step's call, so that finished work is
// saved even after a cancellation.
func (a *attempt) write(what string, body *object) error {
	ctx := withoutCallOptions{a.ctx}
	for wait := firstPause; a.ctx.Err() == nil; wait = clamp(2*wait, 0, longestPause) {
		result, err := a.all.transactions.send(ctx, body, sending{isOfAttempt: true})
		switch {
		case err == nil && (result.Failed == nil || result.Failed.Condition != 0):
			return nil
		case err == nil:
			// The attempt has lost the job. Abort now, because the session's event about that may come later.
			a.ctx.abort(passedOnError())
		case a.ctx.Err() != nil:
		case err.has(ErrClosed):
			return err
		case isFinal(err) || err.has(ErrJobPassedOn, ErrJobFinished):
			// Fail the job permanently. Another attempt would repeat the work, and its save would most likely be
			// refused too.
			return Permanent(mistake("Cannot save %s: %s", what, err.Message))
		default:
			if wait == firstPause {
				a.report(keptBecause(what, err))
			}
			pause(ctx, wait)
		}
	}
	return Reason(a.ctx)
}
