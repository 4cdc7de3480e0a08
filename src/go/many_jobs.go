// The calls of a queue that take a filter: finding jobs, and changing all that match.

package raftsidecar

import (
	"context"
	"strconv"
	"time"
)

// JobFilter selects the jobs that match every field that is set.
//
// Name, Group, Unique and Search are pointers, so that a value that is empty by mistake is refused. Otherwise a missing
// tenant would reach the jobs of all tenants. Write Group: Ptr(tenant).
type JobFilter struct {
	State               JobState
	Name, Group, Unique *string
	// Search is a text in the data, the result or the error. Case, accents and the escapes of JSON do not matter.
	Search *string
	// From and To select the jobs whose JobInfo.At is in this range. To is excluded.
	From, To time.Time
	// WaitsForMessage, if true, selects the jobs that are waiting for a message. False selects all other jobs.
	WaitsForMessage *bool
	// HasFailureJob, if true, selects the failed jobs for which OnFailure has added a job. False selects all other
	// jobs.
	HasFailureJob *bool
	// RetryRisk, if true, selects the jobs whose failure OnFailure or a parent may have compensated, and those with
	// IsWorkDone or IsChildWorkDone. False selects all other jobs.
	RetryRisk *bool
	// Held, if true, selects the jobs whose workflow cannot continue, including those that are trying again right now.
	// False selects all other jobs.
	Held *bool
}

// JobListing chooses and sorts jobs.
type JobListing struct {
	JobFilter
	// Order is "oldest" or "newest", and sorts the jobs regardless of their state. By default, jobs are grouped by
	// state.
	Order    string
	PageSize int
}

// JobCount says how many jobs a call such as RetryAll has changed or skipped.
type JobCount struct {
	Count int `json:"count"`
	// Skipped counts the jobs that were left alone: they changed after they matched, or their unique key is in use.
	// RetryAll also skips a failed child whose parent has ended or has read the failure.
	Skipped int `json:"skipped,omitempty"`
	// MessageWaits counts the jobs that waited for a message when RunAllNow made them due.
	MessageWaits int `json:"messageWaits,omitempty"`
	// WithFailureJob counts the jobs that RetryAll has retried although OnFailure had added a job for them.
	WithFailureJob int `json:"withFailureJob,omitempty"`
}

// requestOf builds a request with the filter's fields as query parameters. An empty text makes the request invalid.
func (f JobFilter) requestOf(method, path, queue string) *request {
	r := newRequest(method, path, queue).with("state", string(f.State))
	r.isLong = true
	for name, value := range map[string]*string{"name": f.Name, "group": f.Group, "unique": f.Unique, "search": f.Search} {
		if value != nil && *value == "" {
			r.err = invalid("Cannot filter jobs by an empty %s: give a value, or leave it out", name)
		} else if value != nil {
			r.with(name, *value)
		}
	}
	for name, value := range map[string]time.Time{"from": f.From, "to": f.To} {
		if !value.IsZero() {
			r.with(name, timeText(value))
		}
	}
	if f.WaitsForMessage != nil {
		r.with("waitsForMessage", strconv.FormatBool(*f.WaitsForMessage))
	}
	if f.HasFailureJob != nil {
		r.with("hasFailureJob", strconv.FormatBool(*f.HasFailureJob))
	}
	if f.RetryRisk != nil {
		r.with("retryRisk", strconv.FormatBool(*f.RetryRisk))
	}
	if f.Held != nil {
		r.with("held", strconv.FormatBool(*f.Held))
	}
	return r
}

// List yields the jobs that match. A job that changes between two pages may be on both, or on neither.
// It skips the jobs that do not fit the queue's types, and then ends with an ErrWrongType that names them. To get those
// jobs too, use json.RawMessage as the type.
func (q Queue[Data, Result]) List(ctx context.Context, listing JobListing) *Iterator[JobInfo[Data, Result]] {
	r := listing.requestOf("GET", "/v1/jobs/*", q.name).with("order", listing.Order)
	return newIterator[JobInfo[Data, Result]](ctx, q.client.caller, r, "jobs", listing.PageSize)
}

// Count returns the number of jobs that match.
func (q Queue[Data, Result]) Count(ctx context.Context, filter JobFilter) (int, error) {
	var answer JobCount
	err := q.client.caller.call(ctx, filter.requestOf("GET", "/v1/jobs/*", q.name).with("count", "true").with("limit", "1"), &answer)
	return answer.Count, err.orNil()
}

// RetryAll is like Retry, for the matching jobs that have failed or that pause after a failed attempt. If a match is
// risky, it fails with the code "retry-risk" and changes nothing, unless the filter has RetryRisk.
func (q Queue[Data, Result]) RetryAll(ctx context.Context, filter JobFilter) (JobCount, error) {
	return q.client.changeJobs(ctx, filter.requestOf("POST", "/v1/jobs/*/retry", q.name))
}

// CancelAll cancels the jobs that match and have not ended. The filter must not be empty.
func (q Queue[Data, Result]) CancelAll(ctx context.Context, filter JobFilter) (JobCount, error) {
	return q.client.changeJobs(ctx, filter.requestOf("POST", "/v1/jobs/*/cancel", q.name))
}

// RunAllNow makes the delayed jobs that match due now. The filter must not be empty. If a job waits for a message, that
// wait times out. WaitsForMessage: Ptr(false) leaves such jobs out.
func (q Queue[Data, Result]) RunAllNow(ctx context.Context, filter JobFilter) (JobCount, error) {
	return q.client.changeJobs(ctx, filter.requestOf("POST", "/v1/jobs/*/run", q.name))
}

// RemoveAll is like Remove, for the jobs that match. The filter must not be empty.
func (q Queue[Data, Result]) RemoveAll(ctx context.Context, filter JobFilter) (JobCount, error) {
	return q.client.changeJobs(ctx, filter.requestOf("DELETE", "/v1/jobs/*", q.name))
}

// changeJobs sends a change of many jobs, and retries only if the request had no effect. The request has no idempotency
// key, so a repeat could change jobs that arrived later.
func (c *Client) changeJobs(ctx context.Context, r *request) (count JobCount, _ error) {
	deadline := c.caller.deadlineOf(ctx)
	// Probe first, to move away from a node that hangs. The change itself is not repeated if it gets no answer.
	if c.caller.nodes.areSeveral() && r.err == nil {
		c.caller.askNow(ctx, "/v1/leader", probeEvery, &Leader{})
	}
	var text []byte
	var err *Error
	failure := c.caller.repeat(ctx, deadline, func(time.Duration) *Error {
		text, err = c.caller.attempt(ctx, r, clamp(time.Until(deadline), shortestTimeout, longestTimeout))
		if err != nil && (err.Outcome == "" || err.Outcome == NotApplied) {
			return err
		}
		return nil
	})
	if failure != nil {
		return count, failure
	}
	if err == nil {
		err = parse(text, &count, true)
	}
	return count, err.orNil()
}
