// Copy this file. Sidecar offers jobs, locks, schedules, keys and commands.
// App also keeps the state of an application in memory, the same on every node: limiter.go shows its use.
// It needs Go 1.19. An App needs a raft-sidecar with APP_URL=http://127.0.0.1:PORT/raft. The environment variables
// API_TOKEN and APP_SECRET are the same as for the sidecar. The token may also be the credential API_TOKEN of systemd.
package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"path"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	_ "unsafe" // for go:linkname
)

// Command is a committed command. Its timestamp is the same on every node, and never goes back.
type Command struct {
	Index     int64
	Timestamp time.Time
	Command   json.RawMessage
	Schedule  *struct { // nil unless a schedule has proposed the command
		Name string
		Due  time.Time
	}
}

// Rejection is a result that rejects a command. Delivery stops until the application accepts it, or an operator skips it.
type Rejection string

// App calls apply on every node, in the same order. It may use nothing but its arguments, and returns a result for the
// client that proposed the command. State is a map or a pointer to a struct, and must have a JSON form. If apply panics,
// the process ends, and every node gets the same command again: return a result for an invalid command.
type App[State any] struct {
	*Sidecar
	apply    func(State, Command) any
	mutex    sync.Mutex // guards state and position
	state    State
	position int64
}

func NewApp[State any](state State, apply func(State, Command) any, sidecar string) *App[State] {
	return &App[State]{Sidecar: NewSidecar(sidecar), state: state, apply: apply}
}

// Read shows the state of this node, which may be old. It is empty after a start, until Barrier has returned once.
func (app *App[State]) Read(read func(State)) {
	app.mutex.Lock()
	defer app.mutex.Unlock()
	read(app.state)
}

// Sidecar repeats every call for up to 30 seconds while it may succeed. It then returns a *Problem.
type Sidecar struct {
	Pings    atomic.Bool // Set it when a proxy is between this process and the sidecar.
	url      string
	token    string
	client   http.Client
	counters chan keyCounter // those that no call uses now
}

func NewSidecar(url string) *Sidecar {
	client := http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 100}}
	token := os.Getenv("API_TOKEN")
	if credentials := os.Getenv("CREDENTIALS_DIRECTORY"); token == "" && credentials != "" {
		content, _ := os.ReadFile(credentials + "/API_TOKEN") // Without it, a node with tokens says what is missing.
		token = strings.TrimSpace(string(content))
	}
	return &Sidecar{url: strings.TrimSuffix(url, "/"), token: token, client: client, counters: make(chan keyCounter, 1024)}
}

// Propose stores what apply returned in result. All attempts have the same key, so the command takes effect once.
// Without a key, it creates one. A number in an `any` becomes a json.Number, which keeps its digits.
func (sidecar *Sidecar) Propose(command, result any, key string) error {
	answer := struct{ Result any }{result}
	return sidecar.write("POST", "/v1/commands", command, AnyIndex, key, &answer)
}

// Barrier waits until the state of this node includes every command that any node has acknowledged.
func (sidecar *Sidecar) Barrier() error {
	return sidecar.call("GET", "/v1/barrier", nil, nil, &struct{}{})
}

// Item is a key with its value as JSON. ModifiedIndex is its version.
type Item struct {
	Key           string
	Value         json.RawMessage
	ModifiedIndex int64
}

// AnyIndex writes a key whatever its ModifiedIndex is.
const AnyIndex = -1

// Get returns nil if the key does not exist.
func (sidecar *Sidecar) Get(key string) (*Item, error) {
	item := &Item{}
	err := sidecar.call("GET", pathOf(key), nil, nil, item)
	if CodeOf(err) == "key-not-found" {
		return nil, nil
	}
	return item, err
}

// Set returns the new ModifiedIndex. Unless ifIndex is AnyIndex, the key must have this ModifiedIndex, or not exist if it
// is 0. Otherwise nothing changes, and the Problem has the status 412.
func (sidecar *Sidecar) Set(key string, value any, ifIndex int64) (int64, error) {
	var answer Item
	err := sidecar.write("PUT", pathOf(key), value, ifIndex, "", &answer)
	return answer.ModifiedIndex, err
}

// SetWithTTL is like Set, but the key expires after ttl.
func (sidecar *Sidecar) SetWithTTL(key string, value any, ifIndex int64, ttl time.Duration) (int64, error) {
	var answer Item
	err := sidecar.write("PUT", pathOf(key)+"?ttl="+durationText(ttl), value, ifIndex, "", &answer)
	return answer.ModifiedIndex, err
}

// Delete returns whether the key existed. The condition is that of Set.
func (sidecar *Sidecar) Delete(key string, ifIndex int64) (bool, error) {
	var answer struct{ Existed bool }
	err := sidecar.write("DELETE", pathOf(key), nil, ifIndex, "", &answer)
	return answer.Existed, err
}

