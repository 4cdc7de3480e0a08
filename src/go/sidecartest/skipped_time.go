// Makes delayed jobs due in the order in which real time would. The node's clock stays as it is, so a job that is
// delayed after a skip of an hour counts as due an hour later than the node says.

package sidecartest

import (
	"context"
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

type delayedJob struct {
	job
	// due includes the time that was skipped before the job was delayed.
	due time.Time
	// snoozes counts those since its last attempt or saved step.
	snoozes int
}

type skippedTime struct {
	client  *raftsidecar.Client
	known   map[[2]string]*delayedJob
	skipped time.Duration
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
func (s *skippedTime) skip(queues []string, addedFrom time.Time) (endless *job, _ error) {
	found, err := jobsIn(s.client, queues, raftsidecar.Delayed)
	var all, others []*delayedJob
	for _, one := range found {
		if noted := s.note(one); one.AddedAt == nil || !one.AddedAt.Before(addedFrom) {
			all = append(all, noted)
		}
	}
	if len(all) == 0 {
		return nil, err
	}
	sort.SliceStable(all, func(a, b int) bool { return all[a].due.Before(all[b].due) })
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
		last = others[len(others)/leastShare]
	}
	if ahead := time.Until(last.due); ahead > s.skipped {
		s.skipped = ahead
	}
	var due []job
	for _, one := range all {
		if len(others) > 0 && one.snoozes > pollingAfter {
			one.snoozes = pollingAfter
		}
		if one.due.Sub(last.due) <= together {
			due = append(due, one.job)
		}
	}
	return nil, s.wake(due)
}

func (s *skippedTime) note(one job) *delayedJob {
	key := [2]string{one.Queue, one.ID}
	known := s.known[key]
	if known != nil && known.Version == one.Version {
		return known
	}
	s.known[key] = &delayedJob{job: one, due: one.At.Add(s.skipped)}
	// Each spent attempt, and each saved step or sleep, is an achievement.
	if known != nil && known.Attempts == one.Attempts && len(known.Meta) == len(one.Meta) {
		s.known[key].snoozes = known.snoozes + 1
	}
	return s.known[key]
}

// wake keeps the order of the jobs. If one has changed meanwhile, it and the later ones wait for the next skip.
func (s *skippedTime) wake(jobs []job) error {
	const maxChanges = 128
	now := raftsidecar.JobUpdate{Delay: raftsidecar.None}
	for len(jobs) > 0 {
		var part raftsidecar.Transaction
		for ; len(jobs) > 0 && len(part.Then) < maxChanges; jobs = jobs[1:] {
			part.If = append(part.If, raftsidecar.JobIs{Queue: jobs[0].Queue, ID: jobs[0].ID, Version: jobs[0].Version})
			part.Then = append(part.Then, raftsidecar.UpdateJob{Queue: jobs[0].Queue, ID: jobs[0].ID, Update: now})
		}
		if result, err := s.client.Transact(context.Background(), part); !result.Succeeded {
			return err
		}
	}
	return nil
}
