// What a handler of jobs gets and returns, and how a worker makes one function of its handlers and Around.

package raftsidecar

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sort"
	"strings"
	"sync"
	"time"
)

// Job is one attempt of a job.
type Job[Data any] struct {
	Queue   string `json:"queue"`
	ID      string `json:"id"`
	Data    Data   `json:"data"`
	Attempt int    `json:"attempt"` // from 1
	Group   string `json:"group,omitempty"`
	// Token is a fencing token: it grows with every attempt of the job.
	Token   int64      `json:"token"`
	Name    string     `json:"name,omitempty"`
	AddedAt *time.Time `json:"addedAt,omitempty"` // nil for some jobs that an earlier release has stored
	// Meta is as it was at the start of this attempt. Do not change it.
	Meta   map[string]json.RawMessage `json:"meta,omitempty"`
	Parent *Parent                    `json:"parent,omitempty"`
}

// RawJob is a job whose data is still JSON.
type RawJob = Job[json.RawMessage]

// Parent is the job that has added another one as a child.
type Parent struct {
	Queue    string `json:"queue"`
	ID       string `json:"id"`
	Step     string `json:"step"`
	Position int    `json:"position"`
}

// Handler returns the result of a job. An error or a panic fails the attempt.
// The context ends when the outcome no longer counts, and Reason says why. Give it to Step, OnFinish and Progress.
// It has a deadline if the job or its queue replaces the default of MaxRun.
// That deadline is fixed when the attempt starts, even if MaxRun is raised or the cluster has no leader. A later result
// does not count. The deadline does not extend the default timeout of the client's calls.
//
// A failed attempt stores the message of its error. Only a panic also stores a stack trace.
type Handler[Data, Result any] func(ctx context.Context, job *Job[Data]) (Result, error)

// RawHandler takes the data of any job, and returns any result.
type RawHandler = Handler[json.RawMessage, any]

// Around wraps each attempt, for logs, metrics and traces. It must call run, with its context or one derived from it.
// The outcome is that of the handler, unless Around returns an error. When the job begins to wait, run returns nil.
// To continue a trace, set Options.Trace in the producer, and read the job's Meta here.
type Around func(ctx context.Context, job *RawJob, run func(context.Context) error) error

// Raw lets a handler with its own types serve one name of ByName. Data that does not fit fails the attempt.
func Raw[Data, Result any](handler func(context.Context, *Job[Data]) (Result, error)) RawHandler {
	if handler == nil {
		return nil
	}
	return func(ctx context.Context, raw *RawJob) (any, error) {
		job := &Job[Data]{
			Queue: raw.Queue, ID: raw.ID, Attempt: raw.Attempt, Group: raw.Group, Token: raw.Token,
			Name: raw.Name, AddedAt: raw.AddedAt, Meta: raw.Meta, Parent: raw.Parent,
		}
		if err := decode("the data of the job", raw.Data, &job.Data); err != nil {
			return nil, err
		}
		return handler(ctx, job)
	}
}

const (
	unknownNameSnooze = 30 * time.Second
	// A deployment that brings the handler of a new name is over by then.
	unknownNamePatience = time.Hour
	maxReportedNames    = 100
)

// ByName chooses a handler by the name of the job. A job with another name is snoozed for 30 s, because a newer release
// may know it. From an hour after its add, it spends attempts.
func ByName[Data, Result any](handlers map[string]Handler[Data, Result]) Handler[Data, Result] {
	own, names := map[string]Handler[Data, Result]{}, []string{}
	for name, handler := range handlers {
		own[name], names = handler, append(names, name)
	}
	sort.Strings(names)
	var mutex sync.Mutex
	isReported := map[string]bool{}
	return func(ctx context.Context, job *Job[Data]) (none Result, _ error) {
		if handler := own[job.Name]; handler != nil {
			return handler(ctx, job)
		}
		err := fmt.Errorf("The worker has no handler for the name %q: it has %s", job.Name, strings.Join(names, ", "))
		within := scopeOf(ctx)
		if job.Name == "" || job.AddedAt == nil || time.Since(*job.AddedAt) >= unknownNamePatience || within == nil {
			return none, err
		}
		mutex.Lock()
		isNew := !isReported[job.Name] && len(isReported) < maxReportedNames
		if isNew {
			isReported[job.Name] = true
		}
		mutex.Unlock()
		// A snooze leaves no error in the record, so a mistyped name would be invisible for an hour.
		if isNew {
			const note = "%w. It snoozes such jobs for %v, because a newer release may know them"
			within.attempt.report(fmt.Errorf(note, err, unknownNameSnooze))
		}
		return none, Snooze(ctx, unknownNameSnooze)
	}
}

func (around Around) wrap(handler RawHandler) RawHandler {
	if around == nil {
		return handler
	}
	return func(outer context.Context, job *RawJob) (any, error) {
		var once sync.Once
		var result any
		var err error
		own := protect(func() error {
			return around(outer, job, func(ctx context.Context) error {
				once.Do(func() {
					err = isolate(func() (err error) {
						result, err = callHandler(ctx, handler, job)
						return err
					})
				})
				if cause := scopeOf(outer).attempt.errorOfStop(); cause != nil {
					return cause
				}
				// Logs and metrics must not count a sleep as a failure. A hold ends the context only after the other steps.
				if reason := Reason(outer); errors.Is(reason, ErrJobSuspended) || reason == nil && is(err, ErrJobSuspended) {
					return nil
				}
				return err
			})
		})
		// The job keeps its slot while the handler runs, even if Around has not waited for it.
		once.Do(func() { err = invalid("Cannot run the job, because Around has not called `run`: call it") })
		if own != nil {
			return nil, own
		}
		return result, err
	}
}

// Never is the pause after which no attempt follows.
const Never time.Duration = 1<<63 - 1

// JobError fails an attempt, and chooses the pause before the next one. It also counts when another error wraps it.
type JobError struct {
	Err error
	// RetryIn is by default the backoff of the queue. None retries at once, and Never fails the job.
	RetryIn time.Duration
}

func (e *JobError) Error() string { return fmt.Sprint(e.Err) }
func (e *JobError) Unwrap() error { return e.Err }

// Permanent returns an error that fails the job at once. It is nil for nil.
func Permanent(err error) error { return RetryIn(Never, err) }

// RetryIn returns an error after which the next attempt follows this pause. It is nil for nil.
// After a negative pause, the job is retried at once, as with None.
func RetryIn(pause time.Duration, err error) error {
	if err == nil {
		return nil
	}
	if pause == 0 {
		pause = None
	}
	return &JobError{Err: err, RetryIn: pause}
}

func retryInText(pause time.Duration) string {
	if pause == Never {
		return "never"
	}
	return durationText(clamp(pause, 0, Never))
}