// List returns all items whose keys begin with the prefix, in order.
func (sidecar *Sidecar) List(prefix string) ([]Item, error) {
	items, after := []Item{}, ""
	for {
		var page struct {
			Items []Item
			Next  *string
		}
		query := url.Values{"prefix": {prefix}, "after": {after}}
		if err := sidecar.call("GET", "/v1/kv?"+query.Encode(), nil, nil, &page); err != nil {
			return nil, err
		}
		items = append(items, page.Items...)
		if page.Next == nil {
			return items, nil
		}
		after = *page.Next
	}
}

// Watch calls changed with all items whose keys begin with the prefix, at first and after every change. After an
// interruption, several changes may arrive together. It returns when the context ends, or when the sidecar refuses.
func (sidecar *Sidecar) Watch(ctx context.Context, prefix string, changed func(map[string]Item)) error {
	watch := watch{changed: changed}
	for wait := 50 * time.Millisecond; ctx.Err() == nil; {
		hasEvents, err := watch.connect(ctx, sidecar, "/v1/kv?"+url.Values{"prefix": {prefix}}.Encode())
		if isFinal(err) {
			return err
		}
		if hasEvents {
			wait = 50 * time.Millisecond
		}
		sleepWithin(ctx, wait)
		if wait < time.Second {
			wait *= 2
		}
	}
	return ctx.Err()
}

type watch struct {
	changed    func(map[string]Item)
	items      map[string]Item
	isComplete bool
	lastID     string
}

