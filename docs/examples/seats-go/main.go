// Books seats, with snapshots, timers and an outbox of jobs. Start three instances with:
//
//	go build -o seats
//	raft-sidecar dev --nodes 3 --hooks /raft -- ./seats
//
// This is ../seats.py in Go. Before you adapt it, read the rules at the top of that file. They hold here too.
package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"sort"
	"sync"
	"time"

	"raft-sidecar.invalid/raftsidecar"
)

const markKey = "seats/mark"

type Command struct {
	Type    string `json:"type"`
	Seat    string `json:"seat,omitempty"`
	User    string `json:"user,omitempty"`
	Seconds int64  `json:"seconds,omitempty"`
	Mark    string `json:"mark,omitempty"`
}

type Timer struct {
	AtMs    int64
	Command Command
}

type Job struct {
	Data map[string]string
	Mark string
}

// State has only exported fields, because JSON leaves out the others.
type State struct {
	Seats   map[string]string
	Timers  map[string]Timer
	Outbox  []Job
	Emptied string // the mark of the last job that has left the outbox
}

var (
	mutex sync.Mutex // The hooks change the state in other goroutines.
	state = State{Seats: map[string]string{}, Timers: map[string]Timer{}}
)

func run(c Command, nowMs int64) any {
	user, isTaken := state.Seats[c.Seat]
	switch c.Type {
	case "hold":
		if c.Seconds <= 0 || c.Seconds > 3600 || len(c.Seat+c.User) > 200 {
			return "invalid"
		}
		if isTaken {
			return "taken"
		}
		state.Seats[c.Seat] = c.User
		state.Timers[c.Seat] = Timer{nowMs + c.Seconds*1000, Command{Type: "release", Seat: c.Seat}}
		return "held"
	case "pay":
		if _, isHeld := state.Timers[c.Seat]; !isHeld {
			return "not held"
		}
		delete(state.Timers, c.Seat)
		addJob(map[string]string{"to": user, "text": c.Seat + " is paid"})
		return "paid"
	case "release":
		if !isTaken {
			return "not held"
		}
		delete(state.Timers, c.Seat)
		delete(state.Seats, c.Seat)
		addJob(map[string]string{"to": user, "text": c.Seat + " is released"})
		return "released"
	// The timers and the outbox need these two commands.
	case "tick":
		return nil
	case "moved":
		if count, matches := countUpTo(c.Mark); matches {
			state.Outbox, state.Emptied = state.Outbox[count:], c.Mark
		}
		return nil
	}
	return "invalid"
}

func apply(_ context.Context, entry raftsidecar.Command) (any, error) {
	mutex.Lock()
	defer mutex.Unlock()
	nowMs := entry.Timestamp.UnixMilli()
	for _, name := range dueTimers(nowMs) {
		// An earlier timer may have cleared or postponed it.
		if timer, isSet := state.Timers[name]; isSet && timer.AtMs <= nowMs {
			delete(state.Timers, name)
			run(timer.Command, nowMs)
		}
	}
	var command Command
	if entry.Decode(&command) != nil {
		return "invalid", nil
	}
	return run(command, nowMs), nil
}

func dueTimers(nowMs int64) (names []string) {
	for name, timer := range state.Timers {
		if timer.AtMs <= nowMs {
			names = append(names, name)
		}
	}
	// A map has a random order, so the name decides between equal times.
	sort.Slice(names, func(i, j int) bool {
		a, b := state.Timers[names[i]].AtMs, state.Timers[names[j]].AtMs
		return a < b || a == b && names[i] < names[j]
	})
	return names
}

func addJob(data map[string]string) {
	previous := state.Emptied
	if count := len(state.Outbox); count > 0 {
		previous = state.Outbox[count-1].Mark
	}
	text, _ := json.Marshal([]any{previous, data}) // Texts always have a JSON form.
	state.Outbox = append(state.Outbox, Job{data, fmt.Sprintf("%x", sha256.Sum256(text))})
}

