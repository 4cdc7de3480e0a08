// Errors that no call can return. They are visible by default, and never end the process.

package raftsidecar

import (
	"errors"
	"fmt"
	"log"
	"runtime/debug"
	"strings"
	"unicode"
)

// OnError gets failed attempts, lost locks and sessions, and a sidecar that stays away for 3 s.
// The job is nil when the error is not about one. Several goroutines may call it at once.
type OnError func(err error, job *RawJob)

// Logger is the part of *slog.Logger that this package needs. An entry has the attribute `error`, and as far as they
// apply `code`, `stack`, and the `queue`, `job`, `name` and `attempt` of its job.
type Logger interface {
	Error(message string, attributes ...any)
}

// PanicError is a panic of a handler or a hook.
type PanicError struct {
	Value any
	Stack string
}

func (e *PanicError) Error() string { return fmt.Sprint("panic: ", e.Value) }

// Unwrap returns the value if it is an error.
func (e *PanicError) Unwrap() error {
	err, _ := e.Value.(error)
	return err
}

// protect turns a panic into an error.
func protect(act func() error) (err error) {
	hasReturned := false
	defer func() {
		// Before Go 1.21, the value of a panic may be nil.
		if value := recover(); !hasReturned {
			err = &PanicError{Value: value, Stack: string(debug.Stack())}
		}
	}()
	err = act()
	hasReturned = true
	return err
}

const errGoexit Code = "The function has called runtime.Goexit"

// isolate also survives runtime.Goexit, which t.Fatal calls.
func isolate(act func() error) error {
	done := make(chan error, 1)
	go func() {
		var err error = errGoexit
		defer func() { done <- err }()
		err = protect(act)
	}()
	return <-done
}

// reporterOf takes nil for either.
func reporterOf(onError OnError, logger Logger) OnError {
	fallback := printError
	if logger != nil {
		fallback = reporterOf(func(err error, job *RawJob) { logError(logger, err, job) }, nil)
	}
	if onError == nil {
		onError = fallback
	}
	return func(err error, job *RawJob) {
		if failure := isolate(func() error { onError(err, job); return nil }); failure != nil {
			fallback(failure, job)
		}
	}
}

func logError(logger Logger, err error, job *RawJob) {
	message, attributes := "raft-sidecar: error", []any{"error", err}
	if own, _ := as[*Error](err); own != nil {
		attributes = append(attributes, "code", string(own.Code))
	}
	if job != nil {
		message, attributes = "raft-sidecar: error in a job", append(attributes, "queue", job.Queue, "job", job.ID, "attempt", job.Attempt)
		if job.Name != "" {
			attributes = append(attributes, "name", job.Name)
		}
	}
	if panicked, _ := as[*PanicError](err); panicked != nil {
		attributes = append(attributes, "stack", panicked.Stack)
	}
	logger.Error(message, attributes...)
}

func printError(err error, job *RawJob) {
	text := fmt.Sprint(err)
	if job != nil {
		text = fmt.Sprintf("attempt %d of job %q in %s: %s", job.Attempt, job.ID, job.Queue, text)
	}
	if panicked := (*PanicError)(nil); errors.As(err, &panicked) {
		text += "\n" + panicked.Stack
	}
	// The text may quote the data of a job, which must not control a terminal.
	log.Print("raft-sidecar: ", strings.Map(func(char rune) rune {
		if unicode.IsControl(char) && char != '\n' && char != '\t' {
			return unicode.ReplacementChar
		}
		return char
	}, text))
}