// connect reads events until the connection ends.
func (watch *watch) connect(ctx context.Context, sidecar *Sidecar, path string) (hasEvents bool, err error) {
	if watch.lastID == "" {
		watch.items, watch.isComplete = map[string]Item{}, false
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := time.AfterFunc(time.Minute, cancel) // The sidecar sends something more often than this.
	defer idle.Stop()
	header := http.Header{"Accept": {"text/event-stream"}}
	if watch.lastID != "" {
		header.Set("Last-Event-ID", watch.lastID)
	}
	err = sidecar.stream(ctx, "GET", path, header, func(event map[string]string) {
		idle.Reset(time.Minute)
		hasEvents = true
		watch.take(event)
	})
	return hasEvents, err
}

func (watch *watch) take(event map[string]string) {
	if id := event["id"]; id != "" {
		watch.lastID = id
	}
	var item Item
	json.Unmarshal([]byte(event["data"]), &item)
	switch event["event"] {
	case "set":
		watch.items[item.Key] = item
	case "deleted", "expired":
		delete(watch.items, item.Key)
	case "synced":
		watch.isComplete = true
	case "reset": // The sidecar no longer knows what has changed, and sends everything again.
		watch.items, watch.isComplete, watch.lastID = map[string]Item{}, false, ""
	default:
		return
	}
	if watch.isComplete {
		items := make(map[string]Item, len(watch.items))
		for key, item := range watch.items {
			items[key] = item
		}
		watch.changed(items)
	}
}

// Condition has the form of the HTTP API: {"key": "a", "modifiedIndex": 7} or {"lock": "a", "fencingToken": 9}.
type Condition map[string]any

// Change has the form of the HTTP API, such as {"set": "a", "value": 1} or {"addJob": "mails", "data": 1}.
type Change map[string]any

// TransactionResult has one result for each change, if the conditions held.
type TransactionResult struct {
	Succeeded bool
	Index     int64
	Results   []struct {
		ModifiedIndex int64
		ID            string
		Existed       bool
	}
}

// Transaction makes all changes if all conditions hold, and otherwise none.
func (sidecar *Sidecar) Transaction(conditions []Condition, changes ...Change) (result TransactionResult, err error) {
	body := map[string]any{"if": append([]Condition{}, conditions...), "then": append([]Change{}, changes...)}
	err = sidecar.write("POST", "/v1/transactions", body, AnyIndex, "", &result)
	return result, err
}

// Schedule needs one of Cron, Every and At, and one of Command and Job.
type Schedule struct {
	Cron     string         `json:"cron,omitempty"`
	Timezone string         `json:"timezone,omitempty"`
	Every    string         `json:"every,omitempty"` // such as "90s"
	At       *time.Time     `json:"at,omitempty"`
	Missed   string         `json:"missed,omitempty"` // "run-once" or "skip"
	Command  any            `json:"command,omitempty"`
	Job      map[string]any `json:"job,omitempty"` // such as {"queue": "chores", "data": 1}
}

// Schedule keeps the due times if the timing is the same as before. So every instance can call it at its start.
func (sidecar *Sidecar) Schedule(name string, schedule Schedule) error {
	return sidecar.write("PUT", "/v1/schedules/"+url.PathEscape(name), schedule, AnyIndex, "", &struct{}{})
}

// Unschedule returns whether the schedule existed.
func (sidecar *Sidecar) Unschedule(name string) (bool, error) {
	var answer struct{ Existed bool }
	err := sidecar.write("DELETE", "/v1/schedules/"+url.PathEscape(name), nil, AnyIndex, "", &answer)
	return answer.Existed, err
}

// JobOptions may be empty.
type JobOptions struct {
	ID       string // An id that is in use adds nothing.
	Group    string // Jobs of one group run one at a time, in order.
	Delay    time.Duration
	At       time.Time
	Priority int
}

// AddJob returns the id of the job.
func (sidecar *Sidecar) AddJob(queue string, data any, options JobOptions) (string, error) {
	query := url.Values{"priority": {strconv.Itoa(options.Priority)}}
	if options.ID != "" {
		query.Set("id", options.ID)
	}
	if options.Group != "" {
		query.Set("group", options.Group)
	}
	if options.Delay > 0 {
		query.Set("delay", durationText(options.Delay))
	}
	if !options.At.IsZero() {
		query.Set("at", options.At.Format(time.RFC3339Nano))
	}
	var answer struct{ ID string }
	err := sidecar.write("POST", "/v1/jobs/"+url.PathEscape(queue)+"?"+query.Encode(), data, AnyIndex, "", &answer)
	return answer.ID, err
}

// Job is one attempt of a job. Attempt counts from 1.
type Job struct {
	jobAttempt
	Queue, Group string
	Attempt      int
	Data         json.RawMessage
	changes      []Change
}

type jobAttempt struct {
	ID    string
	Token int64
}

// OnFinish adds changes that take effect in one step with the result, and not if the attempt fails.
func (job *Job) OnFinish(changes ...Change) {
	job.changes = append(job.changes, changes...)
	for _, change := range changes {
		if change["addJob"] == job.Queue && change["id"] == job.ID {
			log.Printf("The job %q in %s cannot add a job with its own id, which is still in use. Choose another id.", job.ID, job.Queue)
		}
	}
}

// JobError fails an attempt, and chooses the pause before the next one. Without RetryIn, that is the backoff of the
// queue. With time.Nanosecond there is no pause, and with Forever no next attempt.
type JobError struct {
	Message string
	RetryIn time.Duration
}

func (err *JobError) Error() string { return err.Message }

// Forever is a duration without an end.
const Forever time.Duration = 1<<63 - 1

// JobHandler returns the result. An error or a panic fails the attempt. The context ends when the job is cancelled.
type JobHandler func(context.Context, *Job) (any, error)

// Work runs up to slots jobs at a time, until the context ends. Jobs that then still run after grace are cancelled,
// and go back without losing an attempt. It returns an error only when the sidecar refuses.
func (sidecar *Sidecar) Work(ctx context.Context, queue string, slots int, grace time.Duration, handle JobHandler) error {
	path := "/v1/jobs/" + url.PathEscape(queue) + "/work"
	allSlots := &sidecarSlots{count: slots, used: map[*sidecarTask]bool{}}
	for ctx.Err() == nil {
		usable := allSlots.usable()
		if usable == 0 && slots > 0 { // A session cannot begin without a slot.
			sleepWithin(ctx, 100*time.Millisecond)
			continue
		}
		session := sidecar.openSession(path, url.Values{"slots": {strconv.Itoa(usable)}})
		worker := &sidecarWorker{session: session, stop: ctx, path: path, handle: handle, slots: allSlots, offered: usable}
		rand.Read(worker.counter.name[:])
		if err := worker.serve(grace); err != nil {
			return err
		}
	}
	return nil
}

// sidecarTask is a job that a worker has received. Its context is that of the handler.
type sidecarTask struct {
	*Job
	ctx         context.Context
	cancel      context.CancelFunc
	isTakenBack atomic.Bool // The cluster has cancelled the attempt.
}

// sidecarSlots keeps the slot of a job until its handler returns, also when it is cancelled or the next session has begun.
type sidecarSlots struct {
	count int
	mutex sync.Mutex // guards used
	used  map[*sidecarTask]bool
}

func (slots *sidecarSlots) take(task *sidecarTask) bool {
	slots.mutex.Lock()
	defer slots.mutex.Unlock()
	if len(slots.used) < slots.count {
		slots.used[task] = true
	}
	return slots.used[task]
}

func (slots *sidecarSlots) free(task *sidecarTask) {
	slots.mutex.Lock()
	defer slots.mutex.Unlock()
	delete(slots.used, task)
}

// usable leaves out handlers that continue without their jobs, because the cluster does not know of them.
func (slots *sidecarSlots) usable() int {
	slots.mutex.Lock()
	defer slots.mutex.Unlock()
	usable := slots.count
	for task := range slots.used {
		if task.ctx.Err() != nil {
			usable--
		}
	}
	return usable
}

// sidecarWorker runs the jobs of one session.
type sidecarWorker struct {
	session *sidecarSession
	stop    context.Context
	path    string
	handle  JobHandler
	slots   *sidecarSlots
	mutex   sync.Mutex // guards offered and counter
	offered int        // slots that the cluster knows of, or -1 after a request without an answer
	counter keyCounter
}

func (worker *sidecarWorker) serve(grace time.Duration) error {
	session := worker.session
	defer session.close()
	all, cancelAll := context.WithCancel(context.Background())
	defer cancelAll()
	go func() { // Notices a stop, and handlers of an earlier session that return.
		for ; session.ctx.Err() == nil; sleepWithin(session.ctx, 100*time.Millisecond) {
			worker.offer()
		}
	}()
	running, known := map[jobAttempt]*sidecarTask{}, map[jobAttempt]bool{}
	stop, finished := worker.stop.Done(), make(chan jobAttempt)
	var graceOver, giveUp <-chan time.Time
	for worker.stop.Err() == nil || len(running) > 0 {
		select {
		case <-stop:
			stop, graceOver = nil, time.After(grace)
		case <-graceOver:
			cancelAll()
			giveUp = time.After(2 * time.Second) // The jobs get a moment to stop before another worker starts them.
		case <-giveUp:
			return nil
		case attempt := <-finished:
			delete(running, attempt)
		case event := <-session.events:
			switch attempt := event.jobAttempt; {
			case event.name == "job" && !known[attempt]:
				task := &sidecarTask{Job: &event.Job}
				task.ctx, task.cancel = context.WithCancel(all)
				running[attempt] = task
				go func() {
					defer func() {
						task.cancel()
						select {
						case finished <- attempt:
						case <-session.ctx.Done():
						}
					}()
					worker.run(task)
				}()
			case event.name == "interrupted": // The next stream repeats these jobs, even one that finishes meanwhile.
				known = map[jobAttempt]bool{}
				for attempt := range running {
					known[attempt] = true
				}
			case event.name == "synced":
				kept := map[jobAttempt]bool{}
				for _, attempt := range event.Jobs {
					kept[attempt] = true
				}
				for attempt, task := range running {
					if !kept[attempt] {
						worker.takeBack(task)
					}
				}
			case event.name == "cancelled" && running[attempt] != nil:
				worker.takeBack(running[attempt])
			case event.name == "ended":
				return event.refusal
			}
		}
	}
	return nil
}

func (worker *sidecarWorker) takeBack(task *sidecarTask) {
	task.isTakenBack.Store(true)
	task.cancel()
	go worker.offer()
}

// offer returns when the cluster knows how many jobs this worker can run.
func (worker *sidecarWorker) offer() {
	worker.mutex.Lock()
	defer worker.mutex.Unlock()
	for session := worker.session; session.ctx.Err() == nil && session.id() != ""; {
		slots := worker.slots.usable()
		if worker.stop.Err() != nil {
			slots = 0
		}
		if slots == worker.offered {
			return
		}
		// The key keeps a late copy of this request from undoing the next one.
		header := http.Header{"Idempotency-Key": {worker.counter.next()}}
		path := fmt.Sprint(worker.path, "?slots=", slots, "&session=", session.id())
		worker.offered = slots
		if session.sidecar.callWithin(session.ctx, "POST", path, header, nil, &struct{}{}) != nil {
			worker.offered = -1
			sleepWithin(session.ctx, 500*time.Millisecond)
		}
	}
}

func (worker *sidecarWorker) run(task *sidecarTask) {
	begin := func() bool { return worker.stop.Err() == nil && task.ctx.Err() == nil && worker.slots.take(task) }
	if !begin() {
		worker.offer() // Otherwise the job would come straight back after its release.
		if !begin() {
			worker.finish(task.Job, Change{"release": true})
			return
		}
	}
	var result any
	err := errors.New("The handler has called runtime.Goexit")
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("panic: %v\n%s", reason, debug.Stack())
		}
		worker.slots.free(task)
		worker.end(task, result, err)
	}()
	result, err = worker.handle(task.ctx, task.Job)
}

