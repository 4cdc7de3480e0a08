// The calls for single jobs of one queue.

package raftsidecar

import (
	"context"
	"encoding/json"
	"errors"
	"time"
)

// Queue is a handle for one queue, whose jobs have the input type Data and the result type Result. Input that does not
// fit Data fails the job's attempt, but a missing field is just zero. A time.Time needs a zone, so Python must send an
// aware datetime.
type Queue[Data, Result any] struct {
	client *Client
	name   string
}

// NewQueue returns a handle for the named queue. It sends no request, because a queue needs no declaration.
func NewQueue[Data, Result any](client *Client, name string) Queue[Data, Result] {
	return Queue[Data, Result]{client, name}
}

// Name returns the name of the queue.
func (q Queue[Data, Result]) Name() string { return q.name }

// JobState is where a job is in its life.
type JobState string

// The states of a job.
const (
	Waiting   JobState = "waiting"
	Delayed   JobState = "delayed"
	Running   JobState = "running"
	Blocked   JobState = "blocked" // It waits for its children or for signals.
	Done      JobState = "done"
	Failed    JobState = "failed"
	Cancelled JobState = "cancelled"
)

// HasEnded says whether the job is done, failed or cancelled.
func (s JobState) HasEnded() bool { return s == Done || s == Failed || s == Cancelled }

// Added is the result of adding a job.
type Added struct {
	ID string `json:"id"`
	// Existed says that a job with this id or unique key existed already, so nothing was added. ID names that job.
	Existed bool `json:"existed"`
}

// JobInfo is the record of a job.
type JobInfo[Data, Result any] struct {
	Queue string   `json:"queue"`
	ID    string   `json:"id"`
	Name  string   `json:"name"`
	State JobState `json:"state"`
	// At is when the job entered its state. For a delayed job, it is when the job is due.
	At      time.Time  `json:"at"`
	AddedAt *time.Time `json:"addedAt"`
	// Version changes whenever the job changes. The transaction condition JobIs can test it.
	Version  string `json:"version"`
	Group    string `json:"group"`
	Priority int    `json:"priority"`
	Unique   string `json:"unique"`
	// Settings has the settings that were given for this job alone. They override the queue's settings.
	Settings     map[string]any `json:"settings,omitempty"`
	Parent       *Parent        `json:"parent,omitempty"`
	OpenChildren int            `json:"openChildren,omitempty"`
	Attempts     int            `json:"attempts"`
	// WaitsFor is the id of the job that must end first.
	WaitsFor string       `json:"waitsFor"`
	Worker   *SessionInfo `json:"worker"`
	// Expired says that the job was cancelled because of Expires.
	Expired bool `json:"expired,omitempty"`
	// HasFailureJob says that the job has failed, and OnFailure has added a job for it.
	HasFailureJob bool `json:"hasFailureJob,omitempty"`
	// HasChildFailureJob says that the job has failed, and OnFailure has added a job for a failed descendant. A
	// deleted descendant counts too, because it may have had one.
	HasChildFailureJob bool `json:"hasChildFailureJob,omitempty"`
	// IsFailureUsed says that the job is a failed child whose parent has ended or has read the failure. A retry does
	// not undo what the parent has done since.
	IsFailureUsed bool `json:"isFailureUsed,omitempty"`
	// IsWorkDone says that the job has failed because its result, or that of a step, was refused. A retry repeats the
	// work. IsChildWorkDone says the same of a failed descendant.
	IsWorkDone      bool `json:"isWorkDone,omitempty"`
	IsChildWorkDone bool `json:"isChildWorkDone,omitempty"`
	// Error says why the last failed attempt has failed.
	Error string `json:"error"`
	// FailedStep names the step that caused Error.
	FailedStep string `json:"failedStep,omitempty"`
	// WorkflowVersion is the version that a workflow keeps once it has begun.
	WorkflowVersion int `json:"workflowVersion,omitempty"`
	// Held says why the job's workflow cannot continue. It is nil unless the job's last attempt ended for that reason.
	Held *Hold `json:"held,omitempty"`
	// Waits has the job's open waits, the earliest first.
	Waits    []WaitInfo    `json:"waits,omitempty"`
	Messages []MessageInfo `json:"messages,omitempty"`
	// Timeline has the job's steps and waits in the order of their starts. Only Get fills it.
	Timeline []TimelineEntry            `json:"timeline,omitempty"`
	History  []AttemptInfo              `json:"history"`
	Progress json.RawMessage            `json:"progress,omitempty"`
	Meta     map[string]json.RawMessage `json:"meta,omitempty"`
	// Data is the job's input. It is zero if the job is cancelled, or is done and too old for KeepData.
	Data   Data   `json:"data"`
	Result Result `json:"result"`
}

