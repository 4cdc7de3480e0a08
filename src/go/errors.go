// The errors of calls, and how the outcomes of several attempts combine.

package raftsidecar

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"
)

// Code is the stable name of an error. Test for it with errors.Is. That also works for a code without a constant, such
// as Code("too-many-keys").
type Code string

func (c Code) Error() string { return string(c) }

// Codes of the sidecar.
const (
	ErrCommandSkipped   Code = "command-skipped"
	ErrCompacted        Code = "compacted"
	ErrConditionFailed  Code = "condition-failed"
	ErrJobFinished      Code = "job-finished"
	ErrJobNotFound      Code = "job-not-found"
	ErrScheduleNotFound Code = "schedule-not-found"
	ErrJobPassedOn      Code = "job-passed-on"
	ErrKeyNotFound      Code = "key-not-found"
	ErrLockHeld         Code = "lock-held"
	ErrNoLeader         Code = "no-leader"
	ErrQueueFull        Code = "queue-full"
	ErrSessionEnded     Code = "session-ended"
	ErrSetAside         Code = "set-aside"
	ErrStoreFull        Code = "store-full"
	ErrUpgradePending   Code = "upgrade-pending"
)

// Codes of the client.
const (
	ErrCallsOverlap    Code = "calls-overlap" // A warning: steps or waits run in parallel without Together.
	ErrClosed          Code = "client-closed"
	ErrFollowUpDropped Code = "follow-up-dropped"
	ErrHandlerLingers  Code = "handler-lingers"
	ErrInterrupted     Code = "interrupted" // The context has ended. The error also wraps that of the context.
	ErrInvalidArgument Code = "invalid-argument"
	ErrJobCancelled    Code = "job-cancelled"
	ErrJobFailed       Code = "job-failed"
	ErrJobHeld         Code = "job-held" // The handler has left the path of its job, or made an invalid call.
	ErrJobPending      Code = "job-pending"
	ErrJobSuspended    Code = "job-suspended"
	ErrJobTimedOut     Code = "job-timed-out"
	ErrLockLost        Code = "lock-lost"
	ErrMalformedAnswer Code = "malformed-answer"
	ErrNoAnswer        Code = "no-answer"
	ErrOuterContext    Code = "outer-context" // A warning: OnFinish may have got the wrong context.
	ErrUnreachable     Code = "unreachable"
	ErrWorkerStopped   Code = "worker-stopped"
	ErrWrongType       Code = "wrong-type" // A stored value does not fit the type that should receive it.
)

// Outcome says what became of a write, over all its attempts. It is empty when nothing was proposed.
type Outcome string

// The outcomes of a write that has failed.
const (
	NotApplied Outcome = "not_applied" // The write had no effect.
	Unknown    Outcome = "unknown"     // It may still take effect. Repeat it only with the same idempotency key.
	Committed  Outcome = "committed"   // It is in the log, at Index and Term.
)

// Error is what calls return. If a call has run out of time, it also matches context.DeadlineExceeded.
type Error struct {
	Code          Code
	Message       string `json:"detail"`
	Outcome       Outcome
	Status        int // HTTP status, or 0 without an answer
	Index, Term   int64
	FirstIndex    int64         // for ErrCompacted: the first entry that the node still holds
	ModifiedIndex int64         // for ErrConditionFailed: the version of the key, or 0 if it did not exist
	RetryAfter    time.Duration `json:"-"`
	Reason        string        // why a request is invalid or has no route: unknown-field, wrong-value, unknown-path or other
	Field         string        // the field or parameter that Reason is about

	hasRetryAfter bool
	isTimeUp      bool
	isMistake     bool
	cause         error
}

func (e *Error) Error() string { return e.Message }
func (e *Error) Unwrap() error { return e.cause }

// Is lets errors.Is match the error's Code, and context.DeadlineExceeded if the call ran out of time.
func (e *Error) Is(target error) bool {
	return target == error(e.Code) || e.isTimeUp && target == context.DeadlineExceeded
}

func newError(code Code, format string, values ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, values...)}
}

// invalid returns an ErrInvalidArgument with a formatted message.
func invalid(format string, values ...any) *Error {
	return newError(ErrInvalidArgument, format, values...)
}

func closedError() *Error { return newError(ErrClosed, "The client is closed") }

// interrupted is the error of a call whose context has ended.
func interrupted(ctx context.Context, outcome Outcome) *Error {
	reason := Reason(ctx)
	err := newError(ErrInterrupted, "The call was interrupted: %v", reason)
	err.Outcome, err.cause = outcome, bothErrors{reason, ctx.Err()}
	return err
}

// bothErrors matches two errors, which fmt.Errorf cannot do before Go 1.20.
type bothErrors struct{ first, second error }

