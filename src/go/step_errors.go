// The errors of steps, and what each means for the job if the handler returns it.
//
// A retry of the job should run a step again that has failed finally, but not after a refund that relies on the failure.
// So a saved failure may be undone only if the handler, or the work that got it, has begun no step or wait since.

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
	// One change takes a limited number of entries.
	maxUndone = 1000
)

// StepError is the saved failure of a step. Every run gets it, also the first, within a *JobError that fails the job at
// once. The error of the work cannot be saved. To tell failures apart, wrap a Code in the work, and test it with errors.Is.
type StepError struct {
	Step    string
	Name    string // the type of the error
	Message string
	Code    Code // may be empty

	stack string
	// attempt is nil in an error that the application has made.
	attempt *attempt
}

func (e *StepError) Error() string { return e.Message }

// Is matches the code.
func (e *StepError) Is(target error) bool { return e.Code != "" && target == error(e.Code) }

// unsavedError is an error of a step, and is not among the records.
type unsavedError struct {
	step string
	err  error
}

// mistake is an error that another attempt would get too.
func mistake(format string, values ...any) *Error {
	return invalid(format, values...).asMistake()
}

func (e *Error) asMistake() *Error { return e.with(func(e *Error) { e.isMistake = true }) }

// as is like errors.As, and survives an Unwrap method that panics.
func as[Target error](err error) (target Target, isFound bool) {
	_ = protect(func() error {
		isFound = errors.As(err, &target)
		return nil
	})
	return target, isFound
}

// is does the same for errors.Is.
func is(err, target error) (matches bool) {
	_ = protect(func() error {
		matches = errors.Is(err, target)
		return nil
	})
	return matches
}

func isMistake(err error) bool {
	own, _ := as[*Error](err)
	return own != nil && own.isMistake
}

// retryInOf is 0 if the error chooses no pause.
func retryInOf(err error) time.Duration {
	if chosen, _ := as[*JobError](err); chosen != nil {
		return chosen.RetryIn
	}
	return 0
}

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

// finalError is made of the record alone, so that every run gets the same.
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

func (s *scope) noteUndoable(step string) {
	steps := &s.attempt.steps
	steps.mutex.Lock()
	defer steps.mutex.Unlock()
	s.addUndoable(failurePrefix + step)
}

// addUndoable needs the mutex, as do the four methods below.
func (s *scope) addUndoable(entry string) {
	all := s.attempt.steps.undoable
	if len(all[s.step]) < maxUndone && !contains(all[s.step], entry) {
		all[s.step] = append(all[s.step], entry)
	}
	if s.branch != nil {
		s.undoable = append(s.undoable, entry)
	}
}

// relyOnFailures is for when the scope begins a step or a wait.
func (s *scope) relyOnFailures() {
	s.claims++
	s.keepFailures()
}

// keepFailures keeps a retry from undoing the saved failures so far.
func (s *scope) keepFailures() {
	delete(s.attempt.steps.undoable, s.step)
	for ; s != nil; s = s.outer {
		s.undoable = nil
	}
}

// keepUndoable is for the end of Together. The later calls of one branch do not rely on the failures of another.
func (s *scope) keepUndoable(branches []*scope) {
	for _, inner := range branches {
		for _, entry := range inner.undoable {
			s.addUndoable(entry)
		}
	}
}

func (s *scope) claimsAround() (count int) {
	for ; s != nil; s = s.outer {
		count += s.claims
	}
	return count
}

// finalFailureIn returns nil if no step of this attempt has caused the error with its saved failure.
// With a version, failed children count as such a step.
func (a *attempt) finalFailureIn(err error) *StepError {
	if failure, _ := as[*StepError](err); failure != nil && failure.attempt == a {
		return failure
	}
	if children, _ := as[*ChildrenError](err); children != nil && children.ownStep != "" && a.worker.version > 0 {
		return &StepError{Step: children.ownStep}
	}
	return nil
}

// noteUnsaved returns the error.
func (s *scope) noteUnsaved(step string, err error) error {
	steps := &s.attempt.steps
	steps.mutex.Lock()
	defer steps.mutex.Unlock()
	s.unsavedStep, steps.unsaved = step, append(steps.unsaved, unsavedError{step, err})
	return err
}

// warnIfUnsaved is for when the scope begins a step or a wait, or has succeeded.
func (s *scope) warnIfUnsaved() {
	a := s.attempt
	a.steps.mutex.Lock()
	step := s.unsavedStep
	s.unsavedStep = ""
	a.steps.mutex.Unlock()
	if step != "" && a.worker.isFirstWarning(ErrStepErrorUnsaved, step) {
		const format = "The handler continues after an error of the step %q that is not saved. A later run repeats the step, " +
			"and may take another path: give the step attempts with StepWith (1 will do), so that its failure is saved"
		a.report(newError(ErrStepErrorUnsaved, format, step))
	}
}

// isFirstWarning keeps every job from repeating a warning. The steps of a loop differ only in their numbers.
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

func contains(list []string, wanted string) bool {
	for _, one := range list {
		if one == wanted {
			return true
		}
	}
	return false
}

// unsavedStepOf returns the step that has caused the error without saving it, or nothing.
func (a *attempt) unsavedStepOf(err error) string {
	_, hasPanicked := as[*PanicError](err)
	// Several steps may have returned the same value, such as io.EOF.
	for at := len(a.steps.unsaved) - 1; at >= 0; at-- {
		if one := a.steps.unsaved[at]; is(err, one.err) || hasPanicked && one.err == errPanicked {
			return one.step
		}
	}
	return ""
}

// failureOf also names the step that has caused the error. It needs the mutex while a step is in progress.
func (a *attempt) failureOf(err error) *outcome {
	failure, final, undoable := failureOf(err), a.finalFailureIn(err), a.steps.undoable[""]
	if a.worker.version > 0 && !contains(undoable, failurePrefix+failure.failedStep) {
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
	older := *failure
	failure.step, failure.forOlderCluster = step, &older
	if failure.failedStep != "" {
		// The retry of such a cluster does not delete the saved failure.
		older.deleteMeta = undoable
		// The branches of Together often fail for the same reason. Each would otherwise need its own retry.
		for _, entry := range undoable {
			if entry != failurePrefix+step {
				failure.deleteMeta = append(failure.deleteMeta, entry)
			}
		}
	}
	return failure
}
