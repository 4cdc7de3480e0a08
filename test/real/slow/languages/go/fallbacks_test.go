package tests

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	rs "raft-sidecar.invalid/raftsidecar"
	"raft-sidecar.invalid/raftsidecar/sidecartest"
)

// shop notes the works that have run for one job.
type shop struct {
	mutex sync.Mutex
	works []string
}

// note returns how often this work has run.
func (s *shop) note(name string) (count int) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.works = append(s.works, name)
	for _, one := range s.works {
		if one == name {
			count++
		}
	}
	return count
}

const always = 99

// step has no attempts. Its work fails this many times.
func (s *shop) step(name string, failures int) flow {
	return stepOf(name, 0, func(context.Context) error {
		if s.note(name) <= failures {
			return io.EOF
		}
		return nil
	})
}

func (s *shop) pay(failures int) flow { return orElse(s.step("card", failures), s.step("invoice", 0)) }

// cancelled is a step whose context ends during its work.
func (s *shop) cancelled(name string, attempts int) flow {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		return stepOf(name, attempts, func(context.Context) error { s.note(name); cancel(); return ctx.Err() })(ctx)
	}
}

func finally(first, last flow) flow {
	return func(ctx context.Context) error {
		defer last(ctx)
		return first(ctx)
	}
}

func panicking(failing flow) flow {
	return func(ctx context.Context) error { return must[error](nil, failing(ctx)) }
}

// after makes the second flow begin when the first has ended.
func after(first, second flow) []flow {
	ended := make(chan bool)
	return []flow{
		func(ctx context.Context) error { defer close(ended); return first(ctx) },
		func(ctx context.Context) error { <-ended; return second(ctx) },
	}
}

