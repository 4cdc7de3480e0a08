// The workers of a client. The cluster knows one number of slots per queue and session, so this file shares the jobs
// among the workers. A handler takes its slot until it returns, even if its job was cancelled.

package raftsidecar

import (
	"context"
	"strconv"
	"time"
)

const (
	hangsAfter      = 3 * time.Second
	offerAgainAfter = 5 * time.Second
)

// workers is guarded by the mutex of the session. Methods for its events are called with it.
type workers struct {
	session      *session
	transactions *transactions
	queues       map[string]*localQueue
	attempts     map[attemptKey]*attempt
	// known has the attempts that a new stream may repeat, even after the answer to their finish has arrived.
	known    map[attemptKey]bool
	isClosed bool
}

type localQueue struct {
	name    string
	workers map[*Worker]bool
	// surplus has jobs that found no free slot. They are released as soon as the cluster knows the lower number of slots.
	surplus []*attempt
	// The requests that set the slots are sent one after the other.
	isOffering, isOfferWanted bool
	// An offer without an answer must be repeated on the next stream, even without a worker.
	isAnswered bool
}

func newWorkers(s *session, t *transactions) *workers {
	s.workers = &workers{session: s, transactions: t, queues: map[string]*localQueue{}}
	s.workers.attempts, s.workers.known = map[attemptKey]*attempt{}, map[attemptKey]bool{}
	return s.workers
}

// close lets workers that are stopping keep their grace, and gives the others none.
func (ws *workers) close() {
	ws.session.mutex.Lock()
	ws.isClosed = true
	all := ws.all()
	for _, w := range all {
		if w.state < workerStopping {
			w.abandon(closedError())
		}
	}
	ws.session.mutex.Unlock()
	for _, w := range all {
		<-w.stopped
	}
}

func (ws *workers) all() (all []*Worker) {
	for _, queue := range ws.queues {
		for w := range queue.workers {
			all = append(all, w)
		}
	}
	return all
}

func (ws *workers) queueOf(name string) *localQueue {
	if ws.queues[name] == nil {
		ws.queues[name] = &localQueue{name: name, workers: map[*Worker]bool{}}
	}
	return ws.queues[name]
}

func (ws *workers) forgetIfUnused(queue *localQueue) {
	if queue.isAnswered && !queue.isOffering && len(queue.workers) == 0 {
		delete(ws.queues, queue.name)
	}
}

// Events of the session

func (ws *workers) take(text []byte) *Error {
	job, err := parseJob(text)
	if err != nil {
		return err
	}
	a := &attempt{all: ws, job: &job.RawJob, openWaits: job.Waits, key: attemptKey{job.Queue, job.ID, job.Token}}
	a.isLast, a.pin = job.LastAttempt, pinIn(a.job)
	if job.RunLeftMs != nil {
		a.runEnd = time.Now().Add(time.Duration(*job.RunLeftMs) * time.Millisecond)
	}
	if ws.attempts[a.key] != nil || ws.known[a.key] {
		return nil
	}
	ws.attempts[a.key] = a
	if queue := ws.queueOf(a.key.Queue); !ws.start(queue, a) {
		queue.surplus = append(queue.surplus, a)
		ws.offer(queue)
	}
	return nil
}

func (ws *workers) cancelled(key attemptKey, why string) {
	a := ws.attempts[key]
	if a == nil {
		go ws.freePlace(key)
		return
	}
	reason := newError(ErrJobCancelled, "The job was cancelled")
	switch why {
	case "timed-out":
		reason = timedOutError()
	case "passed-on":
		reason = newError(ErrJobPassedOn, "The job gives up its slot because the store is full, and runs again later")
	}
	a.drop(attemptCancelled, reason)
	ws.session.notify()
	time.AfterFunc(hangsAfter, func() {
		ws.session.mutex.Lock()
		hangs := a.worker != nil && a.worker.running[a] && !a.steps.hasWorkEnded.Load()
		ws.session.mutex.Unlock()
		// The cluster sees only that the worker offers fewer slots, so nothing else can name the cause.
		if hangs {
			const advice = "but its handler has not returned, and keeps its slot: return when the context ends"
			a.report(newError(reason.Code, "%s, %s", reason.Message, advice))
		}
	})
	// The next job must not be sent to a slot that this handler still takes.
	if a.worker != nil && a.worker.running[a] {
		ws.offer(ws.queueOf(key.Queue))
	}
}