// end reports what the handler has returned.
func (worker *sidecarWorker) end(task *sidecarTask, result any, err error) {
	job := task.Job
	if task.ctx.Err() != nil {
		if task.isTakenBack.Load() { // The cluster keeps the place of the job until it hears that the work has stopped.
			worker.offer()
			worker.finish(job, Change{"release": true})
		}
	} else if err != nil {
		log.Printf("Attempt %d of the job %q in %s has failed: %q", job.Attempt, job.ID, job.Queue, err)
		var retryIn time.Duration
		if chosen := (*JobError)(nil); errors.As(err, &chosen) && chosen != nil {
			retryIn = chosen.RetryIn
		}
		worker.fail(job, fmt.Sprint(err), retryIn)
	} else if refusal := worker.finish(job, Change{"result": result}, job.changes...); refusal != nil {
		text := fmt.Sprint("The job has run, but its result or its changes cannot be stored: ", refusal)
		log.Printf("The job %q in %s has failed: %s", job.ID, job.Queue, text)
		worker.fail(job, text, Forever) // Another attempt would repeat work that has succeeded.
	}
}

// fail allows for a text that is too long for MAX_COMMAND_BYTES, and for an invalid pause.
func (worker *sidecarWorker) fail(job *Job, text string, retryIn time.Duration) {
	send := func(text string, retryIn time.Duration) error {
		failure := Change{"error": text}
		if retryIn != 0 {
			failure["retryIn"] = durationText(retryIn)
		}
		return worker.finish(job, failure)
	}
	if send(fmt.Sprintf("%.2000s", text), retryIn) == nil {
		return
	}
	short := fmt.Sprintf("%.100s", text)
	if refusal := send(short, retryIn); refusal != nil && send(fmt.Sprintf("%.1500s (invalid RetryIn: %v)", text, refusal), 0) != nil {
		send(short, 0)
	}
}

