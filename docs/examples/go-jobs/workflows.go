package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"raft-sidecar.invalid/raftsidecar"
)

// onboard creates an account, sleeps for three days, and adds a follow-up job together with its result.
func onboard(ctx context.Context, job *raftsidecar.Job[Mail]) (string, error) {
	account, err := raftsidecar.Step(ctx, "account", func(ctx context.Context) (string, error) {
		return createAccount(ctx, job.Data.To)
	})
	if err != nil {
		return "", err
	}
	if err := raftsidecar.Sleep(ctx, "trial", 72*time.Hour); err != nil {
		return "", err // the handler runs again in three days
	}
	raftsidecar.OnFinish(ctx, raftsidecar.AddJob{Queue: "mails", Data: job.Data})
	return account, nil
}

// fulfil waits for the payment, and tries five times to ship. If that fails, it asks the carrier before it refunds.
func fulfil(ctx context.Context, job *raftsidecar.Job[string]) (string, error) {
	cents, received, err := raftsidecar.WaitFor[int](ctx, "paid", 72*time.Hour)
	if err != nil || !received {
		return "unpaid", err
	}
	parcel, err := raftsidecar.StepWith(ctx, "ship", raftsidecar.StepOptions{Attempts: 5}, ship)
	if failure := (*raftsidecar.StepError)(nil); errors.As(err, &failure) {
		if parcel, err := raftsidecar.Step(ctx, "find-parcel", findParcel); err != nil || parcel != "" {
			return parcel, err
		}
		return raftsidecar.Step(ctx, "refund", func(ctx context.Context) (string, error) {
			return refund(ctx, cents)
		})
	}
	return parcel, err
}

func onPayment(ctx context.Context, orders raftsidecar.Queue[string, string], orderID string, cents int) error {
	_, err := orders.Send(ctx, orderID, "paid", cents) // before or during the wait
	return err
}

// collect waits for a payment or a cancellation, and sends a reminder after a day. If the cancellation wins, a payment
// may stay unread. It then becomes a job of the queue raft-sidecar.unread, as TestOrders shows.
func collect(ctx context.Context, job *raftsidecar.Job[string]) (string, error) {
	names := []string{"paid", "cancel"}
	message, received, err := raftsidecar.WaitForAny[json.RawMessage](ctx, "first-day", names, 24*time.Hour)
	if err != nil || received {
		return message.Name, err
	}
	if _, err := raftsidecar.Step(ctx, "remind", remind); err != nil {
		return "", err
	}
	message, received, err = raftsidecar.WaitForAny[json.RawMessage](ctx, "last-days", names, 48*time.Hour)
	if err != nil || received {
		return message.Name, err
	}
	return "unpaid", nil
}

// The functions below stand for your own code.

func createAccount(context.Context, string) (string, error) { return "account-7", nil }

func ship(context.Context) (string, error) { return "", errors.New("the carrier is closed") }

func findParcel(context.Context) (string, error) { return "", nil }

func refund(_ context.Context, cents int) (string, error) { return fmt.Sprint("refunded ", cents), nil }

func remind(context.Context) (string, error) { return "reminded", nil }
