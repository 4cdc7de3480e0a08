// The events of a queue or a job.

package raftsidecar

import (
	"context"
	"encoding/json"
	"time"
)

// JobEvent reports a change of a job. Its Type is, for example, "added", "started", "progress" or "done". A later
// release may send more types. A queue's stream begins with "synced", and a job's stream with "state" or "missing".
// After "reset", events may be missing.
type JobEvent[Result any] struct {
	Type     string          `json:"-"`
	Queue    string          `json:"queue"`
	ID       string          `json:"id"`
	Name     string          `json:"name"`
	Group    string          `json:"group"`
	State    JobState        `json:"state"`
	At       time.Time       `json:"at"`
	Attempts int             `json:"attempts"`
	Expired  bool            `json:"expired,omitempty"`
	Error    string          `json:"error"`
	Progress json.RawMessage `json:"progress,omitempty"`
	Result   Result          `json:"result"`
	// Held says why the job's workflow cannot continue. It is nil unless the job's last attempt ended for that reason.
	Held *Hold `json:"held,omitempty"`
	// TooLarge says that the progress or the result was too large for an event, and was left out. Read the job with
	// Get.
	TooLarge bool `json:"tooLarge,omitempty"`
	// WrongType says that the result was left out, because it does not fit the type of the queue.
	WrongType bool `json:"-"`
}

// Events calls `take` for each event of the queue's jobs, until the context ends or `take` returns an error. It
// continues across restarts of the sidecar.
func (q Queue[Data, Result]) Events(ctx context.Context, take func(JobEvent[Result]) error) error {
	return q.follow(ctx, newRequest("GET", "/v1/queues/*/events", q.name), take)
}

// EventsOf is like Events, for one job.
func (q Queue[Data, Result]) EventsOf(ctx context.Context, id string, take func(JobEvent[Result]) error) error {
	// An empty id would follow all jobs, so a page for one job could show the events of other users.
	if id == "" {
		return invalid("Cannot follow a job with an empty id: give one, or call Events")
	}
	return q.follow(ctx, newRequest("GET", "/v1/queues/*/events", q.name).with("job", id), take)
}

// follow subscribes to the event stream of the request, and passes each decoded event to `take`.
func (q Queue[Data, Result]) follow(ctx context.Context, r *request, take func(JobEvent[Result]) error) error {
	return endOfWatch(q.client.caller.subscribe(ctx, r, func(name string, data []byte) error {
		var event struct {
			JobEvent[Result]
			Result json.RawMessage `json:"result"`
		}
		if err := decode("an event of a job", data, &event); err != nil {
			return err
		}
		// A result of the wrong type only sets WrongType, so that one job cannot end the event stream.
		var result Result
		event.Type, event.WrongType = name, decode("the result", event.Result, &result) != nil
		if !event.WrongType {
			event.JobEvent.Result = result
		}
		return take(event.JobEvent)
	}))
}
