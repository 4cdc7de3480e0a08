package tests

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	rs "raft-sidecar.invalid/raftsidecar"
	"raft-sidecar.invalid/raftsidecar/sidecartest"
)

func TestWorkflows(t *testing.T) {
	t.Parallel()
	sidecar, count := sidecartest.Start(t), 0
	type workflow = func(context.Context) error
	// `ended` runs one job with this handler, and returns its record.
	run := func(title string, test func(t *testing.T, ended func(workflow) rs.JobInfo[int, int])) {
		count++
		name := fmt.Sprint("queue-", count)
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			queue := rs.NewQueue[int, int](sidecar.Client, name)
			test(t, func(handle workflow) rs.JobInfo[int, int] {
				options := rs.WorkOptions{OnError: func(error, *rs.RawJob) {}}
				worker := queue.Start(ctx, options, func(ctx context.Context, _ *job) (int, error) { return 0, handle(ctx) })
				defer worker.Stop(ctx)
				id := must(queue.Add(ctx, 0, rs.JobOptions{Attempts: 2})).ID
				err := sidecar.TryDrain(ctx, name)
				job := must(queue.Get(ctx, id))
				if job.Held == nil {
					is(t, err, nil)
				} else {
					must(queue.Remove(ctx, id))
				}
				return job
			})
		})
	}
	step := func(ctx context.Context, name string, attempts int, work workflow) error {
		options := rs.StepOptions{Attempts: attempts}
		return errorOf(rs.StepWith(ctx, name, options, func(ctx context.Context) (int, error) { return 0, work(ctx) }))
	}
	isHeldFor := func(job rs.JobInfo[int, int], reason string) bool {
		return job.Held != nil && strings.Contains(job.Held.Reason, reason)
	}
	failing := func(err error) workflow { return func(context.Context) error { return err } }

	run("no step follows a wait, even while another step keeps the attempt from ending", func(t *testing.T, ended func(workflow) rs.JobInfo[int, int]) {
		var refunds atomic.Int64
		sleep := func(ctx context.Context) error { return rs.Sleep(ctx, "nap", time.Hour) }
		for _, wait := range []workflow{sleep, func(ctx context.Context) error { return rs.Together(ctx, sleep) }} {
			job := ended(func(ctx context.Context) error {
				begun, decided := make(chan bool, 2), make(chan bool)
				defer close(decided)
				go func() {
					step(ctx, "slow", 0, func(context.Context) error { begun <- true; <-decided; return nil })
					begun <- true
				}()
				<-begun
				if wait(ctx) != nil {
					return step(ctx, "refund", 0, func(context.Context) error { refunds.Add(1); return nil })
				}
				return nil
			})
			equal(t, []any{job.State, job.Attempts, refunds.Load()}, []any{rs.Done, 1, int64(0)})
		}
	})

	run("every run gets a final failure with its code, and without the error of the work", func(t *testing.T, ended func(workflow) rs.JobInfo[int, int]) {
		const declined rs.Code = "declined"
		seen := make(chan string, 9)
		ended(func(ctx context.Context) error {
			err := step(ctx, "charge", 2, failing(fmt.Errorf("the card is %w", declined)))
			if failure := (*rs.StepError)(nil); errors.As(err, &failure) {
				seen <- fmt.Sprint(failure.Step, ": ", err, ", ", errors.Is(err, declined), errors.Unwrap(failure))
			}
			return rs.Sleep(ctx, "replay", 0)
		})
		equal(t, len(seen), 2)
		equal(t, []string{<-seen, <-seen}, []string{"charge: the card is declined, true <nil>", "charge: the card is declined, true <nil>"})
	})

	run("a step without attempts returns the very error of its work, and is named", func(t *testing.T, ended func(workflow) rs.JobInfo[int, int]) {
		job := ended(func(ctx context.Context) error {
			err := step(ctx, "read", 0, failing(io.EOF))
			return fmt.Errorf("%v: %w", err == io.EOF, err)
		})
		equal(t, []any{job.Attempts, job.Error, job.FailedStep}, []any{2, "true: EOF", "read"})
	})

	run("a panic spends a try of its step", func(t *testing.T, ended func(workflow) rs.JobInfo[int, int]) {
		job := ended(func(ctx context.Context) error {
			return step(ctx, "ship", 3, func(context.Context) error { panic("broken") })
		})
		shown := job.Timeline[0]
		equal(t, []any{job.Attempts, job.FailedStep, shown.State, shown.Attempts}, []any{1, "ship", "failed", 3})
		equal(t, strings.Contains(shown.Stack, "workflows_test.go"), true)
	})

	run("a snooze or a cancelled context in the work is not a failure of its step", func(t *testing.T, ended func(workflow) rs.JobInfo[int, int]) {
		var tries atomic.Int64
		job := ended(func(ctx context.Context) error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			return step(ctx, "ship", 1, func(ctx context.Context) error {
				switch tries.Add(1) {
				case 1:
					return rs.Permanent(fmt.Errorf("%v", rs.Snooze(ctx, 0)))
				case 2:
					cancel()
				}
				return ctx.Err()
			})
		})
		equal(t, []any{job.State, tries.Load()}, []any{rs.Done, int64(3)})
	})

	run("a step that its caller has cut off does not run again after its fallback", func(t *testing.T, ended func(workflow) rs.JobInfo[int, int]) {
		hang := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		cuts := map[string]workflow{
			"a deadline": func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
				defer cancel()
				return step(ctx, "card", 0, hang)
			},
			"a cancellation during the work": func(ctx context.Context) error {
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				return step(ctx, "card", 0, func(ctx context.Context) error { cancel(); return hang(ctx) })
			},
			"a cancellation before the work": func(ctx context.Context) error {
				ctx, cancel := context.WithCancel(ctx)
				cancel()
				return step(ctx, "card", 0, hang)
			},
		}
		for title, cut := range cuts {
			var runs, runOfInvoice atomic.Int64
			job := ended(func(ctx context.Context) error {
				runs.Add(1)
				return orElse(cut, stepOf("invoice", 0, func(context.Context) error { runOfInvoice.Store(runs.Load()); return nil }))(ctx)
			})
			equal(t, []any{title, job.State, runOfInvoice.Load(), job.Meta["step!card"] != nil}, []any{title, rs.Done, int64(3), true})
		}
	})

	run("a deadline that passes while a step waits for the replay counts as its error", func(t *testing.T, ended func(workflow) rs.JobInfo[int, int]) {
		job := ended(func(ctx context.Context) error {
			pack := stepOf("pack", 0, failing(nil))
			if !rs.Saved(ctx, "pack") {
				return inOrder(pack, func(ctx context.Context) error { return rs.Snooze(ctx, 0) })(ctx)
			}
			hasExpired := make(chan bool)
			card := func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
				defer cancel()
				go func() { <-ctx.Done(); close(hasExpired) }()
				return step(ctx, "card", 0, func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() })
			}
			return rs.Together(ctx, orElse(card, stepOf("invoice", 0, failing(nil))), func(ctx context.Context) error {
				<-hasExpired
				return pack(ctx)
			})
		})
		equal(t, []any{job.State, job.Meta["step!card"] != nil, job.Meta["step:invoice"] != nil}, []any{rs.Done, true, true})
	})

	run("a step that fails because of a step within it takes that failure over", func(t *testing.T, ended func(workflow) rs.JobInfo[int, int]) {
		job := ended(func(ctx context.Context) error {
			return step(ctx, "outer", 3, func(ctx context.Context) error { return step(ctx, "inner", 1, failing(io.EOF)) })
		})
		equal(t, []any{job.FailedStep, len(job.Timeline), job.Timeline[0].Attempts}, []any{"outer", 1, 1})
	})

	run("the changes of a step's work are saved with the step, also with an outer context", func(t *testing.T, ended func(workflow) rs.JobInfo[int, int]) {
		keys := rs.NewKeys[int](sidecar.Client)
		set := func(ctx context.Context, name string) error {
			rs.OnFinish(ctx, rs.SetKey{Key: "outer/" + name, Value: 1})
			return nil
		}
		inStep := func(outer context.Context, name string) workflow {
			return func(ctx context.Context) error {
				return step(ctx, name, 0, func(context.Context) error { return set(outer, name) })
			}
		}
		ended(func(outer context.Context) error {
			set(outer, "handler")
			inStep(outer, "plain")(outer)
			rs.Together(outer, inStep(outer, "left"), inStep(outer, "right"))
			return step(outer, "failing", 0, func(ctx context.Context) error {
				inStep(ctx, "nested")(ctx)
				set(outer, "failing")
				return io.EOF
			})
		})
		var names []string
		for _, item := range must(keys.List(ctx, rs.ListOptions{Prefix: "outer/"}).All()) {
			names = append(names, item.Key)
		}
		equal(t, names, []string{"outer/left", "outer/nested", "outer/plain", "outer/right"})
	})

	t.Run("a worker warns once of an outer context in a goroutine of a step, but not of a branch beside it", func(t *testing.T) {
		queue, warnings := rs.NewQueue[int, int](sidecar.Client, "warnings"), make(chan error, 9)
		options := rs.WorkOptions{OnError: func(err error, _ *rs.RawJob) { warnings <- err }}
		queue.Start(ctx, options, func(outer context.Context, job *job) (int, error) {
			begun, added := make(chan bool), make(chan bool)
			work := func(ctx context.Context) error {
				return step(ctx, []string{"beside", "doubted"}[job.Data], 0, func(context.Context) error { close(begun); <-added; return nil })
			}
			return 0, rs.Together(outer, work, func(own context.Context) error {
				<-begun
				defer close(added)
				rs.OnFinish([]context.Context{own, outer}[job.Data], rs.DeleteKey{Key: "none"})
				return nil
			})
		})
		must(queue.AddMany(ctx, []int{0, 1, 1}, rs.JobOptions{}))
		is(t, sidecar.TryDrain(ctx, queue.Name()), nil)
		equal(t, len(warnings), 1)
		warning := <-warnings
		is(t, warning, rs.ErrOuterContext)
		equal(t, strings.Contains(warning.Error(), `"doubted"`), true)
	})

	t.Run("a process warns once for each queue of calls that overlap outside Together", func(t *testing.T) {
		queue, warnings := rs.NewQueue[int, int](sidecar.Client, "overlaps"), make(chan error, 9)
		nothing := stepOf("a", 0, inOrder())
		for count, handle := range []workflow{together(nothing, together(stepOf("b", 0, inOrder()))), outrun("b", nothing), outrun("b", nothing)} {
			handle, options := handle, rs.WorkOptions{OnError: func(err error, _ *rs.RawJob) { warnings <- err }}
			worker := queue.Start(ctx, options, func(ctx context.Context, _ *job) (int, error) { return 0, handle(ctx) })
			id := must(queue.Add(ctx, 0, rs.JobOptions{})).ID
			is(t, sidecar.TryDrain(ctx, queue.Name()), nil)
			worker.Stop(ctx)
			equal(t, []any{must(queue.Get(ctx, id)).State, len(warnings)}, []any{rs.Done, []int{0, 1, 1}[count]})
		}
		is(t, <-warnings, rs.ErrCallsOverlap)
	})

	run("a drain finishes the waiting branch of Together before the failure of another is handled", func(t *testing.T, ended func(workflow) rs.JobInfo[int, int]) {
		effects := make(chan string, 9)
		effect := func(name string) workflow {
			return stepOf(name, 0, func(context.Context) error { effects <- name; return nil })
		}
		nap := func(ctx context.Context) error { return rs.Sleep(ctx, "nap", time.Hour) }
		ended(orElse(together(inOrder(nap, effect("pack")), stepOf("invoice", 1, failing(io.EOF))), effect("refund")))
		equal(t, len(effects), 2)
		equal(t, []string{<-effects, <-effects}, []string{"pack", "refund"})
	})

	run("a call with an outer context in a branch keeps a retry from undoing its failure", func(t *testing.T, ended func(workflow) rs.JobInfo[int, int]) {
		job := ended(func(outer context.Context) error {
			return rs.Together(outer, func(ctx context.Context) error {
				defer step(outer, "refund", 0, failing(nil))
				return step(ctx, "ship", 1, failing(io.EOF))
			})
		})
		equal(t, strings.Contains(job.Error, "later steps rely"), true)
	})

	run("the order of the fields in the data of a child does not count", func(t *testing.T, ended func(workflow) rs.JobInfo[int, int]) {
		var runs atomic.Int64
		parts := rs.NewQueue[any, int](sidecar.Client, "fields")
		defer parts.Start(ctx, rs.WorkOptions{}, func(context.Context, *rs.Job[any]) (int, error) { return 0, nil }).Stop(ctx)
		job := ended(func(ctx context.Context) error {
			if runs.Add(1) == 1 {
				return errorOf(rs.Children[int](ctx, "parts", []rs.AddJob{{Queue: "fields", Data: struct{ A, B int }{1, 2}}}))
			}
			_, err := rs.Children[int](ctx, "parts", []rs.AddJob{{Queue: "fields", Data: struct{ B, A int }{2, 1}}})
			return err
		})
		equal(t, job.State, rs.Done)
	})

	run("a job is held only for the steps that unchanged code would have called", func(t *testing.T, ended func(workflow) rs.JobInfo[int, int]) {
		named := func(name string) workflow {
			return func(ctx context.Context) error { return step(ctx, name, 0, failing(nil)) }
		}
		for manner, begin := range map[string]workflow{
			"sequence": named("a"),
			"together": func(ctx context.Context) error { return rs.Together(ctx, named("a"), named("b")) },
			"goroutine": func(ctx context.Context) error {
				result := make(chan error)
				go func() { result <- named("a")(ctx) }()
				return <-result
			},
		} {
			var runs atomic.Int64
			var removes atomic.Bool
			handle := func(outer context.Context) error {
				begin(outer)
				step(outer, "outer", 0, func(ctx context.Context) error {
					named("inner")(ctx)
					named("with the outer context")(outer)
					return rs.Together(outer, named("in a branch"))
				})
				var flaw error
				if runs.Add(1) == 1 {
					flaw = io.EOF
				}
				if flaw != nil || !removes.Load() {
					named("audit")(outer)
				}
				if step(outer, "flaky", 0, failing(flaw)) != nil {
					named("fallback")(outer)
				}
				return rs.Sleep(outer, "nap", 0)
			}
			equal(t, []any{manner, ended(handle).State}, []any{manner, rs.Done})
			runs.Store(0)
			removes.Store(true)
			equal(t, []any{manner, isHeldFor(ended(handle), `without calling "audit"`)}, []any{manner, true})
		}
	})

	run("a wrong call holds the job", func(t *testing.T, ended func(workflow) rs.JobInfo[int, int]) {
		for text, mistake := range map[string]workflow{
			"at most 100000": func(ctx context.Context) error {
				return errorOf(rs.Children[int](ctx, "a", make([]rs.AddJob, 100_001)))
			},
			"1 to 100 names": func(ctx context.Context) error {
				_, _, err := rs.WaitForAny[int](ctx, "a", nil, time.Hour)
				return err
			},
			`the message ""`: func(ctx context.Context) error {
				_, _, err := rs.WaitForAny[int](ctx, "a", []string{""}, time.Hour)
				return err
			},
			"ten years": func(ctx context.Context) error { return rs.Sleep(ctx, "a", rs.Never) },
			"the outer step": func(ctx context.Context) error {
				return step(ctx, "a", 2, func(ctx context.Context) error { return step(ctx, "b", 2, failing(nil)) })
			},
		} {
			job := ended(mistake)
			equal(t, []any{text, job.Attempts, isHeldFor(job, text)}, []any{text, 0, true})
		}
	})
}