// countUpTo returns how many jobs of the outbox this mark covers.
func countUpTo(mark string) (count int, matches bool) {
	for i, job := range state.Outbox {
		if job.Mark == mark {
			return i + 1, true
		}
	}
	return 0, mark == state.Emptied
}

func snapshot(context.Context) (io.Reader, error) {
	text, err := json.Marshal(state)
	return bytes.NewReader(text), err
}

// If the state holds an `any`, call the decoder's UseNumber. Otherwise large integers are rounded.
func restore(_ context.Context, from io.Reader, _ int64) error {
	var restored State
	if err := json.NewDecoder(from).Decode(&restored); err != nil {
		return err
	}
	mutex.Lock()
	defer mutex.Unlock()
	state = restored
	return nil
}

func digest(context.Context) (string, error) {
	text, err := json.Marshal(state)
	return fmt.Sprintf("%x", sha256.Sum256(text)), err
}

func pending() (isTimerDue, hasJobs bool) {
	mutex.Lock()
	defer mutex.Unlock()
	return len(dueTimers(time.Now().UnixMilli())) > 0, len(state.Outbox) > 0
}

func catchUp(ctx context.Context, raft *raftsidecar.Client) error {
	_, err := raft.Barrier(ctx) // During a replay, the state has old timers and jobs.
	if isTimerDue, _ := pending(); err == nil && isTimerDue {
		_, err = raftsidecar.Propose[any](ctx, raft, Command{Type: "tick"}, raftsidecar.ProposeOptions{})
	}
	return err
}

func moveJobs(ctx context.Context, raft *raftsidecar.Client) error {
	item, err := raftsidecar.NewKeys[string](raft).Get(ctx, markKey)
	if err != nil && !errors.Is(err, raftsidecar.ErrKeyNotFound) {
		return err
	}
	mark := item.Value
	mutex.Lock()
	count, matches := countUpTo(mark)
	jobs, emptied := state.Outbox[count:], state.Emptied // A job in the outbox never changes.
	mutex.Unlock()
	if !matches {
		return fmt.Errorf("%s does not match the outbox, which begins after %q", markKey, emptied)
	}
	var changes []raftsidecar.Change
	for i := 0; i < len(jobs) && i < 100; i++ {
		changes, mark = append(changes, raftsidecar.AddJob{Queue: "mails", Data: jobs[i].Data}), jobs[i].Mark
	}
	if len(changes) > 0 {
		result, err := raft.Transact(ctx, raftsidecar.Transaction{
			If:   []raftsidecar.Condition{raftsidecar.KeyIs{Key: markKey, ModifiedIndex: item.ModifiedIndex}},
			Then: append(changes, raftsidecar.SetKey{Key: markKey, Value: mark}),
		})
		if err != nil || !result.Succeeded {
			return err
		}
	}
	if mark == emptied {
		return nil
	}
	_, err = raftsidecar.Propose[any](ctx, raft, Command{Type: "moved", Mark: mark}, raftsidecar.ProposeOptions{})
	return err
}

func lead(ctx context.Context, raft *raftsidecar.Client) error {
	if isTimerDue, hasJobs := pending(); !isTimerDue && !hasJobs {
		return nil
	}
	if isLeader, err := raft.IsLeader(ctx); !isLeader {
		return err
	}
	if err := catchUp(ctx, raft); err != nil {
		return err
	}
	return moveJobs(ctx, raft)
}

func main() {
	raft, err := raftsidecar.New(raftsidecar.Options{})
	if err != nil {
		log.Fatal(err)
	}
	hooks, err := raftsidecar.NewHooks(raftsidecar.HooksOptions{
		Apply: apply, Snapshot: snapshot, Restore: restore, Digest: digest,
	})
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for range time.Tick(100 * time.Millisecond) {
			if err := lead(context.Background(), raft); err != nil {
				log.Print("Cannot run timers or move jobs yet: ", err)
				time.Sleep(time.Second) // A refused transaction also takes room in the log.
			}
		}
	}()
	port := os.Getenv("PORT")
	if port == "" {
		port = "8080"
	}
	log.Fatal(http.ListenAndServe("127.0.0.1:"+port, hooks))
}
