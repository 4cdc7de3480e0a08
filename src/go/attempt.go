// One attempt of a job, and how its outcome reaches the cluster. Once a handler has succeeded, this code never asks for
// a retry. It resends the outcome until the cluster accepts it, or fails the job for good if the outcome is unusable.

package raftsidecar

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// timeoutLag is the longest usual gap between the deadline of a handler's context and the cluster's timeout of the same
// attempt.
const timeoutLag = time.Second

// attemptKey identifies one attempt of a job. Token distinguishes it from the job's other attempts.
type attemptKey struct {
	Queue, ID string
	Token     int64
}

// attemptState says whether an attempt's outcome is still open, is being sent, or is no longer needed.
type attemptState int

const (
	attemptOpen attemptState = iota
	// attemptAborted means that the worker is stopping, and releases the job when the handler has returned.
	attemptAborted
	// attemptFinishing means that the outcome is being sent to the cluster.
	attemptFinishing
	// attemptCancelled means that the job was cancelled, so the cluster wants no outcome. The job keeps its concurrency
	// slot until freePlace reports that the handler has stopped.
	attemptCancelled
	// attemptOver means that nothing is left to send to the cluster.
	attemptOver
)

// attempt is one run of a job's handler, from the job's arrival until its outcome has reached the cluster.
type attempt struct {
	all *workers
	key attemptKey
	job *RawJob
	// givenData is the data of the job before Around could replace it.
	givenData []byte
	// openWaits has the workflow's unfinished waits, such as sleeps.
	openWaits []wait
	// isLast says that this is the job's last attempt. A sidecar of 0.12 says so only for a job with meta.
	isLast bool
	// pin is the record of the workflow version to which the job was bound when the attempt began.
	pin     pin
	version int
	// runEnd is when the attempt exceeds the queue's maxRun. It is zero if the sidecar has not sent that time.
	runEnd time.Time
	// worker and ctx are nil until a worker has a free slot for the job and starts it.
	worker *Worker
	ctx    *abortable
	// state is guarded by the mutex of the session.
	state attemptState
	steps steps
}

// is says whether the attempt is in this state. It locks the session's mutex.
func (a *attempt) is(state attemptState) bool {
	a.all.session.mutex.Lock()
	defer a.all.session.mutex.Unlock()
	return a.state == state
}

// drop ends the attempt of a job that the session has lost, and aborts the handler's context. The caller holds the
// session's mutex.
func (a *attempt) drop(state attemptState, reason *Error) {
	if a.state == attemptCancelled || a.state == attemptOver {
		return
	}
	// If the job has timed out and its context is about to expire, do not abort the context. The handler then sees
	// DeadlineExceeded instead of Canceled.
	isLeftToDeadline := reason.has(ErrJobTimedOut) && a.endsWithin(timeoutLag)
	if a.state == attemptOpen && a.ctx != nil && !isLeftToDeadline {
		a.ctx.abort(reason)
	}
	a.state = state
}

// endsWithin says whether the attempt exceeds the queue's maxRun within limit from now.
func (a *attempt) endsWithin(limit time.Duration) bool {
	return !a.runEnd.IsZero() && time.Until(a.runEnd) <= limit
}

// awaitTimeout waits up to timeoutLag for the cluster to time the attempt out. No timeout comes if the queue's maxRun
// was raised meanwhile.
func (a *attempt) awaitTimeout() {
	session := a.all.session
	session.mutex.Lock()
	defer session.mutex.Unlock()
	session.waitUntil(context.Background(), time.Now().Add(timeoutLag), func() bool { return a.state != attemptOpen })
}

// report passes an error of this job to the OnError of its worker, or to that of the client if it has no worker yet.
func (a *attempt) report(err error) {
	if a.worker != nil {
		a.worker.report(err, a.job)
	} else {
		a.all.session.caller.report(err, a.job)
	}
}

