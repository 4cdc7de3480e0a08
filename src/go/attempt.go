// One attempt of a job, and how its outcome reaches the cluster. A handler that has succeeded never gets another
// attempt from here: its outcome is kept until it is accepted, or it fails the job for good.

package raftsidecar

import (
	"context"
	"errors"
	"time"
)

// The deadline of a handler's context and the timeout in the cluster normally come within this time of each other.
const timeoutLag = time.Second

type attemptKey struct {
	Queue, ID string
	Token     int64
}

type attemptState int

const (
	attemptOpen attemptState = iota
	// The worker stops, and releases the job when the handler has returned.
	attemptAborted
	// The outcome is on its way.
	attemptFinishing
	// The cluster wants no outcome, but keeps the place of the job until `freePlace`.
	attemptCancelled
	// Nothing is left to send.
	attemptOver
)

type attempt struct {
	all *workers
	key attemptKey
	job *RawJob
	// givenData is the data of the job before Around could replace it.
	givenData []byte
	// openWaits is nil before cluster version 10, and for a job without meta and children.
	openWaits []wait
	// isLast says that a failure would be final. The sidecar says so only for a job with meta.
	isLast bool
	// pin is as it was at the start of the attempt.
	pin     pin
	version int
	// runEnd is when maxRun is over. It is zero if the sidecar has not said so.
	runEnd time.Time
	// worker and ctx are nil while the job has no slot.
	worker *Worker
	ctx    *abortable
	// state is guarded by the mutex of the session.
	state attemptState
	steps steps
}

func (a *attempt) is(state attemptState) bool {
	a.all.session.mutex.Lock()
	defer a.all.session.mutex.Unlock()
	return a.state == state
}

// drop is for a job that the session no longer has. It needs the mutex.
func (a *attempt) drop(state attemptState, reason *Error) {
	if a.state == attemptCancelled || a.state == attemptOver {
		return
	}
	// The error of a context that times out should be DeadlineExceeded, and not Canceled.
	isLeftToDeadline := reason.has(ErrJobTimedOut) && a.endsWithin(timeoutLag)
	if a.state == attemptOpen && a.ctx != nil && !isLeftToDeadline {
		a.ctx.abort(reason)
	}
	a.state = state
}

func (a *attempt) endsWithin(limit time.Duration) bool {
	return !a.runEnd.IsZero() && time.Until(a.runEnd) <= limit
}

// awaitTimeout lets the cluster record the timeout. It does not if the queue's maxRun was raised meanwhile.
func (a *attempt) awaitTimeout() {
	session := a.all.session
	session.mutex.Lock()
	defer session.mutex.Unlock()
	session.waitUntil(context.Background(), time.Now().Add(timeoutLag), func() bool { return a.state != attemptOpen })
}

func (a *attempt) report(err error) {
	if a.worker != nil {
		a.worker.report(err, a.job)
	} else {
		a.all.session.caller.report(err, a.job)
	}
}

// outcomeOf returns nil when what the handler has returned does not count.
func (a *attempt) outcomeOf(own *scope, result any, err error) *outcome {
	isOverdue := a.endsWithin(0)
	suspension := own.closeAttempt(err)
	// The handler may have ignored the error, but the other branches have not ended.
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
	if suspension != nil {
		return suspension
	}
	if err != nil {
		if reported := a.steps.reportedMistake.Load(); reported == nil || !is(err, *reported) {
			a.report(err)
		}
		return a.failureOf(err)
	}
	own.warnIfUnsaved()
	text, problem := encode(result)
	if problem == nil {
		problem = own.changes.list.err
	}
	if problem != nil {
		failure := unstorable("its result or a change of OnFinish is not JSON: " + problem.Message)
		a.report(errors.New(failure.error))
		return failure
	}
	return &outcome{kind: outcomeDone, result: text, changes: own.changes}
}

// finish sends the outcome until the cluster has it, or no longer wants it. It needs the mutex, and releases it meanwhile.
func (a *attempt) finish(result *outcome) {
	mutex := &a.all.session.mutex
	a.state = attemptFinishing
	mutex.Unlock()
	a.reportChangedPath(result)
	isOver := a.send(result)
	mutex.Lock()
	if isOver {
		a.state = attemptOver
	}
}

func (a *attempt) send(result *outcome) (isOver bool) {
	// An attempt that waits for room may have to give up its slot. That is not a further error.
	lacksRoom := false
	for wait, isReported := firstPause, false; ; {
		_, err := a.all.transactions.send(context.Background(), result.transactionOf(a.key), sending{isOfAttempt: true})
		replacement := (*outcome)(nil)
		if isFinal(err) {
			replacement = result.replacement(err)
		}
		switch {
		case err.has(ErrJobFinished, ErrJobPassedOn) && result.kind == outcomeDone && result.changes.finishesOtherJob:
			// The failure is refused too if the refusal was about this job.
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
		case isTooNew(err) && result.forOlderCluster != nil:
			result = result.forOlderCluster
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
