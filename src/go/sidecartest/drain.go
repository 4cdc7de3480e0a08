// Runs all jobs to their end, with the public API alone. Whenever no job runs, the next delayed jobs become due. So a
// debounced job runs once, and a reminder after an hour comes before the expiry after a day.

package sidecartest

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"raft-sidecar.invalid/raftsidecar"
)

// The reasons why jobs cannot be drained, for errors.Is.
const (
	ErrNoWorkers raftsidecar.Code = "no-workers"
	ErrPaused    raftsidecar.Code = "paused"
	ErrEndless   raftsidecar.Code = "endless"
	ErrHeld      raftsidecar.Code = "held"
	ErrTimeout   raftsidecar.Code = "timeout"
)

const (
	defaultTimeout = 30 * time.Second
	pollEvery      = 3 * time.Millisecond
	// A worker that has just been started needs a moment.
	workerGrace = 2 * time.Second
	// A handler that runs this long may be waiting for a delayed job that it has added. Older jobs keep their order,
	// until nothing has happened for a third of the time-out.
	handlerGrace = time.Second
)

// Drain skips delays, backoffs, sleeps and the timeouts of messages, in the order of their times, and lifts rate limits
// meanwhile. It returns when all jobs have ended, also as failed. If they cannot within 30 s, it fails the test with the
// cause. With names, it looks only at those queues. Otherwise it looks at all, but at raft-sidecar.unread only while
// that has a worker. Schedules keep real time.
func (s *Sidecar) Drain(queues ...string) {
	s.t.Helper()
	if err := s.TryDrain(context.Background(), queues...); err != nil {
		s.t.Fatal(err)
	}
}

// TryDrain is like Drain, but returns its error. The deadline of the context replaces the 30 s.
func (s *Sidecar) TryDrain(ctx context.Context, queues ...string) error {
	return s.drain(ctx, queues, false)
}

// DrainUntilIdle is like Drain, but skips nothing. It returns when every job has ended or waits, such as for a message.
func (s *Sidecar) DrainUntilIdle(queues ...string) {
	s.t.Helper()
	if err := s.TryDrainUntilIdle(context.Background(), queues...); err != nil {
		s.t.Fatal(err)
	}
}

// TryDrainUntilIdle is like DrainUntilIdle, but returns its error. The deadline of the context replaces the 30 s.
func (s *Sidecar) TryDrainUntilIdle(ctx context.Context, queues ...string) error {
	return s.drain(ctx, queues, true)
}

func (s *Sidecar) drain(ctx context.Context, queues []string, untilIdle bool) error {
	// The test may have closed its own client. A node that has stopped does not come back.
	client, err := raftsidecar.New(raftsidecar.Options{URL: s.URL, FailUnreachable: true})
	if err != nil {
		return err
	}
	defer client.Close()
	d := &drain{client: client, names: queues, untilIdle: untilIdle, timeout: defaultTimeout, lifted: map[string]raftsidecar.QueueSettings{}}
	if deadline, has := ctx.Deadline(); has {
		d.timeout = time.Until(deadline)
	}
	err = d.runAll(ctx)
	for name, rates := range d.lifted {
		if _, failure := queueOf(client, name).Configure(context.Background(), rates); err == nil {
			err = failure
		}
	}
	return err
}

type drain struct {
	client    *raftsidecar.Client
	names     []string
	untilIdle bool
	timeout   time.Duration
	// lifted has the settings to restore.
	lifted map[string]raftsidecar.QueueSettings
	time   skippedTime
	began  time.Time
	// heldRuns counts the runs of each held job, by heldKey.
	heldRuns map[string]int

	counts        string
	countsSince   time.Time
	unservedSince map[string]time.Time
}

func queueOf(client *raftsidecar.Client, name string) raftsidecar.Queue[any, any] {
	return raftsidecar.NewQueue[any, any](client, name)
}

func (d *drain) runAll(ctx context.Context) error {
	d.time = skippedTime{client: d.client, known: map[[2]string]*delayedJob{}}
	d.began = time.Now()
	for end := d.began.Add(d.timeout); !errors.Is(ctx.Err(), context.Canceled); time.Sleep(pollEvery) {
		asked := time.Now()
		open, err := d.openQueues()
		if err != nil || len(open) == 0 {
			return err
		}
		if asked.After(end) {
			return timeoutError(open, d.timeout)
		}
		if isIdle, err := d.advance(open, asked); isIdle || err != nil {
			return err
		}
	}
	return ctx.Err()
}

