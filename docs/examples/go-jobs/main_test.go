package main

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"testing"

	"raft-sidecar.invalid/raftsidecar"
	"raft-sidecar.invalid/raftsidecar/sidecartest"
)

func TestOnboarding(t *testing.T) {
	ctx, node := context.Background(), sidecartest.Start(t)
	users := raftsidecar.NewQueue[Mail, string](node.Client, "users")
	users.Start(ctx, raftsidecar.WorkOptions{}, onboard)
	job, err := users.Add(ctx, Mail{To: "ada@example.com"}, raftsidecar.JobOptions{})
	if err != nil {
		t.Fatal(err)
	}
	node.Drain("users")
	if _, err := users.Result(ctx, job.ID); err != nil {
		t.Fatal(err)
	}
}

func must[Value any](value Value, err error) Value {
	if err != nil {
		panic(err)
	}
	return value
}

func expect(t *testing.T, got, wanted any) {
	t.Helper()
	if got != wanted {
		t.Fatalf("got %v, wanted %v", got, wanted)
	}
}

func TestShutdown(t *testing.T) {
	ctx, mails := context.Background(), raftsidecar.NewQueue[Mail, string](sidecartest.Start(t).Client, "mails")
	stopped := make(chan error)
	go func() { stopped <- runWorker(mails) }()
	must(mails.Result(ctx, must(mails.Add(ctx, Mail{}, raftsidecar.JobOptions{})).ID))
	expect(t, syscall.Kill(os.Getpid(), syscall.SIGTERM), nil)
	expect(t, <-stopped, nil)
}

func TestRetriesAndLocks(t *testing.T) {
	ctx, node := context.Background(), sidecartest.Start(t)
	mails := raftsidecar.NewQueue[Mail, string](node.Client, "mails")
	mails.Start(ctx, raftsidecar.WorkOptions{}, sendOrRetry)
	added := must(mails.AddMany(ctx, []Mail{{}, {To: "ada"}}, raftsidecar.JobOptions{}))
	node.Drain()
	refused, retried := must(mails.Get(ctx, added[0].ID)), must(mails.Get(ctx, added[1].ID))
	expect(t, fmt.Sprintln(refused.State, refused.Attempts, retried.State, retried.Attempts), "failed 1 done 2\n")

	expect(t, writeReport(ctx, node.Client), nil)
	expect(t, must(raftsidecar.NewKeys[string](node.Client).Get(ctx, "report")).Value, "written")
}

func TestOrders(t *testing.T) {
	ctx, node := context.Background(), sidecartest.Start(t)
	orders := raftsidecar.NewQueue[string, string](node.Client, "orders")
	added := must(orders.AddMany(ctx, []string{"book", "pen"}, raftsidecar.JobOptions{}))
	expect(t, onPayment(ctx, orders, added[0].ID, 990), nil)
	orders.Start(ctx, raftsidecar.WorkOptions{}, fulfil)
	node.Drain()
	expect(t, must(orders.Result(ctx, added[0].ID)), "refunded 990")
	expect(t, must(orders.Result(ctx, added[1].ID)), "unpaid")

	carts := raftsidecar.NewQueue[string, string](node.Client, "carts")
	added = must(carts.AddMany(ctx, []string{"book", "pen"}, raftsidecar.JobOptions{}))
	must(carts.Send(ctx, added[0].ID, "cancel", nil))
	expect(t, onPayment(ctx, carts, added[0].ID, 990), nil)
	carts.Start(ctx, raftsidecar.WorkOptions{}, collect)
	node.Drain()
	expect(t, must(carts.Result(ctx, added[0].ID)), "cancel")
	expect(t, must(carts.Result(ctx, added[1].ID)), "unpaid")
	unread := raftsidecar.NewQueue[raftsidecar.UnreadMessage[int], any](node.Client, "raft-sidecar.unread")
	payment := must(unread.List(ctx, raftsidecar.JobListing{}).All())[0].Data
	expect(t, fmt.Sprint(payment.ID, payment.Message, payment.Value), added[0].ID+"paid990")
}
