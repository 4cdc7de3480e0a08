package tests

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	rs "raft-sidecar.invalid/raftsidecar"
	"raft-sidecar.invalid/raftsidecar/sidecartest"
)

type flow = func(context.Context) error

func stepOf(name string, attempts int, work flow) flow {
	return func(ctx context.Context) error {
		options := rs.StepOptions{Attempts: attempts}
		return errorOf(rs.StepWith(ctx, name, options, func(ctx context.Context) (int, error) { return 0, work(ctx) }))
	}
}

func inOrder(flows ...flow) flow {
	return func(ctx context.Context) (err error) {
		for at := 0; at < len(flows) && err == nil; at++ {
			err = flows[at](ctx)
		}
		return err
	}
}

func together(flows ...flow) flow {
	return func(ctx context.Context) error { return rs.Together(ctx, flows...) }
}

func orElse(first, fallback flow) flow {
	return func(ctx context.Context) error {
		if first(ctx) == nil {
			return nil
		}
		return fallback(ctx)
	}
}

// group does what errgroup.WithContext and SetLimit do.
func group(limit int, flows ...flow) flow {
	return func(ctx context.Context) (first error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var once sync.Once
		slots := make(chan bool, limit)
		for _, one := range flows {
			slots <- true
			go func(one flow) {
				if err := one(ctx); err != nil {
					once.Do(func() { first = err; cancel() })
				}
				<-slots
			}(one)
		}
		for taken := 0; taken < limit; taken++ {
			slots <- true
		}
		return first
	}
}

// locked is a Together whose branches get a shared lock in this order. The first failure cancels their context.
func locked(order []int, flows ...flow) flow {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		branches, last := make([]flow, len(flows)), make(chan bool)
		close(last)
		for _, at := range order {
			one, turn, next := flows[at], last, make(chan bool)
			last, branches[at] = next, func(ctx context.Context) error {
				<-turn
				defer close(next)
				err := one(ctx)
				if err != nil && !errors.Is(err, rs.ErrJobSuspended) {
					cancel()
				}
				return err
			}
		}
		return rs.Together(ctx, branches...)
	}
}

// outrun calls the winner's steps while the step of the loser still works, as after a select.
func outrun(loser string, winner flow) flow {
	return func(ctx context.Context) error {
		begun, decided := make(chan bool), make(chan bool)
		defer close(decided)
		go stepOf(loser, 0, func(context.Context) error { close(begun); <-decided; return nil })(ctx)
		<-begun
		return winner(ctx)
	}
}

