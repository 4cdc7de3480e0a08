// Uses raft_sidecar.go for coordination.test.ts, and prints what happens. driver.py does the same in Python.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"
)

var sidecar, task, name, option = NewSidecar(os.Args[1]), os.Args[2], os.Args[3], os.Args[4]
var proceed = make(chan struct{})

func main() {
	log.SetOutput(io.Discard)
	if option == "log" {
		log.SetOutput(os.Stdout)
	}
	sidecar.Pings.Store(option == "pings")
	go func() {
		os.Stdin.Read(make([]byte, 1))
		close(proceed)
	}()
	ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	tasks := map[string]func(context.Context) error{"store": store, "add": add, "lock": lock, "work": work}
	if err := tasks[task](ctx); err != nil {
		fmt.Println(CodeOf(err))
	}
}

func must[Value any](value Value, err error) Value {
	if err != nil {
		panic(err)
	}
	return value
}

func proceedsBefore(ctx context.Context) bool {
	select {
	case <-proceed:
		return true
	case <-ctx.Done():
		return false
	}
}

func store(ctx context.Context) error {
	at := must(time.Parse(time.RFC3339, "2100-01-01T01:00:00+01:00"))
	for i := 0; i < 2; i++ {
		changes := []Change{{"set": name, "value": 1}, {"addJob": name, "data": 1, "id": "first"}}
		result := must(sidecar.Transaction([]Condition{{"key": name, "modifiedIndex": 0}}, changes...))
		fmt.Println(result.Succeeded, len(result.Results))
	}
	fmt.Println(must(sidecar.AddJob(name, 2, JobOptions{ID: "a b&c", At: at, Group: "g", Priority: -3})))
	sidecar.AddJob(name, 3, JobOptions{ID: "later", Delay: time.Hour})
	job := map[string]any{"queue": name, "data": 4}
	sidecar.Schedule(name+"-cron", Schedule{Cron: "0 3 1 1 *", Timezone: "Europe/Berlin", Job: job})
	sidecar.Schedule(name+"-at", Schedule{At: &at, Command: 0})
	sidecar.Schedule(name, Schedule{Every: "1h", Command: 0})
	fmt.Println(must(sidecar.Unschedule(name)), must(sidecar.Unschedule(name)))
	turn := 0
	return sidecar.Watch(ctx, name+"/", func(items map[string]Item) {
		fmt.Println("keys", len(items))
		if turn++; turn == 1 {
			must(sidecar.SetWithTTL(name+"/brief", 1, AnyIndex, 200*time.Millisecond))
		} else if turn == 3 {
			os.Exit(0)
		}
	})
}

func add(context.Context) error {
	must(sidecar.Transaction(nil, Change{"addJob": name, "data": 0}))
	var group sync.WaitGroup
	for i := 0; i < 8; i++ {
		group.Add(1)
		go func() {
			defer group.Done()
			for i := 0; i < 5; i++ {
				must(sidecar.AddJob(name, 0, JobOptions{}))
			}
		}()
	}
	group.Wait()
	return nil
}

func lock(ctx context.Context) error {
	wait, isLimited := map[string]time.Duration{"try": 0, "brief": time.Second}[option]
	if !isLimited {
		wait = Forever
	}
	return sidecar.Lock(ctx, name, wait, func(ctx context.Context, token int64) error {
		isHeld := []Condition{{"lock": name, "fencingToken": token}}
		fmt.Println("held", must(sidecar.Transaction(isHeld, Change{"set": name, "value": token})).Succeeded)
		if !proceedsBefore(ctx) {
			fmt.Println("lost")
			<-proceed
		}
		return nil
	})
}

func work(ctx context.Context) error {
	grace := Forever
	if option == "hurry" {
		grace = 0
	}
	return sidecar.Work(ctx, name, 2, grace, func(ctx context.Context, job *Job) (any, error) {
		fmt.Println("start", job.ID, job.Attempt)
		job.OnFinish(Change{"set": name + "/" + job.ID, "value": job.Attempt})
		switch data := string(job.Data); {
		case data == `"wait"` && !proceedsBefore(ctx):
			fmt.Println("cancelled", job.ID)
		case data == `"hang"`:
			<-proceed
		case data == `"huge"`:
			return strings.Repeat("x", 20_000_000), nil
		case data == `"nan"`:
			return math.NaN(), nil
		case data == `"own-id"`:
			job.OnFinish(Change{"addJob": name, "id": job.ID, "data": 0}, Change{"addJob": name, "id": "next", "data": 0, "delay": "1h"})
		case data == `"other-job"`:
			job.OnFinish(Change{"finishJob": "missing", "token": 1})
		case data == `"backoff"`:
			return nil, &JobError{Message: "busy"}
		case data == `"again"` && job.Attempt == 1:
			return nil, &JobError{"not yet", time.Nanosecond}
		case data == `"never"`:
			return nil, &JobError{"hopeless", Forever}
		case data == `"bad-pause"`:
			return nil, &JobError{"too early", -time.Second}
		case data == `"odd-pause"`:
			return nil, fmt.Errorf("too odd: %w", (*JobError)(nil))
		case data == `"crash"`:
			panic("broken")
		case data == `"bad-change"`:
			job.OnFinish(Change{"extend": "missing", "ttl": "1s"})
		case data == `"bad-result"`:
			return work, nil
		}
		return job.Data, nil
	})
}
