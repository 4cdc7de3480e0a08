// Offers each held job to every worker of its queue, without its pause, and finds the job that none of them can run.
// The store gives a held job to another worker only if that has a free slot. So the jobs are offered one at a time.

package sidecartest

import (
	"fmt"
	"strings"

	"raft-sidecar.invalid/raftsidecar"
)

// offerHeld ends the pause of one held job in each idle queue. With isStalled, it does so in busy ones too, whose
// handlers may wait for it. refused is a job that every worker has had.
func (d *drain) offerHeld(open []raftsidecar.QueueInfo, isStalled bool) (isPausing bool, refused *job, _ error) {
	firstRuns := 1
	// A hold from before the drain says nothing about the present workers.
	if d.heldRuns == nil {
		firstRuns, d.heldRuns = 0, map[string]int{}
	}
	for _, queue := range open {
		jobs, err := d.findHeld(raftsidecar.Delayed, queue)
		if err != nil {
			return false, nil, err
		}
		if len(jobs) == 0 {
			continue
		}
		isPausing = true
		next := jobs[0]
		for _, one := range jobs {
			if _, isKnown := d.heldRuns[heldKey(one)]; !isKnown {
				d.heldRuns[heldKey(one)] = firstRuns
			}
			if d.heldRuns[heldKey(one)] > d.heldRuns[heldKey(next)] {
				next = one
			}
		}
		if runs := d.heldRuns[heldKey(next)]; runs > 0 && runs >= queue.Workers {
			return true, &next, nil
		}
		if queue.Running > 0 && !isStalled {
			continue
		}
		if isDue, err := d.time.update([]job{next}, raftsidecar.JobUpdate{Delay: raftsidecar.None}); err != nil {
			return false, nil, err
		} else if isDue {
			d.heldRuns[heldKey(next)]++
		}
	}
	return isPausing, nil, nil
}

func (d *drain) findHeld(state raftsidecar.JobState, queues ...raftsidecar.QueueInfo) (held []job, _ error) {
	var names []string
	for _, queue := range queues {
		if queue.Held > 0 {
			names = append(names, queue.Name)
		}
	}
	jobs, err := jobsIn(d.client, names, state)
	for _, one := range jobs {
		if one.Held != nil {
			held = append(held, one)
		}
	}
	return held, err
}

// heldKey counts a job that has got further since its last hold as a new one.
func heldKey(one job) string {
	return fmt.Sprintln(one.Queue, one.Attempts, len(one.Meta), one.ID)
}

func heldError(one job) error {
	step, advice := "", "Correct the handler"
	if one.Held.Step != "" {
		step = fmt.Sprintf(" at the step %q", one.Held.Step)
	}
	if one.Held.ForNewerWorker {
		advice = "Start a worker with its version"
	}
	reason := strings.TrimSuffix(one.Held.Reason, ".")
	return drainError(ErrHeld, "the job %q of the queue %s is held%s: %s. %s, or remove the job", one.ID, one.Queue, step, reason, advice)
}
