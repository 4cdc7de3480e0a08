package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"raft-sidecar.invalid/raftsidecar"
)

// runWorker runs jobs until SIGTERM or Ctrl-C.
func runWorker(mails raftsidecar.Queue[Mail, string]) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	return mails.Work(ctx, raftsidecar.WorkOptions{Slots: 8}, send)
}

// sendOrRetry fails a job at once, or chooses the pause before its retry.
func sendOrRetry(ctx context.Context, job *raftsidecar.Job[Mail]) (string, error) {
	if job.Data.To == "" {
		return "", raftsidecar.Permanent(errors.New("the mail has no recipient"))
	}
	if err := deliver(ctx, job.Data); err != nil {
		return "", raftsidecar.RetryIn(10*time.Minute, err)
	}
	return "sent", nil
}

// writeReport writes a key only while it holds a lock.
func writeReport(ctx context.Context, raft *raftsidecar.Client) error {
	return raft.Lock(ctx, "reports", raftsidecar.LockOptions{}, func(ctx context.Context, token int64) error {
		_, err := raft.Transact(ctx, raftsidecar.Transaction{
			If:   []raftsidecar.Condition{raftsidecar.LockIsHeld{Lock: "reports", FencingToken: token}},
			Then: []raftsidecar.Change{raftsidecar.SetKey{Key: "report", Value: "written"}},
		})
		return err
	})
}

var deliveries int

// deliver stands for your own code.
func deliver(context.Context, Mail) error {
	if deliveries++; deliveries == 1 {
		return errors.New("busy")
	}
	return nil
}