// AttemptInfo is an attempt that has ended.
type AttemptInfo struct {
	Outcome   string     `json:"outcome"`
	Error     string     `json:"error"`
	Stack     string     `json:"stack,omitempty"`
	Worker    string     `json:"worker,omitempty"`
	StartedAt *time.Time `json:"startedAt,omitempty"`
	EndedAt   time.Time  `json:"endedAt"`
}

// WaitInfo is an open wait of a job.
type WaitInfo struct {
	Kind      WaitKind   `json:"kind"`
	Name      string     `json:"name"`
	StartedAt time.Time  `json:"startedAt"`
	Until     *time.Time `json:"until"` // nil for children
	// Messages has the names that WaitForAny lists. It is a pointer, so that == still works for this struct.
	Messages *[]string `json:"messages,omitempty"`
}

// MessageInfo describes a message that was sent to a job. The message's value is in JobInfo.Meta.
type MessageInfo struct {
	Name   string    `json:"name"`
	SentAt time.Time `json:"sentAt"`
	// Unread says that the job is done or cancelled, and that no wait has received the message.
	Unread bool `json:"unread,omitempty"`
}

// TimelineEntry is a step or a wait. A step appears when its first try has ended.
type TimelineEntry struct {
	Kind      string      `json:"kind"` // step, sleep, message or children
	Name      string      `json:"name"`
	State     string      `json:"state"` // done, failed, retrying, waiting, timed-out or abandoned
	StartedAt *time.Time  `json:"startedAt"`
	EndedAt   *time.Time  `json:"endedAt"`
	Until     *time.Time  `json:"until,omitempty"`
	Attempts  int         `json:"attempts,omitempty"`
	Error     string      `json:"error,omitempty"`
	Stack     string      `json:"stack,omitempty"`
	Children  *ChildCount `json:"children,omitempty"`
	// Messages has the names that an open WaitForAny lists, and Message the one that it has received.
	Messages *[]string `json:"messages,omitempty"`
	Message  string    `json:"message,omitempty"`
	// PassedBy says that this step was saved, but that a later run of the handler did not call it.
	PassedBy bool `json:"passedBy,omitempty"`
}

// ChildCount counts the child jobs of one Children call. Open counts those that have not ended.
type ChildCount struct {
	Total int `json:"total"`
	Open  int `json:"open"`
}

// MessageStatus says what has become of a message.
type MessageStatus string

// The statuses that Send returns for a message.
const (
	MessageAccepted  MessageStatus = "accepted"
	MessageDuplicate MessageStatus = "duplicate" // An earlier message has the name, and counts.
	MessageLate      MessageStatus = "late"      // The wait has timed out, or the job has ended.
)

// Add adds the job exactly once, however often the request is sent.
func (q Queue[Data, Result]) Add(ctx context.Context, data Data, options JobOptions) (Added, error) {
	added, err := q.AddEach(ctx, []Data{data}, func(int) JobOptions { return options })
	if err != nil {
		return Added{}, err
	}
	return added[0], nil
}

// AddMany adds the jobs in this order, up to 128 in each transaction. With an error, it returns those that were added.
func (q Queue[Data, Result]) AddMany(ctx context.Context, list []Data, options JobOptions) ([]Added, error) {
	if options.ID != "" {
		return nil, invalid("Cannot add many jobs with one ID: give each its own with AddEach")
	}
	return q.AddEach(ctx, list, func(int) JobOptions { return options })
}