func (ws *workers) interrupted() {
	for key := range ws.attempts {
		ws.known[key] = true
	}
}

func (ws *workers) synced(held []attemptKey) {
	known := map[attemptKey]bool{}
	for _, key := range held {
		if ws.known[key] {
			known[key] = true
		}
	}
	ws.known = known
	for key, a := range ws.attempts {
		if !known[key] {
			a.drop(attemptCancelled, passedOnError())
		}
	}
	for _, queue := range ws.queues {
		ws.offer(queue)
	}
}

// ended lets outcomes continue on their way. A session that this client has given up may still count for the cluster.
func (ws *workers) ended(reason *Error) {
	for key, a := range ws.attempts {
		if a.state == attemptFinishing && ws.session.caller.nodes.areSeveral() {
			delete(ws.attempts, key)
		} else {
			a.drop(attemptOver, reason)
		}
	}
}

// refused ends only workers that have never worked.
func (ws *workers) refused(err *Error) {
	for _, w := range ws.all() {
		if w.state == workerStarting {
			w.abandon(err)
		}
	}
}

func timedOutError() *Error {
	return &Error{Code: ErrJobTimedOut, Message: "The job has run longer than maxRun allows", isTimeUp: true}
}

func passedOnError() *Error { return newError(ErrJobPassedOn, "The job was cancelled or passed on") }

// Jobs

// start returns false if no worker has a free slot.
func (ws *workers) start(queue *localQueue, a *attempt) bool {
	// The cluster sees one worker for each process, so it cannot choose among the versions within one.
	if a.worker = queue.freest(a.pin.Version); a.worker == nil {
		a.worker = queue.freest(1)
	}
	if a.worker == nil {
		return false
	}
	if a.runEnd.IsZero() {
		a.ctx = newAbortable(a.worker.values)
	} else {
		a.ctx = newRunContext(a.worker.values, a.runEnd)
	}
	a.worker.running[a], a.worker.unfinished[a] = true, true
	go ws.run(a)
	return true
}

func (q *localQueue) freest(leastVersion int) (freest *Worker) {
	most := 0
	for w := range q.workers {
		if free := w.slots - len(w.running); w.state < workerStopping && free > most && w.version >= leastVersion {
			freest, most = w, free
		}
	}
	return freest
}

// growStack enlarges the stack of a new goroutine while it is empty. Growing it step by step, inside the decoder of
// JSON, would take a quarter of a worker's time.
//
//go:noinline
func growStack(at int) byte {
	var frame [6 << 10]byte
	return frame[at]
}

func (ws *workers) run(a *attempt) {
	growStack(0)
	if !a.is(attemptOpen) {
		ws.complete(a, nil)
		return
	}
	if a.version = a.chooseVersion(); a.version > a.worker.version {
		ws.complete(a, a.forNewerWorker())
		return
	}
	a.givenData = a.job.Data
	if hold := a.worker.spoiled.holdOf(a); hold != nil {
		ws.complete(a, hold)
		return
	}
	a.findMissingCalls()
	own := &scope{attempt: a, changes: &finishChanges{}}
	var result any
	var err error = errGoexit
	// A deferred call also runs after runtime.Goexit, and costs less than a goroutine for the handler.
	defer func() { ws.complete(a, a.outcomeOf(own, result, err)) }()
	err = protect(func() (err error) {
		result, err = callHandler(context.WithValue(a.ctx, scopeKey{}, own), a.worker.handler, a.job)
		return err
	})
}

func (ws *workers) complete(a *attempt, result *outcome) {
	mutex, w := &ws.session.mutex, a.worker
	defer a.ctx.cancel()
	mutex.Lock()
	defer mutex.Unlock()
	delete(w.running, a)
	if w.state == workerStopping {
		ws.session.notify()
	}
	if a.state == attemptOpen && result != nil {
		a.finish(result)
	} else if w.state < workerStopping {
		ws.offer(w.queue)
	}
	switch a.state {
	case attemptOver, attemptCancelled:
		ws.forget(a)
	case attemptOpen, attemptAborted:
		ws.giveBack(a)
	}
	delete(w.unfinished, a)
	if w.state == workerStopping {
		ws.session.notify()
	}
}

