package tests

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	rs "raft-sidecar.invalid/raftsidecar"
	"raft-sidecar.invalid/raftsidecar/sidecartest"
)

type job = rs.Job[int]

type logger chan []any

func (l logger) Error(_ string, attributes ...any) { l <- attributes }

func TestJobs(t *testing.T) {
	t.Parallel()
	sidecar, count := sidecartest.Start(t), 0
	run := func(title string, test func(*testing.T, rs.Queue[int, int])) {
		count++
		queue := rs.NewQueue[int, int](sidecar.Client, fmt.Sprint("queue-", count))
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			test(t, queue)
		})
	}
	drained := func(t *testing.T, queue rs.Queue[int, int], options rs.JobOptions) rs.JobInfo[int, int] {
		t.Helper()
		id := must(queue.Add(ctx, 1, options)).ID
		is(t, sidecar.TryDrain(ctx, queue.Name()), nil)
		return must(queue.Get(ctx, id))
	}

	run("Together saves steps and adds children before its sleeps begin", func(t *testing.T, queue rs.Queue[int, int]) {
		var steps atomic.Int64
		napped, suspended := make(chan struct{}, 9), make(chan error, 9)
		child := rs.NewQueue[int, int](sidecar.Client, queue.Name()+"-children")
		queue.Start(ctx, rs.WorkOptions{}, func(ctx context.Context, _ *job) (sum int, err error) {
			var parts []int
			err = rs.Together(ctx,
				func(ctx context.Context) error {
					defer func() { napped <- struct{}{} }()
					return rs.Sleep(ctx, "short", time.Hour)
				},
				func(ctx context.Context) error { return rs.Sleep(ctx, "long", 5*time.Hour) },
				func(ctx context.Context) (err error) {
					<-napped
					sum, err = rs.Step(ctx, "count", func(context.Context) (int, error) { return int(steps.Add(1)), nil })
					return err
				},
				func(ctx context.Context) (err error) {
					parts, err = rs.Children[int](ctx, "parts", []rs.AddJob{{Queue: child.Name(), Data: 20}})
					return err
				})
			if err != nil {
				suspended <- err
				return 0, err
			}
			return sum + parts[0], nil
		})
		id := must(queue.Add(ctx, 0, rs.JobOptions{Attempts: 1})).ID
		is(t, <-suspended, rs.ErrJobSuspended)
		is(t, queue.EventsOf(ctx, id, func(event rs.JobEvent[int]) error {
			if event.State != rs.Delayed {
				return nil
			}
			equal(t, time.Until(event.At).Round(time.Hour), time.Hour)
			return rs.StopWatching
		}), nil)
		equal(t, steps.Load(), 1)
		equal(t, len(must(queue.Children(ctx, id, "").All())), 1)
		child.Start(ctx, rs.WorkOptions{}, func(_ context.Context, job *job) (int, error) { return 2 * job.Data, nil })
		is(t, sidecar.TryDrain(ctx, queue.Name(), child.Name()), nil)
		equal(t, must(queue.Result(ctx, id)), 41)
	})

	run("a panic in Together counts when the sleep of another branch has ended", func(t *testing.T, queue rs.Queue[int, int]) {
		queue.Start(ctx, rs.WorkOptions{}, func(ctx context.Context, _ *job) (int, error) {
			return 0, rs.Together(ctx,
				func(ctx context.Context) error { return rs.Sleep(ctx, "nap", time.Hour) },
				func(context.Context) error { panic("broken") })
		})
		failed := drained(t, queue, rs.JobOptions{Attempts: 1})
		equal(t, []any{failed.Error, failed.Meta["step:nap"] != nil}, []any{"panic: broken", true})
		equal(t, strings.Contains(failed.History[len(failed.History)-1].Stack, "jobs_test.go"), true)
	})

	run("every way to leave a handler fails only its attempt", func(t *testing.T, queue rs.Queue[int, int]) {
		queue.Start(ctx, rs.WorkOptions{}, func(ctx context.Context, job *job) (int, error) {
			switch job.Attempt {
			case 1:
				runtime.Goexit()
			case 2:
				panic(nil)
			case 3:
				return 0, (*rs.JobError)(nil)
			case 4:
				return 0, errors.New("")
			case 5:
				return 0, errors.New("\xff" + strings.Repeat("ü", 3000))
			case 6:
				return rs.Step(ctx, "step", func(context.Context) (int, error) { panic("in a step") })
			}
			return 0, fmt.Errorf("wrapped: %w", rs.Permanent(errors.New("hopeless")))
		})
		failed := drained(t, queue, rs.JobOptions{})
		equal(t, []any{failed.State, failed.Attempts, failed.Error}, []any{rs.Failed, 7, "wrapped: hopeless"})
	})

	run("data of another type fails the attempt with the cause", func(t *testing.T, queue rs.Queue[int, int]) {
		texts := rs.NewQueue[json.RawMessage, any](sidecar.Client, queue.Name())
		texts.Start(ctx, rs.WorkOptions{}, rs.ByName(map[string]rs.RawHandler{
			"text": rs.Raw(func(_ context.Context, job *rs.Job[string]) (string, error) { return job.Data, nil }),
		}))
		equal(t, strings.Contains(drained(t, queue, rs.JobOptions{Name: "text", Attempts: 1}).Error, "type string"), true)
		id := must(texts.Add(ctx, []byte(`"seven"`), rs.JobOptions{Name: "text"})).ID
		is(t, errorOf(queue.Result(ctx, id)), rs.ErrWrongType)
	})

	run("listings and events continue after an item of another type, and say so", func(t *testing.T, queue rs.Queue[int, int]) {
		untyped, ids := rs.NewQueue[any, any](sidecar.Client, queue.Name()), []string{"a", "b", "c", "d"}
		must(untyped.AddEach(ctx, []any{1, "two", 3.5, 4}, func(at int) rs.JobOptions { return rs.JobOptions{ID: ids[at]} }))
		jobs, err := queue.List(ctx, rs.JobListing{PageSize: 1}).All()
		is(t, err, rs.ErrWrongType)
		equal(t, []any{len(jobs), jobs[1].Data, strings.Contains(err.Error(), `lacks "b", "c":`)}, []any{2, 4, true})

		for key, value := range map[string]any{"/a": "one", "/b": 2} {
			must(rs.NewKeys[any](sidecar.Client).Set(ctx, queue.Name()+key, value, rs.SetOptions{}))
		}
		items, err := rs.NewKeys[int](sidecar.Client).List(ctx, rs.ListOptions{Prefix: queue.Name() + "/"}).All()
		equal(t, []any{len(items), strings.Contains(err.Error(), `/a":`)}, []any{1, true})

		var results []any
		is(t, queue.Events(ctx, func(event rs.JobEvent[int]) error {
			if event.Type == "synced" {
				untyped.Start(ctx, rs.WorkOptions{}, func(_ context.Context, job *rs.Job[any]) (any, error) { return job.Data, nil })
			} else if event.Type == "done" {
				results = append(results, event.Result, event.WrongType)
			}
			if len(results) == 8 {
				return rs.StopWatching
			}
			return nil
		}), nil)
		equal(t, results, []any{1, false, 0, true, 0, true, 4, false})
	})

	run("the context has the deadline of MaxRun, after which no result counts", func(t *testing.T, queue rs.Queue[int, int]) {
		ends := make(chan error, 9)
		queue.Start(ctx, rs.WorkOptions{}, func(ctx context.Context, job *job) (int, error) {
			if job.Name == "hangs" {
				<-ctx.Done()
				ends <- rs.Reason(ctx)
			}
			if deadline, has := ctx.Deadline(); has {
				return int(time.Until(deadline).Round(time.Hour).Hours()), nil
			}
			return rs.None, nil
		})
		equal(t, drained(t, queue, rs.JobOptions{}).Result, rs.None)
		must(queue.Configure(ctx, rs.QueueSettings{MaxRun: 5 * time.Hour}))
		equal(t, drained(t, queue, rs.JobOptions{}).Result, 5)
		equal(t, drained(t, queue, rs.JobOptions{Name: "own", MaxRun: 9 * time.Hour}).Result, 9)
		equal(t, drained(t, queue, rs.JobOptions{Name: "hangs", MaxRun: 3 * time.Second, Attempts: 1}).State, rs.Failed)
		is(t, <-ends, rs.ErrJobTimedOut, context.DeadlineExceeded)
	})

	run("the deadline stays when MaxRun is raised, and is not the timeout of calls", func(t *testing.T, queue rs.Queue[int, int]) {
		away := must(rs.New(rs.Options{URL: "unix:" + t.TempDir() + "/none", Timeout: time.Millisecond}))
		defer away.Close()
		ends := make(chan error, 9)
		must(queue.Configure(ctx, rs.QueueSettings{MaxRun: 3 * time.Second}))
		queue.Start(ctx, rs.WorkOptions{}, func(own context.Context, job *job) (int, error) {
			if job.Data == 0 {
				return 0, errorOf(rs.NewKeys[int](away).Get(own, "key"))
			}
			must(queue.Configure(ctx, rs.QueueSettings{MaxRun: time.Hour + 1}))
			<-own.Done()
			ends <- own.Err()
			return 0, nil
		})
		equal(t, strings.Contains(drained(t, queue, rs.JobOptions{Attempts: 1}).Error, "maxRun"), true)
		is(t, <-ends, context.DeadlineExceeded)
		failure := errorOf(queue.Result(ctx, must(queue.Add(ctx, 0, rs.JobOptions{Attempts: 1})).ID))
		equal(t, strings.Contains(failure.Error(), "Cannot connect"), true)
	})

	run("a worker that cannot start reports why, although nothing waits for it", func(t *testing.T, queue rs.Queue[int, int]) {
		var reported error
		queue.Start(ctx, rs.WorkOptions{OnError: func(err error, _ *rs.RawJob) { reported = err }}, nil)
		is(t, reported, rs.ErrInvalidArgument)
	})

	run("a Logger gets each error with the attributes of its job", func(t *testing.T, queue rs.Queue[int, int]) {
		entries := make(logger, 9)
		client := must(rs.New(rs.Options{URL: sidecar.URL, Logger: entries}))
		defer client.Close()
		rs.NewQueue[int, int](client, queue.Name()).Start(ctx, rs.WorkOptions{}, func(context.Context, *job) (int, error) { return 0, io.EOF })
		drained(t, queue, rs.JobOptions{ID: "a", Name: "mail", Attempts: 1})
		equal(t, <-entries, []any{"error", io.EOF, "queue", queue.Name(), "job", "a", "attempt", 1, "name", "mail"})
	})

	run("Around passes on values and the trace, and sees no sleep as a failure", func(t *testing.T, queue rs.Queue[int, int]) {
		type key struct{}
		const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
		client := must(rs.New(rs.Options{URL: sidecar.URL, Trace: func(context.Context) (string, string) { return parent, "" }}))
		defer client.Close()
		queue, ends := rs.NewQueue[int, int](client, queue.Name()), make(chan string, 9)
		around := func(ctx context.Context, job *rs.RawJob, run func(context.Context) error) error {
			err := run(context.WithValue(ctx, key{}, ctx.Value(key{}).(int)+1))
			ends <- fmt.Sprintf("%s %v", job.Meta["traceparent"], err)
			return nil
		}
		queue.Start(context.WithValue(ctx, key{}, 6), rs.WorkOptions{Around: around}, func(ctx context.Context, _ *job) (int, error) {
			return ctx.Value(key{}).(int), rs.Sleep(ctx, "nap", time.Hour)
		})
		equal(t, drained(t, queue, rs.JobOptions{}).Result, 7)
		equal(t, []string{<-ends, <-ends}, []string{`"` + parent + `" <nil>`, `"` + parent + `" <nil>`})
	})

	run("Work lets its jobs finish after the end of its context", func(t *testing.T, queue rs.Queue[int, int]) {
		stop, cancel := context.WithCancel(ctx)
		id := must(queue.Add(ctx, 1, rs.JobOptions{})).ID
		is(t, queue.Work(stop, rs.WorkOptions{}, func(ctx context.Context, _ *job) (int, error) {
			cancel()
			for must(queue.Info(ctx)).Slots > 0 {
			}
			return 7, ctx.Err()
		}), nil)
		equal(t, must(queue.Get(ctx, id)).Result, 7)
	})

	run("ids, groups and data that look like JSON arrive unchanged", func(t *testing.T, queue rs.Queue[int, int]) {
		texts := rs.NewQueue[[]string, []string](sidecar.Client, queue.Name())
		texts.Start(ctx, rs.WorkOptions{}, func(_ context.Context, job *rs.Job[[]string]) ([]string, error) {
			return append(job.Data, job.ID, job.Group), nil
		})
		for _, text := range []string{`plain`, `"}]},`, `\`, `ü\",[{`} {
			equal(t, must(texts.Add(ctx, []string{text}, rs.JobOptions{ID: text, Group: text})).ID, text)
			equal(t, must(texts.Result(ctx, text)), []string{text, text, text})
			id := must(texts.Add(ctx, []string{text}, rs.JobOptions{})).ID
			equal(t, must(texts.Result(ctx, id)), []string{text, id, ""})
		}
	})

	run("an empty name never widens a call", func(t *testing.T, queue rs.Queue[int, int]) {
		must(queue.Add(ctx, 1, rs.JobOptions{}))
		is(t, errorOf(queue.CancelAll(ctx, rs.JobFilter{State: rs.Waiting, Group: rs.Ptr("")})), rs.ErrInvalidArgument)
		is(t, errorOf(queue.Remove(ctx, "")), rs.ErrInvalidArgument)
		is(t, queue.EventsOf(ctx, "", nil), rs.ErrInvalidArgument)
		is(t, errorOf(queue.Add(ctx, 1, rs.JobOptions{ID: "\xff"})), rs.ErrInvalidArgument)
		equal(t, must(queue.Count(ctx, rs.JobFilter{State: rs.Waiting})), 1)
	})

	run("the end of a context ends waits, and says so", func(t *testing.T, queue rs.Queue[int, int]) {
		id := must(queue.Add(ctx, 1, rs.JobOptions{})).ID
		is(t, sidecar.Client.Lock(ctx, queue.Name(), rs.LockOptions{}, func(context.Context, int64) error {
			short, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
			defer cancel()
			is(t, errorOf(queue.Result(short, id)), context.DeadlineExceeded)
			is(t, sidecar.Client.Lock(short, queue.Name(), rs.LockOptions{}, func(context.Context, int64) error { return nil }), context.DeadlineExceeded)
			return nil
		}), nil)
		over, cancel := context.WithCancel(ctx)
		cancel()
		err := errorOf(queue.Add(over, 1, rs.JobOptions{}))
		is(t, err, rs.ErrInterrupted, context.Canceled)
		equal(t, err.(*rs.Error).Outcome, rs.NotApplied)
	})

	run("a panic under a lock releases it", func(t *testing.T, queue rs.Queue[int, int]) {
		func() {
			defer func() { equal[any](t, recover(), "broken") }()
			sidecar.Client.Lock(ctx, queue.Name(), rs.LockOptions{}, func(context.Context, int64) error { panic("broken") })
		}()
		is(t, sidecar.Client.Lock(ctx, queue.Name(), rs.LockOptions{}, func(context.Context, int64) error { return nil }), nil)
	})

	run("None lifts limits, and zero keeps settings", func(t *testing.T, queue rs.Queue[int, int]) {
		must(queue.Configure(ctx, rs.QueueSettings{Concurrency: 2, MaxWaiting: 5, MaxBytes: 1 << 20, Fair: rs.Ptr(true)}))
		shown := must(queue.Configure(ctx, rs.QueueSettings{Concurrency: rs.None, KeepData: rs.None, MinBackoff: rs.None})).Settings
		equal(t, []any{shown.Concurrency, shown.KeepData, shown.MaxWaiting, shown.Fair, shown.Attempts}, []any{0, 0, 5, true, 10})
		must(queue.Configure(ctx, rs.QueueSettings{MaxFailed: 5, MaxResults: 5}))
		shown = must(queue.Configure(ctx, rs.QueueSettings{MaxFailed: rs.None, MaxResults: rs.None})).Settings
		equal(t, []any{shown.MaxFailed, shown.MaxResults}, []any{0, 0})
		equal(t, must(queue.Delete(ctx)), true)
	})

	run("SetSchedules deletes only the others of its prefix", func(t *testing.T, queue rs.Queue[int, int]) {
		daily := rs.Schedule{Every: 24 * time.Hour, Job: &rs.AddJob{Queue: queue.Name()}}
		must(sidecar.Client.Schedule(ctx, "other", daily))
		must(sidecar.Client.SetSchedules(ctx, "own.", map[string]rs.Schedule{"a": daily, "b": daily}))
		equal(t, must(sidecar.Client.SetSchedules(ctx, "own.", map[string]rs.Schedule{"b": daily})), []string{"own.a"})
	})

	run("Drain runs delayed jobs in the order of their times, and restores the rate", func(t *testing.T, queue rs.Queue[int, int]) {
		must(queue.Configure(ctx, rs.QueueSettings{Rate: rs.Rate{Jobs: 1, Per: 36 * time.Hour}, PauseFor: time.Hour}))
		before, hours, order := must(queue.Info(ctx)).Settings, []int{3, 1, 48, 2}, make(chan int, 9)
		must(queue.AddEach(ctx, hours, func(at int) rs.JobOptions { return rs.JobOptions{Delay: time.Duration(hours[at]) * time.Hour} }))
		queue.Start(ctx, rs.WorkOptions{}, func(_ context.Context, job *job) (int, error) { order <- job.Data; return 0, nil })
		is(t, sidecar.TryDrain(ctx, queue.Name()), nil)
		equal(t, []int{len(order), <-order, <-order, <-order, <-order}, []int{4, 1, 2, 3, 48})
		equal(t, must(queue.Info(ctx)).Settings, before)
	})

	run("Drain keeps the order of dates and of the waits of one job after a skip", func(t *testing.T, queue rs.Queue[int, int]) {
		const day = 24 * time.Hour
		start, seen := time.Now(), make(chan int, 99)
		sleeps := func(days ...int) func(context.Context) error {
			return func(ctx context.Context) error {
				for at, until := range days[1:] {
					// After the error of the sleep, the step returns that error too.
					rs.Sleep(ctx, fmt.Sprint("until-", until), time.Duration(until-days[at])*day)
					note := func(context.Context) (int, error) { seen <- until; return 0, nil }
					if _, err := rs.Step(ctx, fmt.Sprint("day-", until), note); err != nil {
						return err
					}
				}
				return nil
			}
		}
		days := []int{0, 7, 10, 14}
		must(queue.AddEach(ctx, days, func(at int) rs.JobOptions { return rs.JobOptions{At: start.Add(time.Duration(days[at]) * day)} }))
		queue.Start(ctx, rs.WorkOptions{}, func(ctx context.Context, job *job) (int, error) {
			switch job.Data {
			case 0:
				return 0, rs.Together(ctx, sleeps(0, 6, 11), sleeps(0, 9))
			case 7:
				rs.OnFinish(ctx, rs.AddJob{Queue: job.Queue, Data: 13, Options: rs.JobOptions{At: start.Add(13 * day)}})
				rs.OnFinish(ctx, rs.AddJob{Queue: job.Queue, Data: 12, Options: rs.JobOptions{Delay: 5 * day}})
			}
			seen <- job.Data
			return 0, nil
		})
		is(t, sidecar.TryDrain(ctx, queue.Name()), nil)
		for _, expected := range []int{6, 7, 9, 10, 11, 12, 13, 14} {
			equal(t, <-seen, expected)
		}
	})

	run("DrainUntilIdle skips no time", func(t *testing.T, queue rs.Queue[int, int]) {
		added := must(queue.AddMany(ctx, []int{0, 1}, rs.JobOptions{}))
		queue.Start(ctx, rs.WorkOptions{}, func(ctx context.Context, _ *job) (int, error) {
			cents, _, err := rs.WaitFor[int](ctx, "paid", time.Hour)
			return cents, err
		})
		is(t, sidecar.TryDrainUntilIdle(ctx, queue.Name()), nil)
		equal(t, must(queue.Send(ctx, added[0].ID, "paid", 990)), rs.MessageAccepted)
		is(t, sidecar.TryDrainUntilIdle(ctx, queue.Name()), nil)
		equal(t, []any{must(queue.Get(ctx, added[0].ID)).Result, must(queue.Get(ctx, added[1].ID)).State}, []any{990, rs.Delayed})
	})

	t.Run("Drain leaves unread messages in their default queue, until that queue has a worker", func(t *testing.T) {
		t.Parallel()
		own := sidecartest.Start(t)
		orders, unread := rs.NewQueue[int, int](own.Client, "orders"), rs.NewQueue[any, int](own.Client, "raft-sidecar.unread")
		id := must(orders.Add(ctx, 1, rs.JobOptions{})).ID
		must(orders.Send(ctx, id, "paid", 990))
		must(orders.Remove(ctx, id))
		is(t, own.TryDrain(ctx), nil)
		started := make(chan bool, 1)
		unread.Start(ctx, rs.WorkOptions{}, func(ctx context.Context, _ *rs.Job[any]) (int, error) {
			select {
			case started <- true:
			default:
			}
			return 0, rs.Snooze(ctx, time.Hour)
		})
		<-started
		is(t, own.TryDrain(ctx), sidecartest.ErrEndless)
	})

	run("Drain names why jobs cannot end", func(t *testing.T, queue rs.Queue[int, int]) {
		must(queue.Add(ctx, 1, rs.JobOptions{}))
		short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		defer cancel()
		is(t, sidecar.TryDrain(short, queue.Name()), sidecartest.ErrTimeout)
		is(t, sidecar.TryDrain(ctx, queue.Name()), sidecartest.ErrNoWorkers)
		queue.Start(ctx, rs.WorkOptions{}, func(ctx context.Context, _ *job) (int, error) { return 0, rs.Snooze(ctx, time.Hour) })
		long, cancel := context.WithTimeout(ctx, 4*time.Minute)
		defer cancel()
		is(t, sidecar.TryDrain(long, queue.Name()), sidecartest.ErrEndless)
	})
}