// openQueues shows all queues at the same moment, so a job that adds another one cannot slip through.
func (d *drain) openQueues() (open []raftsidecar.QueueInfo, _ error) {
	all, err := d.client.Queues(context.Background())
	for _, queue := range all {
		// Unread messages may stay in their default queue, as failed jobs stay in theirs.
		isNamed := len(d.names) == 0 && (queue.Name != "raft-sidecar.unread" || queue.Workers > 0)
		for _, name := range d.names {
			isNamed = isNamed || name == queue.Name
		}
		if isNamed && countsOf(queue) != "" {
			open = append(open, queue)
		}
	}
	return open, err
}

func (d *drain) advance(open []raftsidecar.QueueInfo, asked time.Time) (isIdle bool, _ error) {
	if hasLifted, err := d.liftRates(open); hasLifted || err != nil {
		return false, err
	}
	var counts string
	var running, delayed []string
	var unserved *raftsidecar.QueueInfo
	// Slots get a waiting job at once. A worker that asks for it needs a moment, and no delayed job may overtake it.
	mayBeTaken := false
	for at, queue := range open {
		counts += fmt.Sprintln(queue.Name, countsOf(queue), queue.Done, queue.Failed)
		if queue.Running > 0 {
			running = append(running, queue.Name)
		}
		if queue.Delayed > 0 {
			delayed = append(delayed, queue.Name)
		}
		mayBeTaken = mayBeTaken || queue.Waiting > 0 && queue.Takers > 0 && isServed(queue)
		if unserved == nil && queue.Waiting > 0 && !isServed(queue) {
			unserved = &open[at]
		}
	}
	if counts != d.counts {
		d.counts, d.countsSince = counts, time.Now()
	}
	quiet, isRunning := asked.Sub(d.countsSince), len(running) > 0
	// No time is skipped during a hold, because the job may be about to send the message that another job waits for.
	if isPausing, refused, err := d.offerHeld(open, quiet > workerGrace); isPausing || err != nil {
		if age := asked.Sub(d.began); refused != nil && (age > workerGrace || age > d.timeout/2) {
			return false, heldError(*refused)
		}
		return false, err
	}
	if d.mayGetWorker(unserved, asked) || (isRunning || mayBeTaken) && quiet < handlerGrace {
		return false, nil
	}
	isStarting := false
	if !isRunning && quiet < workerGrace {
		var err error
		if isStarting, err = d.hasFreeJob(open); err != nil {
			return false, err
		}
	}
	if d.untilIdle && (isRunning || isStarting) {
		return false, nil
	}
	if d.untilIdle && unserved == nil {
		limited, err := d.findHeld(raftsidecar.Waiting, open...)
		if len(limited) > 0 {
			return false, heldError(limited[0])
		}
		return true, err
	}
	var endless *job
	if len(delayed) > 0 && !d.untilIdle {
		var addedFrom time.Time
		var err error
		if isRunning && quiet < d.timeout/3 {
			if addedFrom, err = d.earliestStart(running); addedFrom.IsZero() {
				return false, err
			}
		}
		if endless, err = d.time.skip(delayed, addedFrom, !isStarting); endless == nil {
			return false, err
		}
	}
	switch {
	case isRunning: // The others may be waiting for what this job does.
	case unserved != nil:
		return false, unservedError(*unserved)
	case endless != nil:
		const advice = "Provide what it waits for, give its name a handler, or remove it"
		return false, drainError(ErrEndless, "the job %q of the queue %s snoozes again and again. %s", endless.ID, endless.Queue, advice)
	}
	return false, nil
}

func isServed(queue raftsidecar.QueueInfo) bool {
	return queue.Slots+queue.Takers > 0 && !queue.Settings.Paused
}

// hasFreeJob says whether a job waits for nothing but a slot. After a failed attempt, a slot pauses for up to a second.
func (d *drain) hasFreeJob(open []raftsidecar.QueueInfo) (bool, error) {
	for _, queue := range open {
		if queue.Waiting == 0 || !isServed(queue) || queue.LimitedForMs > 0 {
			continue
		}
		jobs, err := jobsIn(d.client, []string{queue.Name}, raftsidecar.Waiting)
		// With another count, a job has started since the queues were read.
		if err != nil || len(jobs) != queue.Waiting {
			return true, err
		}
		for _, one := range jobs {
			if one.WaitsFor == "" {
				return true, nil
			}
		}
	}
	return false, nil
}

