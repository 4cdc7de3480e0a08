package main

import (
	"context"
	"fmt"
	"log"

	"raft-sidecar.invalid/raftsidecar"
)

type Mail struct {
	To string `json:"to"`
}

func send(ctx context.Context, job *raftsidecar.Job[Mail]) (string, error) {
	return "sent to " + job.Data.To, nil
}

func main() {
	ctx := context.Background()
	raft, err := raftsidecar.New(raftsidecar.Options{}) // RAFT_SIDECAR_URL, or http://127.0.0.1:4001
	if err != nil {
		log.Fatal(err)
	}
	defer raft.Close()

	mails := raftsidecar.NewQueue[Mail, string](raft, "mails") // the types of data and result
	mails.Start(ctx, raftsidecar.WorkOptions{Slots: 8}, send)  // up to 8 jobs at a time
	job, err := mails.Add(ctx, Mail{To: "ada@example.com"}, raftsidecar.JobOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(mails.Result(ctx, job.ID)) // prints: sent to ada@example.com <nil>
}
