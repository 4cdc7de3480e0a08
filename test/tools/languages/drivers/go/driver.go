// The driver of the Go package: its messages and scopes. ../../protocol.ts describes what it does.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"raft-sidecar.invalid/raftsidecar"
)

type fields = map[string]any

type request struct {
	ID, Scope int
	Call      string
	Args      args
}

var (
	raft *raftsidecar.Client
	// stopping ends with SIGTERM.
	stopping context.Context
	// output is separate, because Start reports a refusal while the mutex is held.
	output sync.Mutex

	mutex   sync.Mutex
	inboxes = map[int]chan request{}
	workers = map[string][]*raftsidecar.Worker{}
)

func main() {
	stopping, _ = signal.NotifyContext(context.Background(), syscall.SIGTERM)
	go func() {
		<-stopping.Done()
		for _, worker := range workersOf("") {
			worker.Wait()
		}
		raft.Close()
		os.Exit(0)
	}()
	input := json.NewDecoder(os.Stdin)
	input.UseNumber()
	for input.More() {
		var next request
		if err := input.Decode(&next); err != nil {
			panic(err)
		}
		mutex.Lock()
		inbox := inboxes[next.Scope]
		mutex.Unlock()
		if inbox != nil {
			inbox <- next
		} else {
			go answer(context.Background(), next, call)
		}
	}
}

// workersOf returns all workers for an empty name.
func workersOf(queue string) []*raftsidecar.Worker {
	mutex.Lock()
	defer mutex.Unlock()
	return workers[queue]
}

func send(message fields) {
	output.Lock()
	defer output.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(message); err != nil {
		panic(err)
	}
}

func answer(ctx context.Context, r request, act func(context.Context, request) (any, error)) error {
	value, err := act(ctx, r)
	if err == nil {
		send(fields{"id": r.ID, "value": value})
		return nil
	}
	shown := fields{"code": codeOf(err), "message": err.Error()}
	if children := (*raftsidecar.ChildrenError)(nil); errors.As(err, &children) {
		shown["failed"] = each(children.Failed, func(child raftsidecar.ChildInfo) int { return child.Position })
	}
	send(fields{"id": r.ID, "error": shown})
	return err
}

func codeOf(err error) any {
	if own := (*raftsidecar.Error)(nil); errors.As(err, &own) {
		return own.Code
	}
	return nil
}

func runScope(ctx context.Context, id int, given fields) (any, error) {
	inbox := make(chan request, 1000)
	mutex.Lock()
	scope := len(inboxes) + 1
	inboxes[scope] = inbox
	mutex.Unlock()
	send(fields{"id": id, "scope": scope, "given": given})
	var failure error
	for {
		switch r := <-inbox; r.Call {
		case "return":
			return r.Args.value(), nil
		case "fail":
			return nil, &raftsidecar.JobError{Err: errors.New(r.Args.Message), RetryIn: time.Duration(r.Args.RetryIn)}
		case "throw":
			panic(r.Args.Message)
		case "rethrow":
			return nil, failure
		default:
			if err := answer(ctx, r, callWithin); err != nil {
				failure = err
			}
		}
	}
}

func callWithin(ctx context.Context, r request) (any, error) {
	a := r.Args
	switch r.Call {
	case "aborted":
		<-ctx.Done()
		return codeOf(raftsidecar.Reason(ctx)), nil
	case "onFinish":
		raftsidecar.OnFinish(ctx, each(a.Changes, change.convert)...)
		return nil, nil
	case "progress":
		raftsidecar.Progress(ctx, a.value())
		return nil, nil
	case "snooze":
		return nil, raftsidecar.Snooze(ctx, time.Duration(a.Duration))
	case "step":
		options := raftsidecar.StepOptions{Attempts: a.Attempts, MinBackoff: time.Duration(a.MinBackoff), MaxBackoff: time.Duration(a.MaxBackoff)}
		return raftsidecar.StepWith(ctx, a.Name, options, func(ctx context.Context) (any, error) {
			return runScope(ctx, r.ID, fields{"name": a.Name})
		})
	case "waitFor":
		value, received, err := raftsidecar.WaitFor[any](ctx, a.Name, time.Duration(a.Timeout))
		return fields{"received": received, "value": value}, err
	case "waitForAny":
		message, received, err := raftsidecar.WaitForAny[any](ctx, a.Name, a.Messages, time.Duration(a.Timeout))
		return fields{"received": received, "name": message.Name, "value": message.Value}, err
	case "saved":
		return raftsidecar.Saved(ctx, a.Name), nil
	case "branch":
		return runScope(ctx, r.ID, fields{"name": a.Name})
	case "together":
		values, branches := make([]any, len(a.Calls)), make([]func(context.Context) error, len(a.Calls))
		for at := range branches {
			at := at
			a.Calls[at].ID = r.ID
			branches[at] = func(ctx context.Context) (err error) {
				values[at], err = callWithin(ctx, a.Calls[at])
				return err
			}
		}
		if a.Loose && a.Calls[0].Call == "step" {
			return values, inGoroutines(ctx, branches)
		}
		return values, raftsidecar.Together(ctx, branches...)
	case "sleep":
		return nil, raftsidecar.Sleep(ctx, a.Name, time.Duration(a.Duration))
	case "children":
		return raftsidecar.Children[any](ctx, a.Name, a.Jobs)
	}
	return nil, errors.New("There is no call " + r.Call)
}

// inGoroutines waits for all functions, and returns the first error.
func inGoroutines(ctx context.Context, all []func(context.Context) error) (first error) {
	errs := make(chan error)
	for _, one := range all {
		go func(one func(context.Context) error) { errs <- one(ctx) }(one)
	}
	for range all {
		if err := <-errs; first == nil {
			first = err
		}
	}
	return first
}

func each[From, To any](list []From, convert func(From) To) []To {
	converted := make([]To, len(list))
	for at, item := range list {
		converted[at] = convert(item)
	}
	return converted
}