func TestVersions(t *testing.T) {
	t.Parallel()
	sidecar := sidecartest.Start(t)
	// A run waits longer for a missing call on a busy machine.
	ctx, cancel := context.WithTimeout(ctx, 4*time.Minute)
	defer cancel()
	nothing, broken := inOrder(), func(context.Context) error { return io.EOF }
	step := func(name string) flow { return stepOf(name, 0, nothing) }
	a, b, ship, refund, added := step("a"), step("b"), step("ship"), step("refund"), step("added")
	failed, retried := stepOf("failed", 1, broken), stepOf("a", 2, broken)
	again := func(ctx context.Context) error { return rs.Snooze(ctx, 0) }
	nap := func(ctx context.Context) error { return rs.Sleep(ctx, "nap", 0) }
	slow := func(context.Context) error { time.Sleep(1500 * time.Millisecond); return nil }
	nested := func(outer context.Context) error {
		inner := inOrder(a, group(1, b), together(refund))
		return stepOf("outer", 0, func(context.Context) error { return inner(outer) })(outer)
	}

	// Release 0.12 has saved these without marks, either after an unsaved error or in a race.
	unmarked := map[string]any{
		"step:b": map[string]any{"n": 1, "joins": true}, "step:nap": map[string]any{"n": 2, "until": "2020-01-01T00:00:00.000Z"},
	}
	beside := func(forked, direct flow) flow {
		return func(ctx context.Context) error {
			ended := make(chan error, 1)
			go func() { ended <- forked(ctx) }()
			if err := direct(ctx); err != nil {
				return err
			}
			return <-ended
		}
	}
	pause := func(context.Context) error { time.Sleep(100 * time.Millisecond); return nil }

	// Each run of a job takes the next flow. For unchanged code, they are what the scheduler can make of one handler.
	cases := map[string]struct {
		runs   []flow
		meta   map[string]any
		heldAt string
	}{
		"a group with a limit reaches new work before a saved step": {runs: []flow{group(1, b, retried), group(1, a, b)}},
		"a failure cancels a group earlier": {runs: []flow{
			inOrder(orElse(group(1, a, failed, b), refund), nap), inOrder(orElse(group(1, b, failed, a), refund), nap),
		}},
		"a failure cancels branches earlier": {runs: []flow{
			inOrder(orElse(locked([]int{0, 1}, a, failed), refund), nap), inOrder(orElse(locked([]int{1, 0}, a, failed), refund), nap),
		}},
		"a branch with new work has the lock that the others need": {runs: []flow{
			locked([]int{0, 1, 2}, retried, b, nap), locked([]int{0, 1, 2}, inOrder(a, ship), b, nap),
		}},
		"a branch continues after another has failed": {runs: []flow{
			orElse(together(retried, failed), refund), orElse(together(a, failed), refund),
		}},
		"a select has another winner in each run": {runs: []flow{
			inOrder(outrun("b", inOrder(group(1, a), ship)), again), inOrder(group(1, b), refund, again), inOrder(group(1, a), ship),
		}},
		"the handler returns before a goroutine has started": {runs: []flow{inOrder(group(1, a), again), nothing}},
		"a saved step skips calls with the outer context":    {runs: []flow{inOrder(nested, nap), inOrder(nested, nap, ship)}},
		"a branch is slow to reach its saved step":           {runs: []flow{together(retried, b), together(a, inOrder(slow, b))}},
		"release 0.7 has marked the step of a goroutine as sure": {
			meta: map[string]any{"step:b": map[string]any{"n": 1, "sure": true}},
			runs: []flow{group(1, retried, b), group(1, a, b)},
		},
		"a worker without a version has saved the step of a branch that needs the lock": {
			meta: map[string]any{"path!": map[string]any{"version": 1}, "step:b": map[string]any{"n": 1, "sure": true, "joins": true}},
			runs: []flow{locked([]int{0, 1}, a, b)},
		},
		"a group has new work before an unmarked wait": {meta: unmarked, runs: []flow{inOrder(group(1, a, b), nap)}},
		"the handler has new work before its goroutine replays an unmarked step": {
			meta: unmarked, runs: []flow{inOrder(beside(inOrder(pause, b), a), nap)},
		},
		"the handler retries a step long before its goroutine replays an unmarked wait": {
			meta: map[string]any{"step#a": map[string]any{"attempts": 1, "joins": true}, "step:nap": unmarked["step:nap"]},
			runs: []flow{beside(inOrder(slow, nap), stepOf("a", 2, nothing))},
		},
		"a branch with new work has the lock before an unmarked wait": {
			meta: unmarked, runs: []flow{locked([]int{0, 1}, a, inOrder(b, nap))},
		},

		"the nested steps of a goroutine were followed by a wait that it now skips": {runs: []flow{
			group(1, stepOf("outer", 0, a), nap), group(1, stepOf("outer", 0, a), ship),
		}},

		"a branch has new work before an unmarked wait": {heldAt: "added", meta: unmarked, runs: []flow{inOrder(together(added, b), nap)}},
		"a step is added":             {heldAt: "added", runs: []flow{inOrder(ship, nap), orElse(inOrder(added, ship), refund)}},
		"a step is removed":           {heldAt: "ship", runs: []flow{inOrder(ship, nap), nap}},
		"a step is added to a branch": {heldAt: "added", runs: []flow{together(nap, ship), together(nap, inOrder(added, ship))}},
		"a step is added to a branch with a lock": {heldAt: "added", runs: []flow{
			locked([]int{0, 1}, ship, nap), locked([]int{0, 1}, inOrder(added, ship), nap),
		}},
		"a step is added before a group": {heldAt: "added", runs: []flow{group(1, b, retried), inOrder(added, group(1, b, a))}},
		"a step is added to a group":     {heldAt: "added", runs: []flow{inOrder(group(2, a, b), nap), inOrder(group(2, a, b, added), nap)}},
		"a step is added after a group":  {heldAt: "added", runs: []flow{inOrder(group(2, a, b), ship, nap), inOrder(group(2, a, b), added, ship)}},
		"a work ignores its wrong call":  {heldAt: "nap", runs: []flow{orElse(stepOf("added", 1, orElse(nap, nothing)), refund)}},
	}
	// The cases mostly wait, so all run at once, whatever the limit of t.Parallel is.
	var all sync.WaitGroup
	defer all.Wait()
	count := 0
	for title, one := range cases {
		count++
		one, queue := one, rs.NewQueue[int, int](sidecar.Client, fmt.Sprint("queue-", count))
		verdict := map[bool]string{true: "a job continues when ", false: "a job is held when "}[one.heldAt == ""]
		all.Add(1)
		go func(title string) {
			defer all.Done()
			t.Run(title, func(t *testing.T) {
				var runs, holds atomic.Int64
				options := rs.WorkOptions{OnError: func(err error, _ *rs.RawJob) {
					if errors.Is(err, rs.ErrJobHeld) {
						holds.Add(1)
						if text := err.Error(); strings.Contains(text, "without calling") && !strings.Contains(text, "`Saved`") {
							t.Errorf("The advice omits Saved: %s", text)
						}
					}
				}}
				// Around runs the handler in another goroutine.
				options.Around = func(ctx context.Context, _ *rs.RawJob, run flow) error { return run(ctx) }
				id := must(queue.Add(ctx, 0, rs.JobOptions{Meta: one.meta})).ID
				worker := queue.Start(ctx, options, func(ctx context.Context, _ *job) (int, error) {
					if at := int(runs.Add(1)) - 1; at < len(one.runs) {
						return 0, one.runs[at](ctx)
					}
					return 0, one.runs[len(one.runs)-1](ctx)
				})
				defer worker.Stop(ctx)
				// A drain waits only two seconds for a worker, and the drains of the other cases keep the node busy.
				is(t, worker.Ready(ctx), nil)
				err := sidecar.TryDrain(ctx, queue.Name())
				job := must(queue.Get(ctx, id))
				if one.heldAt == "" {
					equal(t, []any{err, job.State, holds.Load(), int(runs.Load()) >= len(one.runs)}, []any{nil, rs.Done, int64(0), true})
					return
				}
				if !errors.Is(err, sidecartest.ErrHeld) || job.Held == nil || holds.Load() == 0 {
					t.Errorf("After %d runs and %d holds, the drain has returned %v. The job is %s, with %s", runs.Load(), holds.Load(), err, job.State, job.Meta)
					return
				}
				equal(t, []any{job.Held.Step, len(job.Meta["step:added"]), len(job.Meta["step:refund"])}, []any{one.heldAt, 0, 0})
			})
		}(verdict + title)
	}

	t.Run("a drain names a held job, and finishes it with a corrected worker", func(t *testing.T) {
		queue := rs.NewQueue[int, int](sidecar.Client, "corrected")
		start := func(version int, handle flow) *rs.Worker {
			options := rs.WorkOptions{Version: version, OnError: func(error, *rs.RawJob) {}}
			worker := queue.Start(ctx, options, func(ctx context.Context, _ *job) (int, error) { return rs.Version(ctx), handle(ctx) })
			is(t, worker.Ready(ctx), nil)
			return worker
		}
		worker, id := start(2, inOrder(a, a)), must(queue.Add(ctx, 0, rs.JobOptions{})).ID
		is(t, sidecar.TryDrain(ctx, queue.Name()), sidecartest.ErrHeld)
		is(t, sidecar.TryDrainUntilIdle(ctx, queue.Name()), sidecartest.ErrHeld)
		info := must(queue.Info(ctx))
		equal(t, []int{info.Held, info.OldestVersion, must(queue.Get(ctx, id)).WorkflowVersion}, []int{1, 2, 2})
		worker.Stop(ctx)
		start(3, inOrder(a, b))
		is(t, sidecar.TryDrain(ctx, queue.Name()), nil)
		equal(t, must(queue.Result(ctx, id)), 2)
	})
}
