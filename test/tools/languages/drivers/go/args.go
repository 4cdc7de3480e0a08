// The arguments of the suite, and what they are in the package.

package main

import (
	"encoding/json"
	"strconv"
	"time"

	"raft-sidecar.invalid/raftsidecar"
)

// duration is None for a 0 that the suite has given.
type duration time.Duration

func (d *duration) UnmarshalJSON(text []byte) error {
	milliseconds, err := strconv.ParseInt(string(text), 10, 64)
	if string(text) == `"never"` {
		*d, err = duration(raftsidecar.Never), nil
	} else if *d = duration(milliseconds) * duration(time.Millisecond); milliseconds == 0 {
		*d = raftsidecar.None
	}
	return err
}

type args struct {
	URL                                                  any
	Token, Label, Queue, ID, Name, Key, Prefix, Message  string
	Cron, Timezone, IdempotencyKey                       string
	Data, Value, Command                                 any
	Index                                                int64
	List, Commands                                       []any
	Names, Messages                                      []string
	Timeout, Delay, Grace, Every, TTL, Duration, RetryIn duration
	MinBackoff, MaxBackoff                               duration
	Calls                                                []request
	Wait                                                 json.RawMessage
	At                                                   time.Time
	PageSize, Slots, Version, Attempts                   int
	Priority                                             *int
	IfMatch                                              *int64
	Again, Strict, KeepSteps                             *bool
	Session, IfNoneMatch, Invalid, Force                 bool
	Loose                                                bool
	Options, Settings                                    options
	Filter                                               raftsidecar.JobFilter
	Job                                                  *raftsidecar.AddJob
	Jobs                                                 []raftsidecar.AddJob
	Conditions                                           []condition
	Changes                                              []change
}

func (a args) proposeOptions() raftsidecar.ProposeOptions {
	wait := string(a.Wait)
	return raftsidecar.ProposeOptions{
		IdempotencyKey: a.Key, OnlyCommit: wait == `"committed"`, WaitDelivered: wait == `"delivered"`, Version: a.Version,
	}
}

func (a args) value() any {
	if a.Invalid {
		return make(chan int)
	}
	return a.Value
}

// options has those of a job, and the settings of a queue.
type options struct {
	raftsidecar.JobOptions
	Delay, MaxDelay, MinBackoff, MaxBackoff, MaxRun, Keep, Expires duration
	Concurrency                                                    int
	OnUnread                                                       *raftsidecar.UnreadTarget
	Paused                                                         *bool
}

func (o options) ofJob() raftsidecar.JobOptions {
	job := o.JobOptions
	job.Delay, job.MaxDelay, job.Keep = time.Duration(o.Delay), time.Duration(o.MaxDelay), time.Duration(o.Keep)
	job.MinBackoff, job.MaxBackoff, job.MaxRun = time.Duration(o.MinBackoff), time.Duration(o.MaxBackoff), time.Duration(o.MaxRun)
	job.Expires = time.Duration(o.Expires)
	return job
}

func (o options) ofQueue() raftsidecar.QueueSettings {
	job := o.ofJob()
	return raftsidecar.QueueSettings{
		Attempts: job.Attempts, MinBackoff: job.MinBackoff, MaxBackoff: job.MaxBackoff, MaxRun: job.MaxRun,
		Concurrency: o.Concurrency, Paused: o.Paused, Expires: job.Expires, OnFailure: job.OnFailure, OnUnread: o.OnUnread,
	}
}

type condition struct {
	Key, Lock, Job, Queue       string
	State                       raftsidecar.JobState
	ModifiedIndex, FencingToken int64
}

func (c condition) convert() raftsidecar.Condition {
	switch {
	case c.Lock != "":
		return raftsidecar.LockIsHeld{Lock: c.Lock, FencingToken: c.FencingToken}
	case c.Job != "":
		return raftsidecar.JobIs{Queue: c.Queue, ID: c.Job, State: c.State}
	}
	return raftsidecar.KeyIs{Key: c.Key, ModifiedIndex: c.ModifiedIndex}
}

type change struct {
	Set, Delete, AddJob, CancelJob, SendMessage, UpdateJob, Queue, ID, Name string
	Value, Data                                                             any
	TTL, Delay                                                              duration
}

func (c change) convert() raftsidecar.Change {
	switch {
	case c.Delete != "":
		return raftsidecar.DeleteKey{Key: c.Delete}
	case c.AddJob != "":
		options := raftsidecar.JobOptions{ID: c.ID, Delay: time.Duration(c.Delay)}
		return raftsidecar.AddJob{Queue: c.AddJob, Data: c.Data, Options: options}
	case c.SendMessage != "":
		return raftsidecar.SendMessage{Queue: c.Queue, ID: c.SendMessage, Name: c.Name, Value: c.Value}
	case c.UpdateJob != "":
		return raftsidecar.UpdateJob{Queue: c.Queue, ID: c.UpdateJob, Update: raftsidecar.JobUpdate{Data: c.Data}}
	case c.CancelJob != "":
		return raftsidecar.CancelJob{Queue: c.Queue, ID: c.CancelJob}
	}
	return raftsidecar.SetKey{Key: c.Set, Value: c.Value, TTL: time.Duration(c.TTL)}
}
