// The calls of Result share one stream, on which the sidecar sends each job when it ends. Whatever the stream cannot
// answer goes back to the call, which then reads the job itself and so gets the exact error.

package raftsidecar

import (
	"context"
	"encoding/json"
	"strconv"
	"sync"
	"time"
)

const (
	maxWaitsPerRequest = 1000
	// A caller that waits for one job after the other keeps its connection.
	waitsIdleTime = time.Second
	// A proxy may refuse or buffer the stream, until its configuration is corrected.
	tryWaitsAgainAfter = time.Minute
	// Without the stream, further calls poll. Otherwise they would take every connection.
	maxWaitingRequests = 32
)

type jobEnd struct {
	State   JobState
	Expired bool
	Error   string
	Result  json.RawMessage
}

type jobWait struct {
	Number int64  `json:"number"`
	Queue  string `json:"queue"`
	ID     string `json:"id"`
	// answer gets nil when the stream cannot tell.
	answer chan *jobEnd
	// isConfirmed: the open stream has said that the job exists.
	isConfirmed bool
}

type waitStream struct {
	ctx    context.Context
	cancel context.CancelFunc
	// request is nil until the sidecar has named the stream.
	request *request
	// The waits that the sidecar has not heard of yet, and those that it should forget.
	toAdd     map[int64]*jobWait
	toRemove  []int64
	isSending bool
}

type jobWaits struct {
	caller          *caller
	waitingRequests chan struct{}

	mutex      sync.Mutex
	waits      map[int64]*jobWait
	lastNumber int64
	stream     *waitStream
	isRunning  bool
	refused    time.Time
	idle       *time.Timer
}

func newJobWaits(c *caller) *jobWaits {
	return &jobWaits{caller: c, waits: map[int64]*jobWait{}, waitingRequests: make(chan struct{}, maxWaitingRequests)}
}

func (ws *jobWaits) untilEnded(ctx context.Context, queue, id string) (*jobEnd, *Error) {
	deadline, route := never(), newRequest("GET", "/v1/jobs/*/*", queue, id)
	if _, has := callDeadlineOf(ctx); has {
		deadline = ws.caller.deadlineOf(ctx)
	}
	if route.err != nil {
		return nil, route.err
	}
	pending := newError(ErrJobPending, "The job %q has not ended yet: wait longer", id)
	pending.isTimeUp = true
	for polls := 0; ; polls++ {
		job, isPending := ws.wait(ctx, deadline, queue, id)
		if isPending {
			return nil, pending
		}
		if job == nil {
			hasWaited, err := false, (*Error)(nil)
			if job, hasWaited, err = ws.read(ctx, deadline, *route); err.has(ErrInterrupted) && ctx.Err() == context.DeadlineExceeded {
				return nil, pending
			} else if err != nil {
				return nil, err
			} else if hasWaited {
				polls = 0
			}
		}
		if job.State.HasEnded() {
			return job, nil
		}
		wait := jitter(polls)
		if wait >= time.Until(deadline) {
			return nil, pending
		}
		pause(ctx, wait)
	}
}

// read lets the sidecar wait for the job if few other requests do.
func (ws *jobWaits) read(ctx context.Context, deadline time.Time, r request) (job *jobEnd, hasWaited bool, err *Error) {
	select {
	case ws.waitingRequests <- struct{}{}:
		hasWaited = true
		defer func() { <-ws.waitingRequests }()
	default:
	}
	job = &jobEnd{}
	err = ws.caller.repeat(ctx, deadline, func(limit time.Duration) *Error {
		if hasWaited {
			r.with("wait", durationText(limit))
		}
		text, err := ws.caller.attempt(ctx, &r, limit)
		if err != nil {
			return err
		}
		return parse(text, job, false)
	})
	return job, hasWaited, err
}

// wait returns no job when the stream cannot tell.
func (ws *jobWaits) wait(ctx context.Context, deadline time.Time, queue, id string) (job *jobEnd, isPending bool) {
	ws.mutex.Lock()
	defer ws.mutex.Unlock()
	if ctx.Err() != nil || time.Until(deadline) <= 0 || time.Since(ws.refused) < tryWaitsAgainAfter {
		return nil, false
	}
	ws.lastNumber++
	own := &jobWait{Number: ws.lastNumber, Queue: queue, ID: id, answer: make(chan *jobEnd, 1)}
	ws.waits[own.Number] = own
	if ws.stream != nil {
		ws.stream.toAdd[own.Number] = own
		ws.sendSoon(ws.stream)
	} else if !ws.isRunning {
		ws.isRunning = true
		go ws.run()
	}
	ws.mutex.Unlock()
	timer := time.NewTimer(time.Until(deadline))
	isAnswered := false
	select {
	case job = <-own.answer:
		isAnswered = true
	case <-timer.C:
	case <-ctx.Done():
	}
	timer.Stop()
	ws.mutex.Lock()
	ws.remove(own, isAnswered)
	return job, !isAnswered && own.isConfirmed && ctx.Err() != context.Canceled
}