// giveBack releases the job after the lower number of slots, because it would otherwise come straight back.
func (ws *workers) giveBack(a *attempt) {
	queue := ws.queueOf(a.key.Queue)
	a.state = attemptFinishing
	queue.surplus = append(queue.surplus, a)
	ws.offer(queue)
}

// forget is for when the handler has returned, or will never start. It may release the mutex meanwhile.
func (ws *workers) forget(a *attempt) {
	hasPlace := a.state == attemptCancelled
	a.state = attemptOver
	if hasPlace {
		ws.session.mutex.Unlock()
		ws.freePlace(a.key)
		ws.session.mutex.Lock()
	}
	delete(ws.attempts, a.key)
}

// freePlace tells the cluster that the work of a cancelled attempt has stopped, so that the next job of its group may
// start. The answer is always a refusal. Without this call, the cluster frees the place after 10 s.
func (ws *workers) freePlace(key attemptKey) {
	ctx, cancel := context.WithTimeout(context.Background(), releasePatience)
	defer cancel()
	ws.transactions.send(ctx, (&outcome{kind: outcomeReleased}).transactionOf(key), sending{isOfAttempt: true})
}

// passOn starts a job that found no free slot before, or releases it.
func (ws *workers) passOn(queue *localQueue, a *attempt) {
	ws.session.mutex.Lock()
	defer ws.session.mutex.Unlock()
	if a.state == attemptOpen && ws.start(queue, a) {
		return
	}
	if a.state == attemptOpen || a.state == attemptFinishing {
		a.finish(&outcome{kind: outcomeReleased})
	}
	ws.forget(a)
}

// Slots

func (ws *workers) offer(queue *localQueue) {
	queue.isOfferWanted = true
	if queue.isOffering {
		return
	}
	queue.isOffering = true
	go func() {
		ws.session.mutex.Lock()
		defer ws.session.mutex.Unlock()
		for queue.isOfferWanted {
			queue.isOfferWanted = false
			ws.setSlots(queue)
		}
		queue.isOffering = false
		ws.forgetIfUnused(queue)
		ws.session.notify()
	}()
}

// setSlots releases the mutex while it waits.
func (ws *workers) setSlots(queue *localQueue) {
	mutex, surplus, slots := &ws.session.mutex, queue.surplus, 0
	queue.surplus = nil
	var offered []*Worker
	for w := range queue.workers {
		if w.state < workerStopping {
			offered, slots = append(offered, w), slots+w.usableSlots()
		}
	}
	r := newRequest("POST", "/v1/jobs/*/work", queue.name).with("slots", strconv.Itoa(slots))
	// The key keeps a late copy of this request from undoing the next one.
	r.key = randomName()
	mutex.Unlock()
	isKnown, err := ws.session.request(r)
	mutex.Lock()
	queue.isAnswered = isKnown || err != nil
	mustRepeat := false
	for _, w := range offered {
		switch {
		case w.state == workerStarting && isKnown:
			w.state, w.wasReady = workerWorking, true
		case w.state == workerStarting && err != nil:
			w.abandon(err)
		case w.state == workerWorking && err != nil:
			mustRepeat = true
		}
	}
	ws.session.notify()
	if mustRepeat {
		go ws.session.caller.report(err, nil)
		time.AfterFunc(offerAgainAfter, func() {
			mutex.Lock()
			defer mutex.Unlock()
			ws.offer(ws.queueOf(queue.name))
		})
	}
	mutex.Unlock()
	inParallel(surplus, func(a *attempt) { ws.passOn(queue, a) })
	mutex.Lock()
}

// usableSlots leaves out handlers that continue without their jobs, because the cluster does not know of them.
func (w *Worker) usableSlots() int {
	slots := w.slots
	for a := range w.running {
		if a.state != attemptOpen {
			slots--
		}
	}
	return slots
}
