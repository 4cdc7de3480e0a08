// The errors of steps, and what each means for the job if the handler returns it.
//
// A retry of the job should run a permanently failed step again, unless a later step, such as a refund, relies on the
// failure. So a retry deletes a saved failure only if the code that got it has begun no step or wait since.

package raftsidecar

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"
)

const (
	maxWarnings = 100
	// maxUndone limits how many saved step failures one write deletes, because one change may name only a limited
	// number of meta entries.
	maxUndone = 1000
)

// StepError is the saved failure of a step. Every run of the handler, including the first, gets it wrapped in a
// *JobError. Returning that error fails the job at once. The original Go error cannot be saved. To tell failures apart,
// wrap a Code in the step's error, and test for it with errors.Is.
type StepError struct {
	Step    string
	Name    string // the type of the error
	Message string
	Code    Code // may be empty

	stack string
	// attempt is the attempt that produced this error. It is nil if the application has built the error itself.
	attempt *attempt
}

func (e *StepError) Error() string { return e.Message }

// Is lets errors.Is match the Code of the saved failure.
func (e *StepError) Is(target error) bool { return e.Code != "" && target == error(e.Code) }

// unsavedError is a step's error that was not saved in the job's meta, so a later run repeats the step.
type unsavedError struct {
	step string
	err  error
}

// mistake returns an error for a misuse of the API, which another attempt would repeat.
func mistake(format string, values ...any) *Error {
	return invalid(format, values...).asMistake()
}

// asMistake marks the error as a misuse of the API, which fails the job without further attempts or holds it.
func (e *Error) asMistake() *Error { return e.with(func(e *Error) { e.isMistake = true }) }

// as is like errors.As, and survives an Unwrap method that panics.
func as[Target error](err error) (target Target, isFound bool) {
	_ = protect(func() error {
		isFound = errors.As(err, &target)
		return nil
	})
	return target, isFound
}

// is works like errors.Is, and survives an Is or Unwrap method that panics.
func is(err, target error) (matches bool) {
	_ = protect(func() error {
		matches = errors.Is(err, target)
		return nil
	})
	return matches
}

// isMistake says whether err reports a misuse of the API, which another attempt would repeat.
func isMistake(err error) bool {
	own, _ := as[*Error](err)
	return own != nil && own.isMistake
}

// retryInOf returns the retry delay that a *JobError in err asks for, or 0 if there is none.
func retryInOf(err error) time.Duration {
	if chosen, _ := as[*JobError](err); chosen != nil {
		return chosen.RetryIn
	}
	return 0
}

// errorRecordOf converts a step's error into the form that is saved in the job's meta.
func errorRecordOf(err error) *errorRecord {
	shown := failureOf(err)
	saved := &errorRecord{Name: "JobError", Message: shown.error, Stack: shown.stack}
	code, _ := as[Code](err)
	if inner, _ := as[*StepError](err); inner != nil {
		saved.Name, code = inner.Name, inner.Code
	} else if _, isChosen := err.(*JobError); !isChosen {
		saved.Name = strings.TrimPrefix(fmt.Sprintf("%T", err), "*")
	}
	if own, _ := as[*Error](err); own != nil && code == "" {
		code = own.Code
	}
	if code != "" {
		saved.Code = quote(string(code))
	}
	return saved
}

// finalError returns the permanent error of a failed step. It uses only the saved record, so that every run gets the
// same error.
func (s *scope) finalError(step string, saved *errorRecord) error {
	failure := &StepError{Step: step, attempt: s.attempt}
	if saved != nil {
		failure.Name, failure.Message, failure.stack = saved.Name, saved.Message, saved.Stack
		if json.Unmarshal(saved.Code, &failure.Code) != nil {
			failure.Code = Code(saved.Code)
		}
	}
	s.noteUndoable(step)
	return Permanent(failure)
}

// noteUndoable records that a retry of the job may delete this step's saved failure. It locks the steps' mutex itself.
func (s *scope) noteUndoable(step string) {
	steps := &s.attempt.steps
	steps.mutex.Lock()
	defer steps.mutex.Unlock()
	s.addUndoable(failurePrefix + step)
}

// addUndoable notes a saved step failure that a retry may delete. The caller holds the steps' mutex.
func (s *scope) addUndoable(entry string) {
	all := s.attempt.steps.undoable
	if len(all[s.step]) < maxUndone && !contains(all[s.step], entry) {
		all[s.step] = append(all[s.step], entry)
	}
	if s.branch != nil {
		s.undoable = append(s.undoable, entry)
	}
}

