// Calls that are made while requests are in progress travel together in the next one. With a free place, a call leaves
// at once, unless many calls were in progress a moment ago: see awaitOthers.

package raftsidecar

import (
	"context"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// More and smaller requests are slower.
	maxRequests = 2
	// A request that takes longer gives up its place, so that one call that hangs does not delay the others.
	slowRequest = 50 * time.Millisecond
	// Limits for one request.
	maxCalls     = 1000
	maxCallBytes = 256 << 10
	// Further calls wait in the client, because the sidecar would refuse them.
	maxCallsInProgress = 10_000
	// After a request with this many calls in progress, the next one waits for others, in at most maxWaitSteps steps.
	manyCalls    = 8
	waitStep     = time.Millisecond
	maxWaitSteps = 3
)

// alone makes a call in a request of its own.
type alone func(ctx context.Context, deadline time.Time) ([]byte, *Error)

// together sends calls in one request, and settles them. It returns those that must travel alone to get their answer.
type together func(ctx context.Context, deadline time.Time, calls []*call) []*call

type call struct {
	line     []byte
	ctx      context.Context
	deadline time.Time
	alone    alone
	// isOfAttempt: it finishes a job or saves a step.
	isOfAttempt bool
	// earlier is the error of the shared request, after which the call continues alone.
	earlier *Error
	// trip is nil while the call waits.
	trip   *trip
	done   chan struct{}
	answer []byte
	err    *Error
}

// trip is one request with all its repeats. It ends early when no caller waits for it any more.
type trip struct {
	callers int
	cancel  context.CancelFunc
}

// lane has calls whose time-outs differ by less than a tenth. A request ends with the first deadline of its calls.
type lane struct {
	class   int
	waiting []*call
	senders int
	// sent counts the calls in the requests that have a place. expected was its value when the last request left.
	sent, expected int
	// gathered is set while a sender waits for that many calls. It is closed when they are there.
	gathered chan struct{}
}

type gathering struct {
	caller   *caller
	together together
	proposes bool
	// places limits the requests of a lane that are not slow.
	places int
	// callers counts the calls of addUnlessLone that are in progress.
	callers atomic.Int64

	mutex      sync.Mutex
	lanes      map[int]*lane
	inProgress int
}

func newGathering(caller *caller, proposes bool, together together) *gathering {
	return &gathering{caller: caller, together: together, proposes: proposes, places: maxRequests, lanes: map[int]*lane{}}
}

func (c *call) settle(answer []byte, err *Error) {
	c.answer, c.err = answer, err
	close(c.done)
}

// continuesAfter says whether the call has time to continue alone. Otherwise it fails. It must be safe to send it twice.
func (c *call) continuesAfter(err *Error) bool {
	if err.isTransient() && time.Until(c.deadline) < shortestTimeout {
		c.settle(nil, err.with(func(e *Error) { e.isTimeUp = true }))
		return false
	}
	c.earlier = err
	return true
}

func (c *call) sendAlone() {
	answer, err := c.alone(c.ctx, c.deadline)
	if err != nil {
		err = afterEarlier(c.earlier, err)
	}
	c.settle(answer, err)
}

// addUnlessLone is like add, but sends the call at once if no other is in progress. That saves a change of goroutine.
func (g *gathering) addUnlessLone(ctx context.Context, c *call) ([]byte, *Error) {
	defer g.callers.Add(-1)
	if g.callers.Add(1) == 1 {
		return c.alone(ctx, g.caller.deadlineOf(ctx))
	}
	return g.add(ctx, c)
}

// add takes a call with its line and `alone`, and returns its answer.
func (g *gathering) add(ctx context.Context, c *call) ([]byte, *Error) {
	c.ctx, c.deadline, c.done = ctx, g.caller.deadlineOf(ctx), make(chan struct{})
	if minIndexOf(ctx) > 0 || ctx.Err() != nil || len(c.line) > maxCallBytes {
		return c.alone(ctx, c.deadline)
	}
	class := int(10.5 * math.Log(float64(clamp(time.Until(c.deadline), time.Millisecond, math.MaxInt64))))
	g.mutex.Lock()
	own := g.lanes[class]
	if own == nil {
		own = &lane{class: class}
		g.lanes[class] = own
	}
	own.waiting = append(own.waiting, c)
	if own.gathered != nil && len(own.waiting) >= own.expected {
		close(own.gathered)
		own.gathered = nil
	} else if own.gathered == nil && own.senders < g.places {
		own.senders++
		go g.sendAll(own)
	}
	g.mutex.Unlock()

	select {
	case <-c.done:
		return c.answer, c.err
	case <-ctx.Done():
	}
	g.mutex.Lock()
	defer g.mutex.Unlock()
	select {
	case <-c.done:
		return c.answer, c.err
	default:
	}
	// A call that still waits is never sent, because its context has ended.
	if c.trip == nil {
		return nil, interrupted(ctx, outcomeIf(g.proposes, NotApplied))
	}
	if c.trip.callers--; c.trip.callers == 0 {
		c.trip.cancel()
	}
	return nil, interrupted(ctx, outcomeIf(g.proposes, Unknown))
}

