// Makes delayed jobs due in the order in which real time would. The node's clock stays as it is, so a job that is
// delayed after a skip of an hour counts as due an hour later than the node says. Each wait of a workflow counts
// from its own start.

package sidecartest

import (
	"context"
	"errors"
	"sort"
	"time"

	"raft-sidecar.invalid/raftsidecar"
)

const (
	// Jobs that were added in one loop with the same delay run together.
	together = 50 * time.Millisecond
	// Each skip reads all delayed jobs, so with thousands of them it takes at least one in this many.
	leastShare = 20
	// After this many snoozes, a job no longer decides how far time moves, because it may be polling for a later job.
	pollingAfter = 10
	// After this many further snoozes, while no other job is delayed, it is taken to snooze indefinitely.
	endlessAfter = 100
)

type job = raftsidecar.JobInfo[any, any]

type timer struct {
	// wait is zero for a timer that is not a wait of a workflow.
	wait raftsidecar.WaitInfo
	// until is as the node has it. due includes the time that was skipped before the timer was set.
	until, due time.Time
}

func (t *timer) isTimeout() bool { return t.wait.Kind == raftsidecar.WaitMessage }

type delayedJob struct {
	job
	timers []*timer
	// next is due first. It is one of the timers of its waits if the job is suspended.
	next *timer
	// snoozes counts those since its last attempt or saved step.
	snoozes int
}

type skippedTime struct {
	client *raftsidecar.Client
	known  map[[2]string]*delayedJob
	skips  skips
}

func jobsIn(client *raftsidecar.Client, queues []string, state raftsidecar.JobState) (all []job, _ error) {
	listing := raftsidecar.JobListing{JobFilter: raftsidecar.JobFilter{State: state}}
	for _, name := range queues {
		jobs, err := queueOf(client, name).List(context.Background(), listing).All()
		if err != nil {
			return nil, err
		}
		all = append(all, jobs...)
	}
	return all, nil
}

// skip makes the next delayed jobs of these queues due, among those that were added at this time or later.
// If all of them snooze endlessly, it returns one instead.
func (s *skippedTime) skip(queues []string, addedFrom time.Time, mayTimeOut bool) (endless *job, _ error) {
	found, err := jobsIn(s.client, queues, raftsidecar.Delayed)
	var all, others []*delayedJob
	for _, one := range found {
		if one.Held != nil { // It was held a moment ago.
			return nil, nil
		}
		if noted := s.note(one); one.AddedAt == nil || !one.AddedAt.Before(addedFrom) {
			all = append(all, noted)
		}
	}
	if len(all) == 0 {
		return nil, err
	}
	sort.SliceStable(all, func(a, b int) bool { return all[a].next.due.Before(all[b].next.due) })
	last, areEndless := all[len(all)-1], true
	for _, one := range all {
		if one.snoozes < pollingAfter {
			others = append(others, one)
		}
		areEndless = areEndless && one.snoozes >= pollingAfter+endlessAfter
	}
	if areEndless {
		return &last.job, nil
	}
	if len(others) > 0 {
		last = lastOfShare(others)
	}
	if last.next.isTimeout() && !mayTimeOut {
		return nil, nil
	}
	s.skips.skipTo(last.next.due)
	var due []job
	for _, one := range all {
		if len(others) > 0 && one.snoozes > pollingAfter {
			one.snoozes = pollingAfter
		}
		if one.next.due.Sub(last.next.due) > together {
			continue
		}
		isNext, err := s.moveOtherWaits(one)
		if err != nil {
			return nil, err
		}
		if isNext {
			due = append(due, one.job)
		}
	}
	return nil, s.wake(due)
}

// lastOfShare lets no timeout share a skip with earlier jobs, because any of them may send the message.
func lastOfShare(sorted []*delayedJob) *delayedJob {
	at := 0
	for at < len(sorted)/leastShare && !sorted[at].next.isTimeout() && !sorted[at+1].next.isTimeout() {
		at++
	}
	return sorted[at]
}