// finish keeps the outcome until the cluster has it, also while its store or disk is full. It returns the reason if the
// outcome can never be stored. The token counts only once, so this needs no idempotency key.
func (worker *sidecarWorker) finish(job *Job, outcome Change, changes ...Change) (refusal error) {
	defer func() {
		if reason := recover(); reason != nil { // from a MarshalJSON of the application
			refusal = fmt.Errorf("panic: %v", reason)
		}
	}()
	outcome["finishJob"], outcome["queue"], outcome["token"] = job.ID, job.Queue, job.Token
	body, err := json.Marshal(map[string]any{"then": append([]Change{outcome}, changes...)})
	if err != nil {
		return err
	}
	for isReported := false; ; isReported = true {
		err := worker.session.sidecar.call("POST", "/v1/transactions", nil, body, &struct{}{})
		problem := &Problem{}
		errors.As(err, &problem)
		switch {
		case err == nil:
			return nil
		case problem.Code == "job-finished" || problem.Code == "job-passed-on":
			for _, change := range changes {
				if change["finishJob"] != nil {
					return err // This may be about the other job. If it is not, the failure that follows is refused too.
				}
			}
			return nil
		case problem.Status == 400 || problem.Status == 413 || problem.Succeeded != nil && problem.Status != 507:
			return err
		case worker.session.ctx.Err() != nil:
			log.Printf("The session has ended before the job %q in %s was finished: %v", job.ID, job.Queue, err)
			return nil
		case !isReported:
			log.Printf("Cannot finish the job %q in %s yet, so its outcome is kept: %v", job.ID, job.Queue, err)
		}
		time.Sleep(500 * time.Millisecond)
	}
}

// Lock waits in line, and holds the lock until work returns. The context of work ends when the lock is lost: stop at
// once. The fencing token grows with every holder. The error is that of work or of the context, or has the code
// "lock-lost", or "lock-held" after wait. That may be 0 or Forever.
func (sidecar *Sidecar) Lock(ctx context.Context, name string, wait time.Duration, work func(ctx context.Context, fencingToken int64) error) error {
	path, query := "/v1/locks/"+url.PathEscape(name), url.Values{}
	if wait <= 0 {
		query.Set("wait", "0s")
		wait = 30 * time.Second // The sidecar refuses at once, so this only limits the wait for its answer.
	}
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	for {
		session := sidecar.openSession(path, query)
		held, lost := make(chan int64), make(chan error, 1)
		workCtx, cancel := context.WithCancel(ctx)
		go func() {
			defer cancel()
			lost <- session.guardLock(path, held)
		}()
		var err error
		select {
		case token := <-held:
			defer session.close()
			if err := work(workCtx, token); len(lost) == 0 {
				return err
			}
			return &Problem{Status: 409, Code: "lock-lost", Detail: fmt.Sprintf("The lock %q was lost during the work", name)}
		case err = <-lost: // Without a refusal, only the place in the line was lost.
		case <-ctx.Done():
			err = ctx.Err()
		case <-timeout.C:
			err = &Problem{Status: 409, Code: "lock-held", Detail: fmt.Sprintf("The lock %q was not free in time", name)}
			if session.id() == "" {
				err = &Problem{Status: 503, Detail: fmt.Sprintf("The sidecar did not answer in time for the lock %q", name)}
			}
		}
		session.close()
		if err != nil {
			return err
		}
	}
}

// guardLock offers the token while the lock is valid. It returns when the lock is lost, even if the sidecar hangs.
func (session *sidecarSession) guardLock(path string, held chan<- int64) error {
	var token, untilMs int64
	wasInterrupted := false
	// After a pause of this process, the stream must be read first. A single wait could pass during the pause, so the
	// last half second has several short ones.
	for waits := 0; waits < 10; {
		var offer chan<- int64
		var late <-chan time.Time
		left := time.Duration(untilMs-monotonicMs()-500) * time.Millisecond
		if token != 0 && left > 0 {
			offer, late = held, time.After(left)
		} else if held == nil {
			late = time.After(30 * time.Millisecond)
		}
		select {
		case offer <- token:
			held = nil
		case <-late:
			waits++
		case <-session.ctx.Done():
			return nil
		case event := <-session.events:
			switch event.name {
			case "alive":
				untilMs, waits = event.UntilMs, 0
			case "pong":
				if event.Ping+event.ValidMs > untilMs {
					untilMs, waits = event.Ping+event.ValidMs, 0
				}
			case "held":
				token = event.FencingToken
			case "interrupted":
				wasInterrupted = true
			case "synced": // A claim that still waits keeps its place when it is repeated.
				isMissing := wasInterrupted && len(event.Locks) == 0
				if isMissing && (token != 0 || session.try("POST", path+"?session="+session.id()) != nil) {
					return nil
				}
			case "lost", "released", "ended":
				return event.refusal
			}
		}
	}
	return nil
}

