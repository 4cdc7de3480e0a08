// The numbers and settings of queues.

package raftsidecar

import (
	"context"
	"strconv"
	"time"
)

// QueueSettings changes what is not zero. None lifts a limit, and sets MinBackoff, MaxBackoff or KeepData to 0.
type QueueSettings struct {
	Attempts                                    int
	MinBackoff, MaxBackoff, MaxRun, KeepResults time.Duration
	MaxResults, MaxFailed, KeepData             int
	Concurrency, GroupConcurrency, MaxWaiting   int
	MaxBytes                                    int64
	Rate, GroupRate                             Rate
	Fair, Paused                                *bool
	// PauseFor starts no job for this time. None ends such a pause.
	PauseFor time.Duration
	// Expires cancels each job that has not had its first start this long after it was due.
	Expires time.Duration
	// An empty target turns OnFailure off, and sends unread messages to the queue raft-sidecar.unread again.
	OnFailure *FailureTarget
	OnUnread  *UnreadTarget
}

// Rate limits the starts within any such period. Rate{Jobs: None} lifts the limit.
type Rate struct {
	Jobs int
	Per  time.Duration
}

// QueueInfo has the numbers of a queue.
type QueueInfo struct {
	Name               string        `json:"name"`
	Waiting            int           `json:"waiting"`
	Delayed            int           `json:"delayed"`
	Running            int           `json:"running"`
	Blocked            int           `json:"blocked"`
	Failed             int           `json:"failed"`
	Done               int           `json:"done"`
	Cancelled          int           `json:"cancelled"`
	OldestWaitingSince *time.Time    `json:"oldestWaitingSince"`
	Workers            int           `json:"workers"`
	Slots              int           `json:"slots"`
	Takers             int           `json:"takers,omitempty"`
	LimitedForMs       int64         `json:"limitedForMs,omitempty"`
	IsBeingDeleted     bool          `json:"isBeingDeleted,omitempty"`
	IsPausedByRestore  bool          `json:"isPausedByRestore,omitempty"`
	Settings           ShownSettings `json:"settings"`
	// Held counts the workflows that their workers could not continue.
	Held int `json:"held,omitempty"`
	// OldestVersion is the lowest version of a workflow that has begun, and is open or failed.
	OldestVersion int `json:"oldestVersion,omitempty"`
}

// ShownSettings are those of a queue as the sidecar shows them, with texts such as "1h30m". A zero limit is none.
type ShownSettings struct {
	Attempts         int    `json:"attempts"`
	MinBackoff       string `json:"minBackoff"`
	MaxBackoff       string `json:"maxBackoff"`
	MaxRun           string `json:"maxRun"`
	KeepResults      string `json:"keepResults"`
	MaxResults       int    `json:"maxResults"`
	MaxFailed        int    `json:"maxFailed"`
	KeepData         int    `json:"keepData"`
	Concurrency      int    `json:"concurrency"`
	GroupConcurrency int    `json:"groupConcurrency"`
	MaxWaiting       int    `json:"maxWaiting"`
	MaxBytes         any    `json:"maxBytes"`
	Rate             string `json:"rate"`
	GroupRate        string `json:"groupRate"`
	Fair             bool   `json:"fair"`
	Paused           bool   `json:"paused"`

	Expires   string         `json:"expires"`
	OnFailure *FailureTarget `json:"onFailure"`
	OnUnread  *UnreadTarget  `json:"onUnread"`
}

func (s QueueSettings) write(o *object) {
	limit := func(name string, value int64) {
		if value == None {
			o.raw(name, []byte("null"))
		} else {
			o.maybeInt(name, value)
		}
	}
	rate := func(name string, value Rate) {
		if value.Jobs == None {
			limit(name, None)
		} else if value != (Rate{}) {
			o.string(name, strconv.Itoa(value.Jobs)+"/"+durationText(value.Per))
		}
	}
	target := func(name string, value *FailureTarget) {
		if value != nil && *value == (FailureTarget{}) {
			limit(name, None)
		} else {
			o.maybeTarget(name, value)
		}
	}
	flag := func(name string, value *bool) {
		if value != nil {
			o.bool(name, *value)
		}
	}
	o.maybeInt("attempts", int64(s.Attempts))
	o.maybeDuration("minBackoff", s.MinBackoff)
	o.maybeDuration("maxBackoff", s.MaxBackoff)
	o.maybeDuration("maxRun", s.MaxRun)
	o.maybeDuration("keepResults", s.KeepResults)
	limit("maxResults", int64(s.MaxResults))
	limit("maxFailed", int64(s.MaxFailed))
	limit("concurrency", int64(s.Concurrency))
	rate("rate", s.Rate)
	flag("paused", s.Paused)
	if s.KeepData == None {
		o.int("keepData", 0)
	} else {
		o.maybeInt("keepData", int64(s.KeepData))
	}
	flag("fair", s.Fair)
	o.maybeInt("groupConcurrency", int64(s.GroupConcurrency))
	rate("groupRate", s.GroupRate)
	limit("maxWaiting", int64(s.MaxWaiting))
	limit("maxBytes", s.MaxBytes)
	o.maybeDuration("pauseFor", s.PauseFor)
	if s.Expires == None {
		limit("expires", None)
	} else {
		o.maybeDuration("expires", s.Expires)
	}
	target("onFailure", s.OnFailure)
	target("onUnread", (*FailureTarget)(s.OnUnread))
}

// Queues returns all queues as they were at one moment.
func (c *Client) Queues(ctx context.Context) ([]QueueInfo, error) {
	return newIterator[QueueInfo](ctx, c.caller, newRequest("GET", "/v1/queues"), "queues", 0).All()
}

// Info returns the numbers and settings of the queue.
func (q Queue[Data, Result]) Info(ctx context.Context) (info QueueInfo, _ error) {
	err := q.client.caller.call(ctx, newRequest("GET", "/v1/queues/*", q.name), &info)
	return info, err.orNil()
}

// Configure keeps the settings that are not given.
func (q Queue[Data, Result]) Configure(ctx context.Context, settings QueueSettings) (info QueueInfo, _ error) {
	var body object
	settings.write(&body)
	err := q.client.caller.write(ctx, newRequest("PUT", "/v1/queues/*", q.name).withObject(&body), &info)
	return info, err.orNil()
}

// Pause starts no job until Resume. Running jobs continue.
func (q Queue[Data, Result]) Pause(ctx context.Context) (QueueInfo, error) {
	return q.Configure(ctx, QueueSettings{Paused: Ptr(true)})
}

// Resume ends a pause.
func (q Queue[Data, Result]) Resume(ctx context.Context) (QueueInfo, error) {
	return q.Configure(ctx, QueueSettings{Paused: Ptr(false)})
}

// Delete deletes the queue with its jobs, ids and settings, and cancels running jobs. Workers and schedules stay.
func (q Queue[Data, Result]) Delete(ctx context.Context) (existed bool, _ error) {
	existed, err := q.client.caller.delete(ctx, "/v1/queues/*", q.name)
	return existed, err.orNil()
}