func (e bothErrors) Error() string        { return e.first.Error() }
func (e bothErrors) Unwrap() error        { return e.second }
func (e bothErrors) Is(target error) bool { return errors.Is(e.first, target) }

// with returns a copy of the error after applying change to it. Several calls may share the original.
func (e Error) with(change func(*Error)) *Error {
	change(&e)
	return &e
}

// after returns a copy of the error with prefix in front of its message.
func (e *Error) after(prefix string) *Error {
	return e.with(func(e *Error) { e.Message = prefix + e.Message })
}

// orNil converts e to the type error. A nil *Error becomes a true nil, not a non-nil interface.
func (e *Error) orNil() error {
	if e == nil {
		return nil
	}
	return e
}

// has says whether the error has one of these codes. It is false for a nil error.
func (e *Error) has(codes ...Code) bool {
	for _, code := range codes {
		if e != nil && e.Code == code {
			return true
		}
	}
	return false
}

// isFromProxy says whether the answer looks like that of a proxy whose sidecar restarts, or that limits requests.
func (e *Error) isFromProxy() bool {
	return e.Code == ErrMalformedAnswer && (e.Status >= 500 || e.Status == 408 || e.Status == 429)
}

// isAway says whether the sidecar cannot be reached, either directly or through a proxy.
func (e *Error) isAway() bool { return e.Code == ErrUnreachable || e.isFromProxy() }

// isInvalid says whether the sidecar has refused the request's command or a parameter as invalid.
func (e *Error) isInvalid() bool { return e.has("invalid-command", "invalid-parameter") }

// isOfNode says whether the error is specific to one node, so that the request may succeed on another node.
func (e *Error) isOfNode() bool {
	return e.isAway() || e.has(ErrNoAnswer, ErrNoLeader, ErrSetAside, "shutting-down", "commit-timeout", "read-timeout")
}

// isTransient says whether the same request may succeed later.
func (e *Error) isTransient() bool {
	return e.isOfNode() || e.has("too-many-proposals", "leadership-lost", "apply-pending", "index-not-reached") ||
		// These two codes are named because they lack Retry-After when they are errors of single lines in a batch.
		e.has("too-many-keys", "not-a-member") ||
		(e.Status == 429 || e.Status == 503) && e.hasRetryAfter
}

// afterEarlier combines the errors of two attempts of a write. An earlier Unknown or Committed outcome stays, because a
// later refusal does not disprove it.
func afterEarlier(earlier, later *Error) *Error {
	isAboutCommand := later.Outcome == Committed || later.has(ErrCommandSkipped, ErrConditionFailed)
	if isAboutCommand || earlier == nil || earlier.Outcome != Unknown && earlier.Outcome != Committed {
		return later
	}
	return later.with(func(e *Error) { e.Outcome, e.Index, e.Term = earlier.Outcome, earlier.Index, earlier.Term })
}

// problemIn parses the sidecar's JSON error document. It returns nil for any other text, such as a proxy's JSON error
// page.
func problemIn(text []byte) *Error {
	var problem Error
	if json.Unmarshal(text, &problem) != nil || problem.Code == "" || problem.Message == "" {
		return nil
	}
	return &problem
}

// problemOf turns an HTTP error response into an Error. proposes says whether the request was a write.
func problemOf(status int, retryAfter string, text []byte, proposes bool) *Error {
	problem := problemIn(text)
	if problem == nil {
		const advice = "check the URL, and that a proxy in between reaches the sidecar"
		problem = newError(ErrMalformedAnswer, "The answer %d is not from a sidecar: %s", status, advice)
		// The proxy may have passed the request on before it failed.
		problem.Outcome = outcomeIf(proposes, Unknown)
	}
	// An unknown route most likely means that the node is older than this client. The node's message does not say so.
	if problem.has("method-not-allowed") || problem.Reason == "unknown-path" {
		problem.Message += " If the node runs an earlier release than this client, upgrade it."
	}
	problem.Status = status
	if seconds, err := strconv.ParseUint(retryAfter, 10, 31); err == nil {
		problem.RetryAfter, problem.hasRetryAfter = time.Duration(seconds)*time.Second, true
	}
	return problem
}

// malformed returns the error for a successful answer that cannot be parsed. A write's outcome is then Unknown.
func malformed(proposes bool, cause error) *Error {
	err := newError(ErrMalformedAnswer, "Cannot read the answer of the sidecar: %v", cause)
	err.Status, err.Outcome, err.cause = 200, outcomeIf(proposes, Unknown), cause
	return err
}

// outcomeIf returns outcome if the request proposes a write, and otherwise the empty Outcome.
func outcomeIf(proposes bool, outcome Outcome) Outcome {
	if proposes {
		return outcome
	}
	return ""
}