// sidecarSession is the stream of one lock or one worker. Closing it frees what it holds, so it stays open until the
// work has stopped.
type sidecarSession struct {
	sidecar *Sidecar
	ctx     context.Context
	cancel  context.CancelFunc
	events  chan sessionEvent
	secret  atomic.Value
	pings   bool
}

// sessionEvent has the fields of all events. Besides those of the sidecar, there is "interrupted".
type sessionEvent struct {
	Job
	name                                 string
	refusal                              error
	Pings                                bool
	NowMs                                float64
	UntilMs, Ping, ValidMs, FencingToken int64
	Locks                                []struct{}
	Jobs                                 []jobAttempt
}

// openSession connects in the background, and continues the session after a restart of the sidecar.
func (sidecar *Sidecar) openSession(path string, query url.Values) *sidecarSession {
	session := &sidecarSession{sidecar: sidecar, events: make(chan sessionEvent), pings: sidecar.Pings.Load()}
	session.ctx, session.cancel = context.WithCancel(context.Background())
	host, _ := os.Hostname()
	query.Set("label", fmt.Sprint(host, " pid ", os.Getpid()))
	go func(target string) {
		for session.ctx.Err() == nil {
			if err := session.connect(target); CodeOf(err) == "session-ended" {
				session.emit(sessionEvent{name: "ended"})
			} else if isFinal(err) {
				session.emit(sessionEvent{name: "ended", refusal: err})
			} else if session.id() != "" {
				target = "/v1/sessions?session=" + session.id()
				session.emit(sessionEvent{name: "interrupted"})
				sleepWithin(session.ctx, 100*time.Millisecond)
			} else if session.ctx.Err() == nil {
				log.Printf("Cannot open %s yet: %v", path, err)
				sleepWithin(session.ctx, time.Second)
			}
		}
	}(path + "?" + query.Encode())
	return session
}

func (session *sidecarSession) connect(path string) error {
	ctx, cancel := context.WithCancel(session.ctx)
	defer cancel()
	idle := time.AfterFunc(15*time.Second, cancel)
	defer idle.Stop()
	extend := func() {
		if session.id() != "" && idle.Stop() && session.pings {
			idle.Reset(3 * time.Second) // Only a session with pings outlives a connection that this side closes.
		}
	}
	extend()
	beforeMs, header := monotonicMs(), http.Header{"Accept": {"text/event-stream"}}
	return session.sidecar.stream(ctx, "POST", fmt.Sprint(path, "&pings=", session.pings), header, func(fields map[string]string) {
		event := sessionEvent{name: fields["event"]}
		if json.Unmarshal([]byte(fields["data"]), &event) != nil {
			return
		}
		switch event.name {
		case "session":
			session.secret.Store(event.ID)
			if session.pings = event.Pings; session.pings {
				go session.ping(ctx)
			} else if nowMs := int64(event.NowMs); nowMs < beforeMs-1000 || nowMs > monotonicMs() {
				session.sidecar.Pings.Store(true) // The sidecar has another clock, so its "alive" means nothing here.
				event.name = "ended"
			}
		case "replaced":
			event.name = "ended"
		}
		extend()
		session.emit(event)
	})
}

// ping numbers each ping with the time at which it is sent.
func (session *sidecarSession) ping(ctx context.Context) {
	for ; ctx.Err() == nil; sleepWithin(ctx, time.Second) {
		go session.try("POST", fmt.Sprint("/v1/sessions/", session.id(), "/ping?number=", monotonicMs()))
	}
}

func (session *sidecarSession) emit(event sessionEvent) {
	select {
	case session.events <- event:
	case <-session.ctx.Done():
	}
}

// id is empty until the sidecar has answered.
func (session *sidecarSession) id() string {
	id, _ := session.secret.Load().(string)
	return id
}

func (session *sidecarSession) try(method, path string) error {
	ctx, cancel := context.WithTimeout(session.ctx, 5*time.Second)
	defer cancel()
	return session.sidecar.callWithin(ctx, method, path, nil, nil, &struct{}{})
}

func (session *sidecarSession) close() {
	if session.id() != "" {
		session.try("DELETE", "/v1/sessions/"+session.id())
	}
	session.cancel()
}

// nanotime reads CLOCK_MONOTONIC, in which the sidecar states how long locks are valid. Package time hides its value.
//
//go:linkname nanotime runtime.nanotime
func nanotime() int64

func monotonicMs() int64 { return nanotime() / 1e6 }

func sleepWithin(ctx context.Context, duration time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(duration):
	}
}

func durationText(duration time.Duration) string {
	if duration == Forever {
		return "never"
	}
	return fmt.Sprint(duration.Milliseconds(), "ms")
}