func (s *skippedTime) note(one job) *delayedJob {
	key, noted := [2]string{one.Queue, one.ID}, &delayedJob{job: one}
	known := s.known[key]
	s.known[key] = noted
	for _, wait := range one.Waits {
		if wait.Until != nil {
			noted.timers = append(noted.timers, s.timerOf(wait, known))
		}
	}
	switch {
	case len(noted.timers) > 0 && noted.timers[0].until.Equal(one.At):
		for _, open := range noted.timers {
			if noted.next == nil || open.due.Before(noted.next.due) {
				noted.next = open
			}
		}
	// A message or an edit changes the job, and not its time.
	case known != nil && known.At.Equal(one.At):
		noted.next, noted.snoozes = known.next, known.snoozes
	default:
		skipped := s.skips.total
		if len(one.History) == 0 && one.AddedAt != nil {
			skipped = s.skips.before(one.At, *one.AddedAt)
		}
		noted.next = &timer{until: one.At, due: one.At.Add(skipped)}
		// Each spent attempt, and each saved step or sleep, is an achievement.
		if known != nil && known.Attempts == one.Attempts && len(known.Meta) == len(one.Meta) {
			noted.snoozes = known.snoozes + 1
		}
	}
	return noted
}

func (s *skippedTime) timerOf(wait raftsidecar.WaitInfo, known *delayedJob) *timer {
	if known != nil {
		for _, open := range known.timers {
			isSame := open.wait.Kind == wait.Kind && open.wait.Name == wait.Name && open.wait.StartedAt.Equal(wait.StartedAt)
			if isSame && open.until.Equal(*wait.Until) {
				return open
			}
		}
	}
	return &timer{wait, *wait.Until, wait.Until.Add(s.skips.total)}
}

// moveOtherWaits makes the node take the next timer for the earliest, because an update moves only that one. A wait that
// began after a skip may seem earlier, and is moved to its due time. It returns false if the job has changed meanwhile.
func (s *skippedTime) moveOtherWaits(one *delayedJob) (isNext bool, _ error) {
	for at, open := range one.timers {
		if open == one.next || one.next.wait.Kind == "" {
			break
		}
		until := open.due
		if !until.After(one.next.until) {
			until = one.next.until.Add(time.Millisecond)
		}
		if hasMoved, err := s.update([]job{one.job}, raftsidecar.JobUpdate{At: until}); !hasMoved {
			return false, err
		}
		open.until = until
		moved, err := queueOf(s.client, one.Queue).Get(context.Background(), one.ID)
		if errors.Is(err, raftsidecar.ErrJobNotFound) {
			return false, nil
		}
		if err != nil || moved.State != raftsidecar.Delayed || !moved.At.Equal(one.timers[at+1].until) {
			return false, err
		}
		one.job = moved
	}
	return true, nil
}

// wake keeps the order of the jobs. If one has changed meanwhile, it and the later ones wait for the next skip.
func (s *skippedTime) wake(jobs []job) error {
	const maxChanges = 128
	for len(jobs) > 0 {
		part := jobs
		if len(part) > maxChanges {
			part = part[:maxChanges]
		}
		if hasWoken, err := s.update(part, raftsidecar.JobUpdate{Delay: raftsidecar.None}); !hasWoken {
			return err
		}
		jobs = jobs[len(part):]
	}
	return nil
}

// update changes nothing, and returns false, if one of the jobs has changed meanwhile.
func (s *skippedTime) update(jobs []job, update raftsidecar.JobUpdate) (bool, error) {
	var all raftsidecar.Transaction
	for _, one := range jobs {
		all.If = append(all.If, raftsidecar.JobIs{Queue: one.Queue, ID: one.ID, Version: one.Version})
		all.Then = append(all.Then, raftsidecar.UpdateJob{Queue: one.Queue, ID: one.ID, Update: update})
	}
	result, err := s.client.Transact(context.Background(), all)
	return result.Succeeded, err
}