// outcomeOf turns the handler's return values into the outcome to send. It returns nil if the attempt is no longer
// open.
func (a *attempt) outcomeOf(own *scope, result any, err error) *outcome {
	isOverdue := a.endsWithin(0)
	suspension := own.closeAttempt(err)
	// If a branch of Together ended with an error that was not saved, the other branches were stopped unfinished. So
	// that error fails the attempt, even if the handler ignored it.
	if interruption := a.steps.interruption; interruption != nil && allowsWait(err) {
		err = interruption
	}
	// A handler may return no error when its context ends, although its work is incomplete.
	if isOverdue && suspension == nil {
		a.awaitTimeout()
		err = timedOutError()
	}
	if !a.is(attemptOpen) {
		return nil
	}
	// Any other outcome would repeat the work of that step, or hide that the later steps were refused.
	if refused := a.steps.refusedResult; refused != nil {
		a.report(refused.err)
		failure := unstorable(fmt.Sprintf("The work of the step %q has succeeded, so a retry would repeat it. %v", refused.step, refused.err))
		failure.step = refused.step
		return failure
	}
	if stop := a.steps.stop; stop != nil {
		if stop.cause != nil {
			a.report(stop.cause.err)
		}
		return a.outcomeOfStop(stop)
	}
	if suspension != nil {
		return suspension
	}
	if err != nil {
		a.report(err)
		return a.failureOf(err)
	}
	text, problem := encode(result)
	if problem == nil {
		problem = own.changes.list.err
	}
	if problem != nil {
		failure := unstorable("The handler has succeeded, but its result or a change of OnFinish is not JSON: " + problem.Message)
		a.report(errors.New(failure.error))
		return failure
	}
	return &outcome{kind: outcomeDone, result: text, changes: own.changes}
}

// finish sends the outcome until the cluster has it, or no longer wants it. The caller holds the session's mutex, which
// is released meanwhile.
func (a *attempt) finish(result *outcome) {
	mutex := &a.all.session.mutex
	a.state = attemptFinishing
	mutex.Unlock()
	isOver := a.send(result)
	mutex.Lock()
	if isOver {
		a.state = attemptOver
	}
}

// send sends the outcome to the cluster, with retries. It returns false if the attempt was dropped meanwhile.
func (a *attempt) send(result *outcome) (isOver bool) {
	// lacksRoom is set once a full store has refused the outcome. If the cluster then takes the job away from this
	// attempt, that is not reported as a second error.
	lacksRoom := false
	for wait, isReported := firstPause, false; ; {
		_, err := a.all.transactions.send(context.Background(), result.transactionOf(a.key), sending{isOfAttempt: true})
		replacement := (*outcome)(nil)
		if isFinal(err) {
			replacement = result.replacement(err)
		}
		switch {
		case err.has(ErrJobFinished, ErrJobPassedOn) && result.kind == outcomeDone && result.changes.finishesOtherJob:
			// The outcome also finishes another job, and the cluster may have refused it because of that job. So report
			// this attempt as failed instead. If the refusal was about this attempt's own job, that report is refused
			// too.
			result = result.replacement(err)
		case err == nil || err.has(ErrJobFinished): // An earlier copy has arrived.
			if result.kind == outcomeDone && result.changes.addsOwnID {
				const message = "The follow-up job was not added, because it has the id of this job: give it another id, or none"
				a.report(newError(ErrFollowUpDropped, message))
			}
			return true
		case err.has(ErrJobPassedOn, ErrClosed):
			if err.has(ErrJobPassedOn) && result.kind != outcomeReleased && !lacksRoom {
				a.report(err)
			}
			return true
		case replacement != nil:
			a.report(err)
			result = replacement
		default:
			if !isReported {
				a.report(keptBecause("the outcome", err))
			}
			lacksRoom = lacksRoom || err.has(ErrStoreFull)
			time.Sleep(wait)
			wait, isReported = clamp(2*wait, 0, longestPause), true
		}
		if !a.is(attemptFinishing) {
			return false
		}
	}
}