// Problem is an error of the sidecar. Unless Outcome is "not_applied", the command may take effect.
type Problem struct {
	Status                int
	Code, Detail, Outcome string
	Succeeded             *bool // false if the store has refused the change, and otherwise nil
}

func (problem *Problem) Error() string { return problem.Detail }

// CodeOf returns the code of a *Problem, and "" for any other error.
func CodeOf(err error) string {
	problem := &Problem{}
	errors.As(err, &problem)
	return problem.Code
}

// isFinal says whether a repeated request would get the same error.
func isFinal(err error) bool {
	problem, isProblem := err.(*Problem)
	return isProblem && (problem.Status < 500 && problem.Status != 429 || problem.Succeeded != nil || problem.Code == "result-unknown")
}

func pathOf(key string) string { return "/v1/kv/" + url.PathEscape(key) }

// keyCounter numbers idempotency keys. The cluster keeps only its last key, so it serves one call at a time.
type keyCounter struct {
	name   [16]byte
	number int64
}

func (counter *keyCounter) next() string {
	counter.number++
	return fmt.Sprintf("~%x.%d.%[2]d", counter.name, counter.number)
}

func (sidecar *Sidecar) write(method, path string, value any, ifIndex int64, key string, answer any) error {
	if key == "" {
		var counter keyCounter
		select {
		case counter = <-sidecar.counters:
		default:
			rand.Read(counter.name[:])
		}
		key = counter.next()
		defer func() {
			select {
			case sidecar.counters <- counter:
			default:
			}
		}()
	}
	header := http.Header{"Idempotency-Key": {key}}
	if ifIndex == 0 {
		header.Set("If-None-Match", "*")
	} else if ifIndex != AnyIndex {
		header.Set("If-Match", fmt.Sprintf("%q", strconv.FormatInt(ifIndex, 10)))
	}
	if method == "DELETE" {
		return sidecar.call(method, path, header, nil, answer)
	}
	body, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return sidecar.call(method, path, header, body, answer)
}

// request makes one attempt, and passes the body of a successful answer to read.
func (sidecar *Sidecar) request(ctx context.Context, method, path string, header http.Header, body []byte, read func(io.Reader) error) error {
	request, err := http.NewRequestWithContext(ctx, method, sidecar.url+path, bytes.NewReader(body))
	if err != nil {
		return &Problem{Status: 400, Detail: err.Error(), Outcome: "not_applied"}
	}
	if header != nil {
		request.Header = header.Clone()
	}
	if body != nil {
		request.Header.Set("Content-Type", "application/json")
	}
	if sidecar.token != "" {
		request.Header.Set("Authorization", "Bearer "+sidecar.token)
	}
	response, err := sidecar.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode < 300 {
		return read(response.Body)
	}
	// The answer may be the error page of a proxy, which does not know whether the request has taken effect.
	problem := &Problem{Detail: "The sidecar or a proxy before it answered " + response.Status, Outcome: "unknown"}
	json.NewDecoder(response.Body).Decode(problem)
	problem.Status = response.StatusCode
	return problem
}

// stream passes on the fields of each complete server-sent event, until the connection ends.
func (sidecar *Sidecar) stream(ctx context.Context, method, path string, header http.Header, take func(map[string]string)) error {
	return sidecar.request(ctx, method, path, header, nil, func(body io.Reader) error {
		for reader, event := bufio.NewReader(body), map[string]string{}; ; {
			line, err := reader.ReadString('\n')
			if err != nil {
				return err
			}
			if line = strings.TrimRight(line, "\r\n"); line != "" {
				name, value, _ := strings.Cut(line, ":")
				event[name] = strings.TrimPrefix(value, " ")
				continue
			}
			take(event)
			event = map[string]string{}
		}
	})
}

func (sidecar *Sidecar) call(method, path string, header http.Header, body []byte, answer any) error {
	return sidecar.callWithin(context.Background(), method, path, header, body, answer)
}

func (sidecar *Sidecar) callWithin(ctx context.Context, method, path string, header http.Header, body []byte, answer any) error {
	outcome := "not_applied"
	for start, wait := time.Now(), 50*time.Millisecond; ; {
		var text []byte
		attempt, cancel := context.WithTimeout(ctx, 15*time.Second)
		err := sidecar.request(attempt, method, path, header, body, func(body io.Reader) (err error) {
			text, err = io.ReadAll(body)
			return err
		})
		cancel()
		if err == nil {
			decoder := json.NewDecoder(bytes.NewReader(text))
			decoder.UseNumber()
			return decoder.Decode(answer)
		}
		problem, isProblem := err.(*Problem)
		if !isProblem {
			problem = &Problem{Status: 503, Detail: "The sidecar did not answer: " + err.Error(), Outcome: "unknown"}
		}
		if problem.Outcome == "not_applied" {
			problem.Outcome = outcome // An earlier attempt may be in the log, although this one was refused.
		}
		outcome = problem.Outcome
		if isFinal(problem) || ctx.Err() != nil || time.Since(start)+wait > 30*time.Second {
			return problem
		}
		sleepWithin(ctx, wait)
		if wait < time.Second {
			wait *= 2
		}
	}
}

