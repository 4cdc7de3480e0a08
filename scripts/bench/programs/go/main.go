// What ../queue-user.ts does, with the Go package. Its arguments are the port of the node, and the queue.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"raft-sidecar.invalid/raftsidecar"
)

type data struct {
	AddedMs float64 `json:"addedMs"`
	Text    string  `json:"text"`
}

var (
	ctx     = context.Background()
	queue   raftsidecar.Queue[data, any]
	started atomic.Int64
	text    = strings.Repeat("x", 92)
)

func main() {
	raft := must(raftsidecar.New(raftsidecar.Options{URL: "http://127.0.0.1:" + os.Args[1]}))
	queue = raftsidecar.NewQueue[data, any](raft, os.Args[2])
	functions := map[string]func(json.RawMessage) any{"add": add, "work": work, "finish": finish}
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var call struct {
			Name  string
			Input json.RawMessage
		}
		must(0, input.Decode(&call))
		must(0, json.NewEncoder(os.Stdout).Encode(functions[call.Name](call.Input)))
	}
}

func add(input json.RawMessage) any {
	load := parse[struct{ Callers, ForMs float64 }](input)
	var requests atomic.Int64
	var callers sync.WaitGroup
	began := time.Now()
	for caller := 0; caller < int(load.Callers); caller++ {
		callers.Add(1)
		go func() {
			defer callers.Done()
			for time.Since(began).Seconds() < load.ForMs/1000 {
				must(queue.Add(ctx, data{float64(time.Now().UnixMicro()) / 1000, text}, raftsidecar.JobOptions{}))
				requests.Add(1)
			}
		}()
	}
	callers.Wait()
	count := float64(requests.Load())
	return map[string]float64{"requests": count, "perSecond": count / time.Since(began).Seconds()}
}

func work(input json.RawMessage) any {
	options := raftsidecar.WorkOptions{Slots: parse[int](input)}
	worker := queue.Start(ctx, options, func(context.Context, *raftsidecar.Job[data]) (any, error) {
		started.Add(1)
		return nil, nil
	})
	go func() { log.Fatal(worker.Wait()) }()
	return nil
}

// finish waits until this many jobs are done.
func finish(input json.RawMessage) any {
	count := parse[int64](input)
	for started.Load() < count || hasUnfinished() {
		time.Sleep(2 * time.Millisecond)
	}
	if attempts := started.Swap(0); attempts > count {
		log.Fatalf("Go started %d attempts for %d jobs", attempts, count)
	}
	return nil
}

func hasUnfinished() bool {
	info := must(queue.Info(ctx))
	return info.Waiting+info.Delayed+info.Running > 0
}

func parse[Value any](input json.RawMessage) (value Value) {
	must(0, json.Unmarshal(input, &value))
	return value
}

func must[Value any](value Value, err error) Value {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
