// Schedules, which add a job or propose a command once for each due time.

package raftsidecar

import (
	"context"
	"encoding/json"
	"sort"
	"strings"
	"time"
)

// Schedule needs one of Cron, Every and At, and one of Job and Command.
type Schedule struct {
	Cron     string
	Timezone string // for Cron; UTC by default
	Every    time.Duration
	At       time.Time
	// SkipMissed drops due times that are more than 60 s late. By default, all missed due times cause a single run.
	SkipMissed bool
	// Job may have a name, a group, a priority, a unique key and its own settings.
	Job     *AddJob
	Command any
}

// Scheduled is the answer to setting a schedule.
type Scheduled struct {
	Name     string     `json:"name"`
	Existed  bool       `json:"existed"`
	Next     *time.Time `json:"next"` // nil when no due time is left
	IsPaused bool       `json:"isPaused,omitempty"`
}

// ScheduleInfo is a stored schedule.
type ScheduleInfo struct {
	Name              string          `json:"name"`
	Cron              string          `json:"cron,omitempty"`
	Timezone          string          `json:"timezone,omitempty"`
	Every             string          `json:"every,omitempty"`
	At                *time.Time      `json:"at,omitempty"`
	Missed            string          `json:"missed,omitempty"`
	Job               json.RawMessage `json:"job,omitempty"`
	Command           json.RawMessage `json:"command,omitempty"`
	Last              *time.Time      `json:"last"`
	Next              *time.Time      `json:"next"`
	IsPaused          bool            `json:"isPaused,omitempty"` // by PauseSchedule or by a restore
	IsPausedByRestore bool            `json:"isPausedByRestore,omitempty"`
}

// Schedule creates or replaces a schedule. An unchanged timing keeps its due times, so every instance can call it at
// each start.
func (c *Client) Schedule(ctx context.Context, name string, schedule Schedule) (Scheduled, error) {
	answer, err := c.schedule(ctx, name, schedule)
	return answer, err.orNil()
}

// schedule implements Schedule. It returns *Error instead of the interface `error`.
func (c *Client) schedule(ctx context.Context, name string, schedule Schedule) (answer Scheduled, err *Error) {
	var body object
	body.maybeString("cron", schedule.Cron)
	body.maybeString("timezone", schedule.Timezone)
	body.maybeDuration("every", schedule.Every)
	body.maybeTime("at", schedule.At)
	if schedule.SkipMissed {
		body.string("missed", "skip")
	}
	if schedule.Command != nil {
		body.value("command", schedule.Command)
	}
	if schedule.Job != nil {
		var job object
		job.string("queue", schedule.Job.Queue)
		job.value("data", schedule.Job.Data)
		schedule.Job.Options.write(&job, nil)
		body.child("job", &job)
	}
	err = c.caller.write(ctx, newRequest("PUT", "/v1/schedules/*", name).withObject(&body), &answer)
	return answer, err
}

// SetSchedules sets each schedule under the prefix plus its name. Then it deletes all others with this prefix, and
// returns their names. It deletes none if a schedule is refused.
func (c *Client) SetSchedules(ctx context.Context, prefix string, schedules map[string]Schedule) (removed []string, _ error) {
	names := make([]string, 0, len(schedules))
	for name := range schedules {
		names = append(names, name)
	}
	sort.Strings(names)
	for _, name := range names {
		if _, err := c.schedule(ctx, prefix+name, schedules[name]); err != nil {
			return nil, err.after("Cannot set the schedule " + prefix + name + ": ")
		}
	}
	stored, err := c.Schedules(ctx).All()
	if err != nil {
		return nil, err
	}
	for _, one := range stored {
		if _, isWanted := schedules[strings.TrimPrefix(one.Name, prefix)]; isWanted || !strings.HasPrefix(one.Name, prefix) {
			continue
		}
		if _, err := c.Unschedule(ctx, one.Name); err != nil {
			return removed, err
		}
		removed = append(removed, one.Name)
	}
	return removed, nil
}

// Unschedule deletes a schedule, and returns whether it existed.
func (c *Client) Unschedule(ctx context.Context, name string) (bool, error) {
	existed, err := c.caller.delete(ctx, "/v1/schedules/*", name)
	return existed, err.orNil()
}

// PauseSchedule lets no due time run until ResumeSchedule, even if the schedule is set again. It returns false if an
// operator had paused it already, and fails with ErrScheduleNotFound if it does not exist.
func (c *Client) PauseSchedule(ctx context.Context, name string) (bool, error) {
	return c.changePause(ctx, "/v1/schedules/*/pause", name)
}

// ResumeSchedule resumes a schedule, and returns whether it was paused. The schedule then follows its rule for missed
// runs.
func (c *Client) ResumeSchedule(ctx context.Context, name string) (bool, error) {
	return c.changePause(ctx, "/v1/schedules/*/resume", name)
}

// changePause posts to the route that pauses or resumes a schedule, and returns whether the schedule has changed.
func (c *Client) changePause(ctx context.Context, path, name string) (bool, error) {
	var answer struct{ Count int }
	err := c.caller.write(ctx, newRequest("POST", path, name), &answer)
	return answer.Count > 0, err.orNil()
}

// Schedules yields all schedules by name.
func (c *Client) Schedules(ctx context.Context) *Iterator[ScheduleInfo] {
	return newIterator[ScheduleInfo](ctx, c.caller, newRequest("GET", "/v1/schedules"), "schedules", 0)
}