// ServeHTTP answers the hooks. Mount it at /raft/.
func (app *App[State]) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	hook, position := r.Method+" "+path.Base(r.URL.Path), r.Header.Get("raft-position")
	limit := int64(32 << 20) // No batch of a sidecar is larger.
	// The signature of a snapshot covers only its position, because the snapshot is a stream of any size.
	isRestore := hook == "PUT snapshot" && isSigned(r.Header, position)
	if isRestore {
		limit = 1 << 40
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if err != nil {
		http.Error(w, err.Error(), http.StatusRequestEntityTooLarge)
		return
	}
	if !isRestore && !isSigned(r.Header, string(body)) {
		http.Error(w, "The request is not signed with APP_SECRET", http.StatusUnauthorized)
		return
	}
	app.mutex.Lock()
	status, answer := app.answer(hook, body, position)
	text, err := json.Marshal(answer)
	w.Header().Set("raft-position", strconv.FormatInt(app.position, 10))
	app.mutex.Unlock()
	if err != nil {
		status, text = 500, []byte(err.Error())
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	w.WriteHeader(status)
	w.Write(text)
}

func (app *App[State]) answer(hook string, body []byte, position string) (status int, answer any) {
	defer func() {
		// net/http would continue with a half-changed state. A new process gets the whole state from the sidecar.
		if reason := recover(); reason != nil {
			log.Fatalf("%v\n%s", reason, debug.Stack())
		}
	}()
	switch hook {
	case "GET position":
		return 200, map[string]any{"position": app.position}
	case "POST apply":
		return app.applyBatch(body)
	case "POST snapshot":
		return 200, app.state
	case "PUT snapshot":
		var state State
		index, err := strconv.ParseInt(position, 10, 64)
		if err != nil || json.Unmarshal(body, &state) != nil {
			return 400, "This is not a snapshot of this application"
		}
		app.state, app.position = state, index
		return 200, nil
	}
	return 404, "There is no such hook"
}

func (app *App[State]) applyBatch(body []byte) (status int, answer any) {
	var batch struct {
		After    int64
		Commands []Command
	}
	if err := json.Unmarshal(body, &batch); err != nil || len(batch.Commands) == 0 {
		return 400, fmt.Sprint("This is not a batch: ", err)
	}
	for last, i := batch.After, 0; i < len(batch.Commands); i++ {
		if batch.Commands[i].Index <= last {
			return 400, "The commands are not in order"
		}
		last = batch.Commands[i].Index
	}
	if batch.After != app.position {
		return 409, map[string]any{"position": app.position}
	}
	results := []json.RawMessage{}
	for _, command := range batch.Commands {
		result := app.apply(app.state, command)
		if reason, isRejected := result.(Rejection); isRejected {
			return 422, map[string]any{"index": command.Index, "reason": reason}
		}
		text, _ := json.Marshal(result) // The next command may change what the result refers to.
		results, app.position = append(results, text), command.Index
	}
	return 200, map[string]any{"results": results}
}

// isSigned checks Standard Webhooks: one signature must match one secret, and be at most five minutes old.
func isSigned(header http.Header, content string) bool {
	secrets := strings.Fields(strings.ReplaceAll(os.Getenv("APP_SECRET"), ",", " "))
	seconds, err := strconv.ParseInt(header.Get("webhook-timestamp"), 10, 64)
	isRecent := err == nil && time.Since(time.Unix(seconds, 0)).Abs() <= 5*time.Minute
	for _, secret := range secrets {
		key, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(secret, "whsec_"))
		hash := hmac.New(sha256.New, key)
		fmt.Fprintf(hash, "%s.%d.%s", header.Get("webhook-id"), seconds, content)
		wanted := "v1," + base64.StdEncoding.EncodeToString(hash.Sum(nil))
		for _, given := range strings.Fields(header.Get("webhook-signature")) {
			if isRecent && hmac.Equal([]byte(given), []byte(wanted)) {
				return true
			}
		}
	}
	return len(secrets) == 0
}

// Serve answers requests until SIGTERM, and then finishes those in progress. Only this machine can connect, because
// without APP_SECRET the hooks trust every caller.
func Serve(port int, handler http.Handler) {
	listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		log.Fatal(err)
	}
	var inProgress sync.RWMutex
	serve := func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/raft/") {
			if !inProgress.TryRLock() {
				http.Error(w, "This server is shutting down", http.StatusServiceUnavailable)
				return
			}
			defer inProgress.RUnlock()
		}
		handler.ServeHTTP(w, r)
	}
	server := &http.Server{Handler: http.HandlerFunc(serve), ReadHeaderTimeout: time.Minute}
	go server.Serve(listener)
	fmt.Println("http://" + listener.Addr().String())
	stop, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	<-stop.Done()
	inProgress.Lock() // Requests in progress wait for results of apply, so the hooks stay open until then.
	server.Shutdown(context.Background())
}
