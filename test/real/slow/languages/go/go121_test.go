//go:build go1.21

package tests

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	rs "raft-sidecar.invalid/raftsidecar"
	"raft-sidecar.invalid/raftsidecar/sidecartest"
)

type lines chan string

func (l lines) Write(line []byte) (int, error) { l <- string(line); return len(line), nil }

func TestSlog(t *testing.T) {
	t.Parallel()
	logged := make(lines, 9)
	client := must(rs.New(rs.Options{URL: sidecartest.Start(t).URL, Logger: slog.New(slog.NewTextHandler(logged, nil))}))
	defer client.Close()
	queue := rs.NewQueue[int, int](client, "mails")
	queue.Start(ctx, rs.WorkOptions{}, func(context.Context, *job) (int, error) { return 0, io.EOF })
	must(queue.Add(ctx, 0, rs.JobOptions{ID: "a", Attempts: 1}))
	_, entry, _ := strings.Cut(<-logged, " ")
	equal(t, entry, `level=ERROR msg="raft-sidecar: error in a job" error=EOF queue=mails job=a attempt=1`+"\n")
}

func TestEachEndOfAContextHasItsCause(t *testing.T) {
	t.Parallel()
	client, causes := sidecartest.Start(t).Client, make(chan error, 9)
	// A derived context must get the cause too.
	after := func(ctx context.Context, end func()) error {
		derived, cancel := context.WithCancel(ctx)
		defer cancel()
		end()
		<-derived.Done()
		causes <- context.Cause(derived)
		return nil
	}
	queue := rs.NewQueue[int, int](client, "causes")
	var worker *rs.Worker
	ends := map[rs.Code]func(context.Context, *job){
		rs.ErrJobCancelled:  func(_ context.Context, job *job) { queue.Remove(ctx, job.ID) },
		rs.ErrJobSuspended:  func(ctx context.Context, _ *job) { rs.Sleep(ctx, "nap", time.Hour) },
		rs.ErrJobTimedOut:   func(context.Context, *job) {},
		rs.ErrWorkerStopped: func(context.Context, *job) { go worker.Stop(ctx) },
	}
	worker = queue.Start(ctx, rs.WorkOptions{Grace: rs.None}, func(ctx context.Context, job *job) (int, error) {
		return 0, after(ctx, func() { ends[rs.Code(job.ID)](ctx, job) })
	})
	for _, code := range []rs.Code{rs.ErrJobCancelled, rs.ErrJobSuspended, rs.ErrJobTimedOut, rs.ErrWorkerStopped} {
		options := rs.JobOptions{ID: string(code), Attempts: 1, MaxRun: time.Hour}
		if code == rs.ErrJobTimedOut {
			options.MaxRun = 3 * time.Second
		}
		must(queue.Add(ctx, 0, options))
		is(t, <-causes, code)
	}

	client.Lock(ctx, "causes", rs.LockOptions{Once: true}, func(held context.Context, _ int64) error {
		return after(held, func() { client.RevokeLock(ctx, "causes") })
	})
	is(t, <-causes, rs.ErrLockLost)
	after(must(client.Session(ctx)).Context, func() { client.Close() })
	is(t, <-causes, rs.ErrClosed)
}