func (ws *jobWaits) remove(own *jobWait, isAnswered bool) {
	delete(ws.waits, own.Number)
	stream := ws.stream
	if stream == nil {
		return
	}
	if stream.toAdd[own.Number] == nil && !isAnswered {
		stream.toRemove = append(stream.toRemove, own.Number)
		ws.sendSoon(stream)
	}
	delete(stream.toAdd, own.Number)
	if len(ws.waits) > 0 {
		return
	}
	if ws.idle != nil {
		ws.idle.Stop()
	}
	ws.idle = time.AfterFunc(waitsIdleTime, func() {
		ws.mutex.Lock()
		defer ws.mutex.Unlock()
		if len(ws.waits) == 0 {
			stream.cancel()
		}
	})
}

// answer needs the mutex.
func (ws *jobWaits) answer(number int64, job *jobEnd) {
	if own := ws.waits[number]; own != nil {
		select {
		case own.answer <- job:
		default:
		}
	}
}

// run opens streams for as long as calls wait.
func (ws *jobWaits) run() {
	ws.mutex.Lock()
	defer ws.mutex.Unlock()
	for failures, heard := 0, time.Now(); len(ws.waits) > 0; failures++ {
		own, started := &waitStream{toAdd: map[int64]*jobWait{}}, time.Now()
		own.ctx, own.cancel = context.WithCancel(context.Background())
		for number, one := range ws.waits {
			own.toAdd[number] = one
		}
		ws.stream = own
		ws.mutex.Unlock()
		opened, err := ws.caller.openStream(own.ctx, newRequest("POST", "/v1/job-waits"), openTimeout, idleTimeout)
		if err == nil {
			err = opened.each(func(e event) *Error { return ws.take(own, opened.exchange.node, e) })
		}
		wasIdle := own.ctx.Err() != nil
		own.cancel()
		ws.mutex.Lock()
		ws.stream = nil
		for _, one := range ws.waits {
			one.isConfirmed = false
		}
		if own.request != nil || wasIdle {
			// FailUnreachable is only about the first attempts.
			failures, heard = len(ws.caller.nodes.all), time.Now()
		} else if !ws.caller.mayRepeat(err, failures) || time.Since(started) >= openTimeout {
			// A proxy that buffers answers never lets the stream begin.
			if !err.isAway() {
				ws.refused = time.Now()
			}
			for number := range ws.waits {
				ws.answer(number, nil)
			}
			break
		} else if err.isAway() && time.Since(heard) >= quietOutage {
			ws.caller.reportOutage(err)
		}
		ws.mutex.Unlock()
		time.Sleep(ws.caller.backoff(failures, err))
		ws.mutex.Lock()
	}
	ws.isRunning = false
}

func (ws *jobWaits) take(own *waitStream, node *node, e event) *Error {
	if len(e.data) == 0 {
		return nil
	}
	var fields struct {
		jobEnd
		ID      string
		Numbers []int64
	}
	if err := parse(e.data, &fields, false); err != nil {
		return err
	}
	number, _ := strconv.ParseInt(e.id, 10, 64)
	ws.mutex.Lock()
	defer ws.mutex.Unlock()
	switch e.name {
	case "ended":
		ws.answer(number, &fields.jobEnd)
	case "missing":
		ws.answer(number, nil)
	case "opened":
		own.request = newRequest("POST", "/v1/job-waits/*", fields.ID)
		own.request.node, own.request.isUrgent = node, true
		ws.sendSoon(own)
	case "waiting":
		for _, number := range fields.Numbers {
			if one := ws.waits[number]; one != nil {
				one.isConfirmed = true
			}
		}
	}
	return nil
}

// sendSoon needs the mutex. It sends one request at a time, so that the removal of a wait cannot overtake its addition.
func (ws *jobWaits) sendSoon(own *waitStream) {
	if own.request == nil || own.isSending {
		return
	}
	own.isSending = true
	go func() {
		ws.mutex.Lock()
		defer ws.mutex.Unlock()
		for own.ctx.Err() == nil && len(own.toAdd)+len(own.toRemove) > 0 {
			ws.send(own)
		}
		own.isSending = false
	}()
}

// send releases the mutex while it waits.
func (ws *jobWaits) send(own *waitStream) {
	added, removed := []*jobWait{}, []int64{}
	for number, one := range own.toAdd {
		delete(own.toAdd, number)
		if added = append(added, one); len(added) == maxWaitsPerRequest {
			break
		}
	}
	for len(own.toRemove) > 0 && len(removed) < maxWaitsPerRequest {
		removed, own.toRemove = append(removed, own.toRemove[0]), own.toRemove[1:]
	}
	var body object
	body.value("add", added)
	body.value("remove", removed)
	r := *own.request
	ws.mutex.Unlock()
	_, err := ws.caller.callUntil(own.ctx, never(), r.withObject(&body))
	ws.mutex.Lock()
	// After the end of a stream, the next one gets all waits.
	if err != nil && own.ctx.Err() == nil {
		for _, one := range added {
			ws.answer(one.Number, nil)
		}
	}
}
