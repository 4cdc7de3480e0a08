// Holding a job pauses it when this release of the handler cannot run it safely. The job is snoozed, so it spends no
// attempt.

package raftsidecar

import (
	"fmt"
	"strings"
	"time"
	"unicode"
)

const (
	holdTime           = 30 * time.Second
	maxHoldReasonBytes = 500
)

// Hold says why a worker could not continue a workflow. The job runs again every 30 s, and spends no attempt.
type Hold struct {
	Reason string `json:"reason"`
	// Step names the step or wait at which the job is held. If the handler has returned, it names the saved step or
	// wait that the handler did not call.
	Step string `json:"step,omitempty"`
	// ForNewerWorker says that the job has a higher workflow version than the worker that held it.
	ForNewerWorker bool `json:"forNewerWorker,omitempty"`
}

// suspension returns the outcome that snoozes the job for holdTime, and saves why the job is held.
func (h Hold) suspension() *outcome {
	h.Reason = strings.Join(strings.FieldsFunc(cut(h.Reason, maxHoldReasonBytes), unicode.IsControl), " ")
	plain := &outcome{kind: outcomeSuspended, what: "the hold", write: func(o *object) { o.string("snooze", durationText(holdTime)) }}
	return &outcome{kind: outcomeSuspended, what: plain.what, plain: plain, write: func(o *object) {
		plain.write(o)
		o.value("held", h)
	}}
}

// forNewerWorker returns the outcome that holds a job whose workflow version is higher than the worker's.
func (a *attempt) forNewerWorker() *outcome {
	reason := fmt.Sprintf("it has version %d, and the worker only version %d", a.version, a.worker.version)
	return Hold{Reason: reason, ForNewerWorker: true}.suspension()
}

// hold pauses the job for holdTime, reports why, and makes further steps and waits fail. The caller holds the steps'
// mutex, which is released meanwhile.
func (a *attempt) hold(hold Hold, advice string) {
	steps := &a.steps
	if a.endError() != nil {
		return
	}
	a.stopRun(hold.suspension())
	steps.mutex.Unlock()
	defer steps.mutex.Lock()
	a.report(newError(ErrJobHeld, "The job is held, because %s. %s", hold.Reason, advice))
}

// stopRun makes further steps and waits fail, and lets the steps in progress end. The caller holds the steps' mutex.
func (a *attempt) stopRun(suspension *outcome) {
	a.steps.suspension, a.steps.holdError = suspension, suspendedError(suspension.what)
	a.steps.missing.clear()
	a.abortIfHeld()
}

// abortIfHeld ends the attempt of a held job once no step is running. Aborting earlier would repeat those steps after
// each hold. The caller holds the steps' mutex.
func (a *attempt) abortIfHeld() {
	if a.steps.holdError != nil && a.steps.working == 0 {
		a.suspend(a.steps.suspension)
	}
}

// endError returns why the run must stop: its context has ended, or the job is held. Otherwise it returns nil. The
// caller holds the steps' mutex.
func (a *attempt) endError() error {
	if err := Reason(a.ctx); err != nil {
		return err
	}
	return a.steps.holdError.orNil()
}

// mistaken holds the job for a misuse of a step or wait, and returns the error for the handler. The handler could
// otherwise take the error for a failed step, and undo other steps.
func (c *stepCall) mistaken(err error) error {
	a := c.attempt
	a.steps.mutex.Lock()
	defer a.steps.mutex.Unlock()
	hold := Hold{Reason: "the handler has made a wrong call. " + err.Error(), Step: c.name}
	if c.work != nil && hold.Step == "" {
		hold.Step = c.work.step
	}
	c.spoilWork()
	a.hold(hold, "The job continues when a corrected release runs it")
	if c.work != nil && a.steps.holdError != nil && a.steps.stop == nil {
		a.worker.spoiled.add(a, a.steps.suspension)
	}
	return a.endError()
}

// spoilWork marks the enclosing step as having ended the run. That step's result is then not saved, even if its
// function ignores the call's error. The caller holds the steps' mutex.
func (c *stepCall) spoilWork() {
	if c.work != nil {
		c.work.isSpoiled = true
	}
}

// errorIfSpoiled returns the error that ends the run if a call of the step's function has caused that. Otherwise it
// returns nil.
func (c *stepCall) errorIfSpoiled(work *scope) error {
	c.attempt.steps.mutex.Lock()
	defer c.attempt.steps.mutex.Unlock()
	if !work.isSpoiled {
		return nil
	}
	c.spoilWork()
	return c.attempt.endError()
}