// AddEach is like AddMany, with options for the job at each place of the list.
func (q Queue[Data, Result]) AddEach(ctx context.Context, list []Data, optionsOf func(at int) JobOptions) ([]Added, error) {
	var adds changeList
	ids, trace := make([]string, len(list)), q.client.transactions.traceOf(ctx)
	for at, data := range list {
		options := optionsOf(at)
		ids[at] = options.ID
		adds.add(trace, AddJob{q.name, data, options})
	}
	added := make([]Added, 0, len(list))
	for len(added) < len(list) {
		from := len(added)
		to := adds.endOfPart(from, func(at int) string { return ids[at] })
		answer, err := q.client.transactions.send(ctx, adds.part(from, to).transactionOf(), sending{})
		if err == nil && len(answer.Results) != to-from {
			err = malformed(true, errors.New("it lacks the ids of the jobs"))
		}
		if err != nil {
			return added, err
		}
		for _, result := range answer.Results {
			added = append(added, Added{result.ID, result.Existed})
		}
	}
	return added, nil
}

// Get returns the record of a job, or ErrJobNotFound if the queue has no such job.
func (q Queue[Data, Result]) Get(ctx context.Context, id string) (job JobInfo[Data, Result], _ error) {
	var text json.RawMessage
	err := q.client.caller.call(ctx, newRequest("GET", "/v1/jobs/*/*", q.name, id), &text)
	if err == nil {
		err = decode("the job "+id, text, &job)
	}
	return job, err.orNil()
}

// Result waits until the job is done, and returns its result. It fails with ErrJobFailed, ErrJobCancelled or
// ErrJobNotFound, or with ErrJobPending at the context's deadline. Without a deadline, it waits indefinitely.
func (q Queue[Data, Result]) Result(ctx context.Context, id string) (result Result, _ error) {
	job, err := q.client.waits.untilEnded(ctx, q.name, id)
	switch {
	case err != nil:
	case job.State == Failed:
		err = newError(ErrJobFailed, "The job %q has failed: %s", id, job.Error)
	case job.Expired:
		err = newError(ErrJobCancelled, "The job %q expired before its first start", id)
	case job.State == Cancelled:
		err = newError(ErrJobCancelled, "The job %q was cancelled", id)
	default:
		err = decode("the result of the job "+id, job.Result, &result)
	}
	return result, err.orNil()
}

// Update changes a job. It fails with ErrJobNotFound, or with a code that names the state that forbids the change.
func (q Queue[Data, Result]) Update(ctx context.Context, id string, update JobUpdate) error {
	_, err := q.client.Transact(ctx, Transaction{Then: []Change{UpdateJob{q.name, id, update}}})
	return err
}

// Send delivers a message to a job, which keeps it even if no wait has begun. It returns ErrJobNotFound for an unknown
// id. To learn whether the job has ended without receiving an earlier message of this name, give a SendMessage to
// Transact.
func (q Queue[Data, Result]) Send(ctx context.Context, id, name string, value any) (MessageStatus, error) {
	answer, err := q.client.Transact(ctx, Transaction{Then: []Change{SendMessage{q.name, id, name, value}}})
	if err == nil && len(answer.Results) != 1 {
		err = malformed(true, errors.New("it lacks the status of the message"))
	}
	if err != nil {
		return "", err
	}
	return answer.Results[0].Status, nil
}

// Remove cancels the job, or deletes it if it has ended. It returns whether the job existed.
func (q Queue[Data, Result]) Remove(ctx context.Context, id string) (bool, error) {
	existed, err := q.client.caller.delete(ctx, "/v1/jobs/*/*", q.name, id)
	return existed, err.orNil()
}

// Retry gives a failed job all its attempts again. A job that pauses after a failed attempt gets its next one now.
func (q Queue[Data, Result]) Retry(ctx context.Context, id string) (JobCount, error) {
	var count JobCount
	err := q.client.caller.write(ctx, newRequest("POST", "/v1/jobs/*/*/retry", q.name, id), &count)
	return count, err.orNil()
}

// Children yields a job's children, sorted by step and position. They are listed only until the parent is done. An
// empty `step` selects the children of all steps.
func (q Queue[Data, Result]) Children(ctx context.Context, id, step string) *Iterator[ChildInfo] {
	return listChildren(ctx, q.client.caller, q.name, id, step)
}