// sendAll has one place of the lane. It ends when no call waits, or when a slow request has passed the place on.
func (g *gathering) sendAll(own *lane) {
	for hasPlace := true; hasPlace; {
		if !g.awaitOthers(own) {
			return
		}
		ctx, cancel := context.WithCancel(context.Background())
		calls := g.take(own, &trip{cancel: cancel})
		if len(calls) == 0 {
			cancel()
			return
		}
		hasPlace = g.send(ctx, own, calls)
		cancel()
	}
}

// awaitOthers lets the callers that the last answer has woken join the next request. Goroutines return one by one, and
// the first of them would otherwise leave almost alone, which doubles the rounds of the cluster. It waits only while
// more calls arrive. It gives up the place and returns false if another sender waits already.
func (g *gathering) awaitOthers(own *lane) bool {
	runtime.Gosched()
	g.mutex.Lock()
	defer g.mutex.Unlock()
	if own.gathered != nil {
		own.senders--
		return false
	}
	if own.expected < manyCalls || len(own.waiting) >= own.expected {
		return true
	}
	gathered := make(chan struct{})
	own.gathered = gathered
	for step, before := 0, -1; own.gathered == gathered && step < maxWaitSteps && len(own.waiting) > before; step++ {
		before = len(own.waiting)
		g.mutex.Unlock()
		timer := time.NewTimer(waitStep)
		select {
		case <-gathered:
		case <-timer.C:
		}
		timer.Stop()
		g.mutex.Lock()
	}
	if own.gathered == gathered {
		own.gathered = nil
	}
	return true
}

// take returns the oldest calls that fit into one request. Without any, it gives up the place.
func (g *gathering) take(own *lane, trip *trip) (calls []*call) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	for size := 0; len(own.waiting) > 0 && len(calls) < maxCalls; {
		next := own.waiting[0]
		if size += len(next.line); size > maxCallBytes && len(calls) > 0 {
			break
		}
		own.waiting[0], own.waiting = nil, own.waiting[1:]
		if next.ctx.Err() == nil {
			next.trip, calls = trip, append(calls, next)
		}
	}
	trip.callers = len(calls)
	g.inProgress += len(calls)
	own.sent += len(calls)
	own.expected = own.sent
	if len(calls) == 0 {
		if own.senders--; own.senders == 0 {
			delete(g.lanes, own.class)
		}
	}
	return calls
}

// send returns whether it still has its place.
func (g *gathering) send(ctx context.Context, own *lane, calls []*call) bool {
	hasPlace, isOver := true, false
	var slow *time.Timer
	g.mutex.Lock()
	slow = time.AfterFunc(slowRequest, func() {
		g.mutex.Lock()
		defer g.mutex.Unlock()
		if !isOver && g.inProgress >= maxCallsInProgress {
			slow.Reset(slowRequest)
		} else if !isOver {
			hasPlace, own.sent = false, own.sent-len(calls)
			go g.sendAll(own)
		}
	})
	g.mutex.Unlock()

	if len(calls) == 1 {
		calls[0].sendAlone()
	} else {
		deadline := calls[0].deadline
		for _, c := range calls {
			if c.deadline.Before(deadline) {
				deadline = c.deadline
			}
		}
		inParallel(g.together(ctx, deadline, calls), (*call).sendAlone)
	}

	g.mutex.Lock()
	defer g.mutex.Unlock()
	slow.Stop()
	isOver = true
	g.inProgress -= len(calls)
	if hasPlace {
		own.sent -= len(calls)
	}
	return hasPlace
}

func inParallel[Item any](items []Item, act func(Item)) {
	var all sync.WaitGroup
	all.Add(len(items))
	for _, item := range items {
		go func(item Item) {
			defer all.Done()
			act(item)
		}(item)
	}
	all.Wait()
}
