// The outcomes with which an attempt ends its job, and the simpler outcomes to send if the sidecar refuses one.

package raftsidecar

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	firstPause = 250 * time.Millisecond
	// longestPause caps the growing pause between repeats of a write. Repeats slow down, because each refusal adds a
	// log entry.
	longestPause = 2 * time.Second
	// maxErrorBytes is the longest error text that the sidecar keeps.
	maxErrorBytes = 2000
	maxStackBytes = 8000
	// shortErrorBytes is the size to which an error is cut if the whole text exceeds the sidecar's MAX_COMMAND_BYTES.
	shortErrorBytes = 100
)

// outcomeKind says whether an attempt has succeeded, failed, suspended its job, or given the job back.
type outcomeKind int

const (
	outcomeDone outcomeKind = iota
	outcomeFailed
	// outcomeSuspended ends the attempt because the job waits, snoozes or cannot continue (is held). It does not count
	// against the job's attempts.
	outcomeSuspended
	outcomeReleased
)

// outcome is how an attempt has ended, as the worker reports it to the cluster.
type outcome struct {
	kind outcomeKind

	// Fields for outcomeDone:
	result  []byte
	changes *finishChanges

	// Fields for outcomeFailed:
	error, stack, retryIn string
	// step names the step that caused the failure. failedStep is set only if the job fails permanently, and names the
	// step or Children call that a retry of the job runs again.
	step, failedStep string
	deleteMeta       []string
	// isWorkDone says that only the result was refused, so a retry would repeat the work.
	isWorkDone bool

	// Fields for outcomeSuspended. `what` names the cause in error messages, such as "the snooze".
	what           string
	write          func(*object)
	resetsAttempts bool

	// plain is a simpler outcome that also suspends the job. It is sent if the sidecar refuses this outcome. If plain
	// is nil, a refusal fails the job.
	plain *outcome
}

// finishChanges are the changes that OnFinish has collected for a job or a step.
type finishChanges struct {
	list                        changeList
	addsOwnID, finishesOtherJob bool
	isClosed                    bool
}

// transactionOf builds the transaction that ends the attempt. Its first change finishes the job, so a repeated
// transaction is always refused with `job-finished`.
func (o *outcome) transactionOf(key attemptKey) *object {
	var finish object
	var changes changeList
	FinishJob{Queue: key.Queue, ID: key.ID, Token: key.Token}.writeChange(&finish, nil)
	switch o.kind {
	case outcomeDone:
		finish.raw("result", o.result)
	case outcomeFailed:
		finish.string("error", o.error)
		finish.maybeString("stack", o.stack)
		finish.maybeString("retryIn", o.retryIn)
		finish.maybeString("step", o.step)
		finish.maybeString("failedStep", o.failedStep)
		finish.maybeTrue("workDone", o.isWorkDone)
		writeMeta(&finish, nil, o.deleteMeta)
	case outcomeSuspended:
		o.write(&finish)
		finish.maybeTrue("resetAttempts", o.resetsAttempts)
	case outcomeReleased:
		finish.bool("release", true)
	}
	changes.addObject(&finish)
	if o.changes != nil {
		changes.addList(&o.changes.list)
	}
	return changes.transactionOf()
}

// failureOf converts an error into a failed outcome, with its message, stack and retry delay.
func failureOf(err error) *outcome {
	// Sprint survives an Error method that panics, as that of a nil pointer may.
	failure := &outcome{kind: outcomeFailed, error: cut(fmt.Sprint(err), maxErrorBytes)}
	if strings.TrimSpace(failure.error) == "" {
		failure.error = fmt.Sprintf("An error of the type %T without a message", err)
	}
	if isMistake(err) {
		failure.retryIn = retryInText(Never)
	} else if pause := retryInOf(err); pause != 0 {
		failure.retryIn = retryInText(pause)
	}
	if children, _ := as[*ChildrenError](err); children != nil {
		failure.failedStep = children.ownStep
	}
	if panicked, _ := as[*PanicError](err); panicked != nil {
		failure.stack = cut(panicked.Stack, maxStackBytes)
	} else if step, _ := as[*StepError](err); step != nil {
		failure.stack = step.stack
	}
	return failure
}

// cut returns the text as valid UTF-8, shortened to at most `size` bytes.
func cut(text string, size int) string {
	if text = strings.ToValidUTF8(text, "\uFFFD"); len(text) > size {
		return strings.ToValidUTF8(text[:size], "")
	}
	return text
}

// isFinal says whether resending the refused transaction is pointless. It checks the status 413 (too large), because a
// proxy's refusal has no error code of the sidecar.
func isFinal(err *Error) bool {
	return err != nil && (err.isInvalid() || err.Status == 413 ||
		err.has(ErrKeyNotFound, ErrSessionEnded, "meta-too-large", ErrInvalidArgument) ||
		// These errors may go away, but the worker does not resend after them. A long wait would make the job exceed
		// maxRun and run again.
		err.has("too-many-queues", "job-ambiguous", ErrJobNotFound, "job-not-failed", "job-not-waiting") ||
		err.has("job-running", "job-ended", "job-has-steps", "unique-in-use"))
}

// replacement is what to send instead of an outcome that the sidecar will never accept. It is nil if nothing is simpler.
func (o *outcome) replacement(refusal *Error) *outcome {
	simpler := *o
	switch {
	case o.kind == outcomeReleased:
		return nil
	case o.kind == outcomeDone:
		return unstorable("The handler has succeeded, but the sidecar refused its outcome (change 1 is the result): " + refusal.Message)
	// A node of release 0.12 knows neither field.
	case (o.isWorkDone || o.resetsAttempts) && refusal.isInvalid():
		simpler.isWorkDone, simpler.resetsAttempts = false, false
	case o.plain != nil:
		return o.plain
	case o.kind == outcomeSuspended:
		return failureOf(Permanent(fmt.Errorf("The sidecar refused %s: %w", o.what, refusal)))
	case o.retryIn != "" && refusal.Field == "retryIn":
		note := cut("\nThe pause that the handler asked for was ignored: "+refusal.Message, maxErrorBytes/2)
		simpler.error, simpler.retryIn = cut(o.error, maxErrorBytes-len(note))+note, ""
	case o.stack != "":
		simpler.stack = ""
	case o.deleteMeta != nil:
		simpler.deleteMeta = nil
	case len(o.error) > shortErrorBytes:
		simpler.error = cut(o.error, shortErrorBytes)
	case o.failedStep != "":
		simpler.failedStep = ""
	default:
		return nil
	}
	return &simpler
}

// unstorable returns a permanent failure for successful work whose result cannot be stored. Another attempt would
// repeat the work, and end the same way.
func unstorable(message string) *outcome {
	failure := failureOf(Permanent(errors.New(message)))
	failure.isWorkDone = true
	return failure
}

// keptBecause returns err with a note that the worker keeps resending `what` until the cluster accepts it.
func keptBecause(what string, err *Error) *Error {
	return err.after("The worker keeps " + what + ", and sends it until it is accepted. ")
}