func (d *drain) mayGetWorker(unserved *raftsidecar.QueueInfo, asked time.Time) bool {
	if unserved == nil || d.unservedSince == nil {
		d.unservedSince = map[string]time.Time{}
	}
	if unserved == nil {
		return false
	}
	if d.unservedSince[unserved.Name].IsZero() {
		d.unservedSince[unserved.Name] = time.Now()
	}
	return asked.Sub(d.unservedSince[unserved.Name]) < workerGrace
}

// earliestStart is when the oldest running attempt began. It is zero when all have ended meanwhile.
func (d *drain) earliestStart(queues []string) (earliest time.Time, _ error) {
	jobs, err := jobsIn(d.client, queues, raftsidecar.Running)
	for _, one := range jobs {
		if earliest.IsZero() || one.At.Before(earliest) {
			earliest = one.At
		}
	}
	return earliest, err
}

func (d *drain) liftRates(open []raftsidecar.QueueInfo) (hasLifted bool, _ error) {
	none := raftsidecar.Rate{Jobs: raftsidecar.None}
	for _, queue := range open {
		hasRate := queue.Settings.Rate+queue.Settings.GroupRate != ""
		if d.untilIdle || queue.Waiting == 0 || !hasRate && queue.LimitedForMs == 0 {
			continue
		}
		// Without a rate, only a timed pause limits a queue. It is skipped like any other wait.
		unlimited := raftsidecar.QueueSettings{PauseFor: raftsidecar.None}
		if hasRate {
			d.lifted[queue.Name] = raftsidecar.QueueSettings{Rate: rateOf(queue.Settings.Rate), GroupRate: rateOf(queue.Settings.GroupRate)}
			unlimited = raftsidecar.QueueSettings{Rate: none, GroupRate: none}
		}
		if _, err := queueOf(d.client, queue.Name).Configure(context.Background(), unlimited); err != nil {
			return false, err
		}
		hasLifted = true
	}
	return hasLifted, nil
}

// rateOf reads a text of the sidecar, such as 100/1d12h. An empty one gives the zero value.
func rateOf(text string) (rate raftsidecar.Rate) {
	jobs, period, _ := strings.Cut(text, "/")
	rate.Jobs, _ = strconv.Atoi(jobs)
	days := 0
	if before, after, hasDays := strings.Cut(period, "d"); hasDays {
		days, _ = strconv.Atoi(before)
		period = after
	}
	rate.Per, _ = time.ParseDuration(period)
	rate.Per += time.Duration(days) * 24 * time.Hour
	return rate
}

// countsOf is a text such as "2 waiting, 1 running". It is empty when all jobs have ended.
func countsOf(queue raftsidecar.QueueInfo) string {
	var parts []string
	states := []string{"waiting", "delayed", "running", "blocked"}
	for at, count := range []int{queue.Waiting, queue.Delayed, queue.Running, queue.Blocked} {
		if count > 0 {
			parts = append(parts, fmt.Sprint(count, " ", states[at]))
		}
	}
	return strings.Join(parts, ", ")
}

func drainError(code raftsidecar.Code, format string, values ...any) error {
	return &raftsidecar.Error{Code: code, Message: "Cannot drain: " + fmt.Sprintf(format, values...)}
}

func unservedError(queue raftsidecar.QueueInfo) error {
	subject := fmt.Sprintf("the queue %s (%s)", queue.Name, countsOf(queue))
	const otherwise = "or give Drain the names of the other queues"
	if queue.Settings.Paused {
		return drainError(ErrPaused, "%s is paused. Resume it, %s", subject, otherwise)
	}
	return drainError(ErrNoWorkers, "%s has no worker. Start one with a client of this sidecar, %s", subject, otherwise)
}

func timeoutError(open []raftsidecar.QueueInfo, timeout time.Duration) error {
	var left []string
	for _, queue := range open {
		note := ""
		if queue.Settings.Paused {
			note = "; paused"
		} else if queue.Workers == 0 {
			note = "; no worker"
		}
		left = append(left, fmt.Sprintf("%s (%s%s)", queue.Name, countsOf(queue), note))
	}
	const advice = "A handler may hang, or jobs or schedules may keep adding jobs. Otherwise, give TryDrain a later deadline"
	return drainError(ErrTimeout, "jobs are left after %v in %s. %s", timeout.Round(time.Millisecond), strings.Join(left, ", "), advice)
}
