// A worker as the application sees it: its start, and its stop.

package raftsidecar

import (
	"context"
	"time"
)

const (
	maxSlots = 10_000
	// All three together are less than the 30 s that Kubernetes gives a process.
	defaultGrace    = 20 * time.Second
	abortPatience   = time.Second
	releasePatience = 5 * time.Second
)

// WorkOptions may be empty.
type WorkOptions struct {
	// Slots is the number of jobs at a time. The default is 1.
	Slots int
	// Grace is the time for running jobs when the worker stops. The default is 20 s, and None gives no time.
	Grace time.Duration
	// OnError replaces that of the client for the errors of these jobs.
	OnError OnError
	Around  Around
	// Version is that of a workflow, from 1. Raise it whenever the steps or waits change. Each job keeps the version with
	// which it began, and is held if the handler leaves its path. The default is 1.
	Version int
}

type workerState int

const (
	workerStarting workerState = iota
	workerWorking
	workerStopping
	workerStopped
)

// Worker runs the jobs of one queue. Its fields are guarded by the mutex of the session.
type Worker struct {
	all      *workers
	queue    *localQueue
	values   context.Context
	handler  RawHandler
	report   OnError
	slots    int
	grace    time.Duration
	version  int
	patience patience
	spoiled  spoiledJobs

	state    workerState
	wasReady bool
	// refusal says why the worker has ended without being asked to.
	refusal *Error
	stopped chan struct{}
	// running has the attempts whose handlers run, and unfinished those that the worker still waits for.
	running, unfinished map[*attempt]bool
	// warned has the code and the step of each warning that it has given.
	warned []string
}

// Work runs the handler for each job until the context ends, and then stops like Worker.Stop. After such a stop it
// returns nil. For SIGTERM, give it a context of signal.NotifyContext. Handlers get the values of the context.
func (q Queue[Data, Result]) Work(ctx context.Context, options WorkOptions, handler Handler[Data, Result]) error {
	return q.Start(ctx, options, handler).Wait()
}

// Start is like Work, but returns at once. Ready and Wait return its errors, and OnError gets a refusal too.
func (q Queue[Data, Result]) Start(ctx context.Context, options WorkOptions, handler Handler[Data, Result]) *Worker {
	all := q.client.workers
	w := &Worker{all: all, values: valuesOf{ctx}, report: q.client.caller.report, slots: options.Slots, grace: options.Grace}
	w.handler, w.stopped = options.Around.wrap(Raw(handler)), make(chan struct{})
	w.running, w.unfinished = map[*attempt]bool{}, map[*attempt]bool{}
	w.version = options.Version
	if options.OnError != nil {
		w.report = reporterOf(options.OnError, q.client.caller.logger)
	}
	if w.slots == 0 {
		w.slots = 1
	}
	if w.version == 0 {
		w.version = 1
	}
	if w.grace == 0 {
		w.grace = defaultGrace
	}
	if refusal := w.enter(ctx, q.name, handler != nil); refusal != nil {
		w.report(refusal, nil)
	}
	return w
}

// enter returns why the worker cannot begin, or nil.
func (w *Worker) enter(ctx context.Context, queue string, hasHandler bool) *Error {
	all := w.all
	all.session.mutex.Lock()
	defer all.session.mutex.Unlock()
	switch {
	case !hasHandler:
		w.refusal = invalid("Cannot work without a handler: give a function")
	case w.slots < 1 || w.slots > maxSlots:
		w.refusal = invalid("Cannot work with %d slots: give a number from 1 to %d", w.slots, maxSlots)
	case w.version < 0 || int64(w.version) > maxVersion:
		w.refusal = invalid("Cannot work with the version %d: give a whole number from 1", w.version)
	case all.isClosed:
		w.refusal = closedError()
	case ctx.Err() == nil:
		w.refusal = all.session.enter()
		if w.refusal == nil {
			w.begin(ctx, queue)
			return nil
		}
	}
	w.state = workerStopped
	close(w.stopped)
	return w.refusal
}