func TestFallbacks(t *testing.T) {
	t.Parallel()
	sidecar := sidecartest.Start(t)
	nothing := inOrder()
	nap := func(ctx context.Context) error { return rs.Sleep(ctx, "nap", time.Hour) }
	saved := func(name string) map[string]any { return map[string]any{"step:" + name: map[string]any{"n": 1}} }

	// Each job has two attempts, and must end as done. Every run makes its flow again.
	cases := map[string]struct {
		flow  func(*shop) flow
		meta  map[string]any
		works string
	}{
		"a step that succeeds in the next attempt has no fallback": {
			works: "card card", flow: func(s *shop) flow { return inOrder(s.pay(1), nap) },
		},
		"a job keeps to its fallback, although the step would succeed later": {
			works: "card card invoice", flow: func(s *shop) flow { return inOrder(s.pay(2), nap) },
		},
		"each fallback of a chain has all attempts": {
			works: "wallet wallet card card invoice",
			flow:  func(s *shop) flow { return orElse(s.step("wallet", always), s.pay(always)) },
		},
		"a deferred step waits for the next attempt, also after a panic": {
			works: "card card unlock",
			flow: func(s *shop) flow {
				work := func(context.Context) error {
					if s.note("card") == 1 {
						panic("broken")
					}
					return nil
				}
				return finally(stepOf("card", 0, work), s.step("unlock", 0))
			},
		},
		"a snooze may follow an error": {
			works: "card card card card",
			flow: func(s *shop) flow {
				return orElse(s.step("card", 3), func(ctx context.Context) error { return rs.Snooze(ctx, 0) })
			},
		},

		"a fallback within a step follows the attempts of the job": {
			works: "card card invoice", flow: func(s *shop) flow { return stepOf("pay", 0, s.pay(always)) },
		},
		"a fallback within two steps follows the tries of the outer one": {
			works: "card card card invoice",
			flow:  func(s *shop) flow { return stepOf("order", 3, stepOf("pay", 0, s.pay(always))) },
		},
		"a stopped work is repeated, although it fails for good": {
			works: "card card",
			flow: func(s *shop) flow {
				return stepOf("pay", 0, func(ctx context.Context) error { return rs.Permanent(s.pay(1)(ctx)) })
			},
		},
		"the panic of a stopped work does not count": {
			works: "card card invoice",
			flow: func(s *shop) flow {
				return orElse(stepOf("pay", 0, panicking(s.pay(always))), s.step("refund", 0))
			},
		},
		"a work may return after an error": {
			works: "cache ship",
			flow: func(s *shop) flow {
				return inOrder(stepOf("quote", 0, orElse(s.step("cache", always), nothing)), s.step("ship", 0))
			},
		},
		"a work cannot hide its fallback behind an outer context": {
			works: "card card invoice",
			flow: func(s *shop) flow {
				return func(outer context.Context) error {
					invoice := func(context.Context) error { return rs.Together(outer, s.step("invoice", 0)) }
					return stepOf("pay", 0, orElse(s.step("card", always), invoice))(outer)
				}
			},
		},

		"a fallback within a branch waits": {
			works: "card card invoice", flow: func(s *shop) flow { return together(s.pay(always), nap) },
		},
		"a fallback after Together waits": {
			works: "card card invoice",
			flow:  func(s *shop) flow { return orElse(together(together(s.step("card", always))), s.step("invoice", 0)) },
		},
		"a Together as the fallback waits": {
			works: "card card invoice",
			flow:  func(s *shop) flow { return orElse(together(s.step("card", always)), together(s.step("invoice", 0))) },
		},
		"a fallback after Together within a step waits": {
			works: "card card card invoice",
			flow: func(s *shop) flow {
				return stepOf("pay", 3, orElse(together(s.step("card", always)), s.step("invoice", 0)))
			},
		},
		"a step after Together waits for an error that a branch has swallowed": {
			works: "card card ship",
			flow:  func(s *shop) flow { return inOrder(together(orElse(s.step("card", 1), nothing)), s.step("ship", 0)) },
		},
		"a branch continues beside an error that another has swallowed": {
			works: "card ship",
			flow:  func(s *shop) flow { return together(after(orElse(s.step("card", 1), nothing), s.step("ship", 0))...) },
		},
		"a branch that replays late does not make the error of another final": {
			works: "card card ship", meta: saved("pack"),
			flow: func(s *shop) flow {
				return inOrder(together(after(orElse(s.step("card", 1), nothing), s.step("pack", 0))...), s.step("ship", 0))
			},
		},
		"a step in progress is saved before the attempt fails": {
			works: "pack card card",
			flow: func(s *shop) flow {
				return func(ctx context.Context) error {
					begun, stopped := make(chan bool, 2), make(chan bool)
					pack := stepOf("pack", 0, func(ctx context.Context) error { s.note("pack"); begun <- true; <-stopped; return ctx.Err() })
					return rs.Together(ctx,
						func(ctx context.Context) error { defer close(begun); return pack(ctx) },
						func(ctx context.Context) error { <-begun; defer close(stopped); return s.pay(1)(ctx) },
					)
				}
			},
		},

		"a fallback in another goroutine waits": {
			works: "card card invoice",
			flow:  func(s *shop) flow { return orElse(group(1, s.step("card", always)), group(1, s.step("invoice", 0))) },
		},
		"a goroutine that replays late does not make the error of another final": {
			works: "card card ship", meta: saved("pack"),
			flow: func(s *shop) flow {
				return group(1, orElse(s.step("card", 1), nothing), s.step("pack", 0), s.step("ship", 0))
			},
		},

		"a cancelled step is repeated before its fallback": {
			works: "card card invoice",
			flow:  func(s *shop) flow { return inOrder(orElse(s.cancelled("card", 0), s.step("invoice", 0)), nap) },
		},
		"a cancelled step with attempts is not repeated after its fallback": {
			works: "card invoice",
			flow:  func(s *shop) flow { return inOrder(orElse(s.cancelled("card", 3), s.step("invoice", 0)), nap) },
		},
		"a step that has missed its deadline once has no fallback": {
			works: "run run card run",
			flow: func(s *shop) flow {
				card := func(ctx context.Context) error {
					timeout := time.Hour
					if s.note("run") != 2 {
						timeout = 0
					}
					ctx, cancel := context.WithTimeout(ctx, timeout)
					defer cancel()
					return s.step("card", 0)(ctx)
				}
				return inOrder(orElse(card, s.step("invoice", 0)), nap)
			},
		},

		"a job keeps to the fallback that release 0.12 has saved": {
			works: "card ship", meta: saved("invoice"),
			flow: func(s *shop) flow { return inOrder(s.pay(1), s.step("ship", 0), nap) },
		},
		"a work keeps to the fallback that release 0.12 has saved": {
			works: "card ship", meta: saved("invoice"),
			flow: func(s *shop) flow { return stepOf("order", 0, inOrder(s.pay(1), s.step("ship", 0))) },
		},
	}
	count := 0
	for title, one := range cases {
		count++
		one, queue := one, rs.NewQueue[int, int](sidecar.Client, fmt.Sprint("queue-", count))
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			s, options := &shop{}, rs.WorkOptions{OnError: func(error, *rs.RawJob) {}}
			worker := queue.Start(ctx, options, func(ctx context.Context, _ *job) (int, error) { return 0, one.flow(s)(ctx) })
			is(t, worker.Ready(ctx), nil)
			id := must(queue.Add(ctx, 0, rs.JobOptions{Attempts: 2, Meta: one.meta})).ID
			is(t, sidecar.TryDrain(ctx, queue.Name()), nil)
			worker.Stop(ctx)
			job := must(queue.Get(ctx, id))
			equal(t, []any{job.State, strings.Join(s.works, " ")}, []any{rs.Done, one.works})
		})
	}

	t.Run("Around and OnError get the error that fails the attempt, and the job keeps the stack of a panic", func(t *testing.T) {
		queue, seen := rs.NewQueue[int, int](sidecar.Client, "reports"), make(chan error, 9)
		options := rs.WorkOptions{OnError: func(err error, _ *rs.RawJob) { seen <- err }}
		options.Around = func(ctx context.Context, _ *rs.RawJob, run flow) error { seen <- run(ctx); return nil }
		handle := finally(stepOf("card", 0, func(context.Context) error { panic(io.EOF) }), stepOf("unlock", 0, nothing))
		queue.Start(ctx, options, func(ctx context.Context, _ *job) (int, error) { return 0, handle(ctx) })
		id := must(queue.Add(ctx, 0, rs.JobOptions{MinBackoff: time.Hour})).ID
		is(t, sidecar.TryDrainUntilIdle(ctx, queue.Name()), nil)
		equal(t, len(seen), 2)
		is(t, <-seen, io.EOF)
		is(t, <-seen, io.EOF)
		job := must(queue.Get(ctx, id))
		equal(t, []bool{strings.Contains(job.Error, `calls "unlock" only`), strings.Contains(job.History[0].Stack, "TestFallbacks")}, []bool{true, true})
	})

	t.Run("a result that would become {} fails its job once, although the handler ignores the error", func(t *testing.T) {
		queue, s := rs.NewQueue[int, int](sidecar.Client, "refused"), &shop{}
		worker := queue.Start(ctx, rs.WorkOptions{OnError: func(error, *rs.RawJob) {}}, func(ctx context.Context, _ *job) (int, error) {
			rs.Together(ctx, after(nap, func(ctx context.Context) error {
				return errorOf(rs.Step(ctx, "draw", func(context.Context) (*shop, error) { s.note("draw"); return s, nil }))
			})...)
			return 0, nil
		})
		id := must(queue.Add(ctx, 0, rs.JobOptions{})).ID
		is(t, sidecar.TryDrain(ctx, queue.Name()), nil)
		worker.Stop(ctx)
		job := must(queue.Get(ctx, id))
		equal(t, []any{job.State, job.FailedStep, job.IsWorkDone, s.works}, []any{rs.Failed, "draw", true, []string{"draw"}})
		equal(t, strings.Contains(job.Error, "would become {}"), true)
	})

	t.Run("a value is refused only if its JSON would lack its contents", func(t *testing.T) {
		type set struct{ items map[string]bool }
		type Named struct{ Name string }
		type lowerCase struct{ Seen *set }
		full, shared, keys := &set{map[string]bool{"a": true}}, &sync.Map{}, rs.NewKeys[any](sidecar.Client)
		shared.Store("a", 1)
		for _, value := range []any{
			full, shared, errors.New("lost"), []any{1, full}, map[string]any{"a": shared}, struct{ lowerCase }{lowerCase{full}},
		} {
			is(t, errorOf(keys.Set(ctx, "value", value, rs.SetOptions{})), rs.ErrInvalidArgument)
		}
		for _, value := range []any{
			set{}, &sync.Map{}, map[string]struct{}{"a": {}}, time.Now(), struct {
				*set
				Named
				Skipped *set `json:"-"`
				hidden  *set
			}{full, Named{"a"}, full, full},
		} {
			is(t, errorOf(keys.Set(ctx, "value", []any{value, struct{}{}}, rs.SetOptions{})), nil)
		}
	})
}