// relyOnFailures is called when the scope begins a step or a wait. That call may rely on earlier step failures, so a
// retry must keep them. The caller holds the steps' mutex.
func (s *scope) relyOnFailures() {
	s.claims++
	s.keepFailures()
}

// keepFailures makes the step failures that are saved so far permanent, so that a retry does not run those steps again.
// The caller holds the steps' mutex.
func (s *scope) keepFailures() {
	delete(s.attempt.steps.undoable, s.step)
	for ; s != nil; s = s.outer {
		s.undoable = nil
	}
}

// keepUndoable runs when Together ends, and passes to its caller the branches' step failures that a retry may delete.
// These failures stay deletable, because one branch's later calls do not rely on another's failures. The caller holds
// the steps' mutex.
func (s *scope) keepUndoable(branches []*scope) {
	for _, inner := range branches {
		for _, entry := range inner.undoable {
			s.addUndoable(entry)
		}
	}
}

// claimsAround counts the steps and waits that were called with the context of this scope or of an enclosing one. The
// caller holds the steps' mutex.
func (s *scope) claimsAround() (count int) {
	for ; s != nil; s = s.outer {
		count += s.claims
	}
	return count
}

// finalFailureIn returns the saved step failure of this attempt that err wraps, or nil. Failed children count as a
// failed step.
func (a *attempt) finalFailureIn(err error) *StepError {
	if failure, _ := as[*StepError](err); failure != nil && failure.attempt == a {
		return failure
	}
	if children, _ := as[*ChildrenError](err); children != nil && children.ownStep != "" {
		return &StepError{Step: children.ownStep}
	}
	return nil
}

// isFirstWarning says whether the worker has not yet given this warning for this step, and records it. Digits are
// ignored, so the steps of a loop warn once.
func (w *Worker) isFirstWarning(code Code, step string) bool {
	key := string(code) + strings.Join(strings.FieldsFunc(step, unicode.IsDigit), "")
	w.all.session.mutex.Lock()
	defer w.all.session.mutex.Unlock()
	if len(w.warned) == maxWarnings || contains(w.warned, key) {
		return false
	}
	w.warned = append(w.warned, key)
	return true
}

// contains says whether `wanted` is an element of the list.
func contains(list []string, wanted string) bool {
	for _, one := range list {
		if one == wanted {
			return true
		}
	}
	return false
}

// unsavedStepOf returns the name of the step whose unsaved error caused err, or an empty string.
func (a *attempt) unsavedStepOf(err error) string {
	_, hasPanicked := as[*PanicError](err)
	// Search from the newest error, because several steps may have returned the same value, such as io.EOF.
	for at := len(a.steps.unsaved) - 1; at >= 0; at-- {
		one := a.steps.unsaved[at]
		if _, isPanic := one.err.(*PanicError); is(err, one.err) || hasPanicked && isPanic {
			return one.step
		}
	}
	return ""
}

// failureOf turns the handler's error into a failed outcome that names the step that caused it. The caller holds the
// steps' mutex if a step is in progress.
func (a *attempt) failureOf(err error) *outcome {
	failure, final, undoable := failureOf(err), a.finalFailureIn(err), a.steps.undoable[""]
	if !contains(undoable, failurePrefix+failure.failedStep) {
		failure.failedStep = ""
	}
	if contains(a.steps.futile, failure.failedStep) {
		final, failure.failedStep = &StepError{Step: failure.failedStep}, ""
	}
	if final != nil {
		failure.retryIn = retryInText(Never)
		if failure.failedStep == "" && contains(undoable, failurePrefix+final.Step) {
			failure.failedStep = final.Step
		}
	}
	step := failure.failedStep
	if step == "" && final != nil {
		reason := "later steps rely on its failure"
		if contains(a.steps.futile, final.Step) {
			reason = "another branch has failed in a way that no retry undoes"
		}
		note := fmt.Sprintf("\nA retry does not run the step %q again, because %s.", final.Step, reason)
		step, failure.error = final.Step, cut(failure.error, maxErrorBytes-len(note))+note
	}
	if step == "" {
		step = a.unsavedStepOf(err)
	}
	if step == "" {
		return failure
	}
	failure.step = step
	if failure.failedStep != "" {
		// Delete the other steps' saved failures too, so that one retry runs all these steps again. The branches of
		// Together often fail for the same reason.
		for _, entry := range undoable {
			if entry != failurePrefix+step {
				failure.deleteMeta = append(failure.deleteMeta, entry)
			}
		}
	}
	return failure
}