func (w *Worker) begin(ctx context.Context, queue string) {
	w.queue = w.all.queueOf(queue)
	w.queue.workers[w] = true
	w.all.offer(w.queue)
	go func() {
		select {
		case <-ctx.Done():
			w.Stop(context.Background())
		case <-w.stopped:
		}
	}()
}

// Ready waits until the cluster knows the worker. It fails if the worker is refused, or stops before that.
func (w *Worker) Ready(ctx context.Context) error {
	session := w.all.session
	session.mutex.Lock()
	defer session.mutex.Unlock()
	switch {
	case !session.waitUntil(ctx, never(), func() bool { return w.state != workerStarting }):
		return interrupted(ctx, "")
	case w.wasReady:
		return nil
	case w.refusal != nil:
		return w.refusal
	}
	return stoppedError()
}

// Wait returns when the worker has stopped. Its error is nil unless the worker was refused, or the client was closed.
func (w *Worker) Wait() error {
	<-w.stopped
	return w.refusal.orNil()
}

// Stop takes no more jobs, and waits for those that run. After the grace, or when this context ends, it ends their
// contexts. It releases each job when its handler has returned, or after one more second.
func (w *Worker) Stop(ctx context.Context) {
	w.all.session.mutex.Lock()
	lost := w.stop(ctx, w.grace)
	w.all.session.mutex.Unlock()
	w.finishStop(lost)
}

// abandon stops without a grace. It needs the mutex, and returns at once.
func (w *Worker) abandon(reason *Error) {
	w.refusal, w.state = reason, workerStopping
	w.all.offer(w.queue)
	go func() {
		// The application may never ask a worker from Start for its error.
		if !reason.has(ErrClosed) {
			w.report(reason, nil)
		}
		w.all.session.mutex.Lock()
		lost := w.stop(context.Background(), 0)
		w.all.session.mutex.Unlock()
		w.finishStop(lost)
	}()
}

func stoppedError() *Error { return newError(ErrWorkerStopped, "The worker has stopped") }

// stop needs the mutex. It returns the jobs whose outcomes did not arrive, or nil if another call has ended the worker.
func (w *Worker) stop(ctx context.Context, grace time.Duration) (lost []*RawJob) {
	session := w.all.session
	if w.state < workerStopping {
		w.state = workerStopping
		w.all.offer(w.queue)
	}
	session.notify()
	wait := func(ctx context.Context, limit time.Duration, holds func() bool) {
		session.waitUntil(ctx, time.Now().Add(limit), func() bool { return w.state == workerStopped || holds() })
	}
	wait(ctx, grace, func() bool { return len(w.unfinished) == 0 })
	for a := range w.running {
		if a.state == attemptOpen {
			a.state = attemptAborted
			a.ctx.abort(stoppedError())
		}
	}
	// A job that is released while its handler still tidies up would run twice at the same time.
	wait(context.Background(), abortPatience, func() bool { return len(w.running) == 0 })
	for a := range w.running {
		delete(w.unfinished, a)
		if a.state == attemptAborted {
			w.all.giveBack(a)
		}
	}
	wait(context.Background(), releasePatience, func() bool { return len(w.unfinished) == 0 && !w.queue.isOffering })
	if w.state == workerStopped {
		return nil
	}
	w.state, lost = workerStopped, []*RawJob{}
	for a := range w.unfinished {
		if a.state == attemptFinishing {
			lost = append(lost, a.job)
		}
	}
	delete(w.queue.workers, w)
	w.all.forgetIfUnused(w.queue)
	session.leave()
	session.notify()
	return lost
}

// finishStop reports before the worker counts as stopped, because the process may end then.
func (w *Worker) finishStop(lost []*RawJob) {
	if lost == nil {
		<-w.stopped
		return
	}
	const message = "The worker has stopped before the sidecar accepted the outcome, so the job may run again"
	for _, job := range lost {
		w.report(newError(ErrWorkerStopped, message), job)
	}
	close(w.stopped)
}
