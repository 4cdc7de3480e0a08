// Decides which steps and waits are "sure": every later run of the same code calls them too, before it starts new work.
//
// Only "direct" calls can be sure, which come from the goroutine of the handler or of a branch of Together. Calls from
// other goroutines are "forked". A later run may skip forked calls, or make them only after new work, as in an errgroup
// with a limit.
//
// Direct calls after forked ones are sure if the handler has waited for the forked calls, and none has failed. A
// handler that continues beside a forked call may have used `select`, and the next run may see another winner. A replay
// is too quick to show the race again, so the job's version record (its pin) remembers it. The runs of such a job are
// compared only up to the first forked call.

package raftsidecar

import (
	"context"
	"reflect"
	"runtime"
)

// origin says who makes a call: the handler or a branch (direct), another goroutine (forked), or a step (nested).
type origin int

const (
	originDirect origin = iota
	originForked
	// originNested is a call from within a step's function, whichever context that function has passed.
	originNested
)

// runPath is what one run of a handler has met. The mutex of the steps guards it.
type runPath struct {
	// direct has the goroutines whose calls are direct, and directCalls counts their steps and waits in progress.
	direct      map[string]*directGoroutine
	directCalls int
	// sureWaits has the sleeps and the waits for messages, the oldest first.
	sureWaits       []string
	branchesOfWaits map[string]string
	// hasGoroutines is for forked calls. A wait or a failure may stop their goroutines early.
	hasGoroutines, hasRaced bool
	// mayDiffer says that the next run of the same code may reach other steps, as after an error that is not saved.
	mayDiffer bool
}

// directGoroutine is the goroutine of the handler or of a branch of Together, as opposed to one that the application
// has started.
type directGoroutine struct {
	// branchID is the same in every run: "/0.2" is the third branch of the first Together. The handler's is empty.
	branchID  string
	togethers int
	// scope is that of the branch. It is nil for the handler.
	scope *scope
}

// branchID returns the id of the Together branch that makes this call. It is empty for any other caller.
func (c *stepCall) branchID() string {
	if c.direct == nil {
		return ""
	}
	return c.direct.branchID
}

// callHandler calls the handler from a stack frame that isGoroutineOfHandler can find. Reading the goroutine's id for
// every job instead would slow down jobs without steps.
//
//go:noinline
func callHandler(ctx context.Context, handler RawHandler, job *RawJob) (any, error) {
	return handler(ctx, job)
}

// isGoroutineOfHandler says whether the current goroutine runs the job's handler, by finding callHandler on its stack.
func isGoroutineOfHandler() bool {
	var stack [512]uintptr
	entry := reflect.ValueOf(callHandler).Pointer()
	for _, address := range stack[:runtime.Callers(2, stack[:])] {
		if function := runtime.FuncForPC(address - 1); function != nil && function.Entry() == entry {
			return true
		}
	}
	return false
}

// newCall creates a call, and finds who makes it: the handler or a branch, another goroutine, or a step's function. The
// caller holds the steps' mutex, as for the methods below.
func (s *scope) newCall(ctx context.Context, goroutine string) *stepCall {
	a, path := s.attempt, &s.attempt.steps.path
	c := &stepCall{scope: s, ctx: ctx, goroutine: goroutine, work: s.enclosingWork, origin: originForked}
	for _, work := range a.steps.running {
		if work.goroutine == goroutine {
			c.work = work.inner
		}
	}
	if c.work == nil && len(path.direct) == 0 && isGoroutineOfHandler() {
		path.direct = map[string]*directGoroutine{goroutine: {}}
	}
	switch {
	case c.work != nil:
		c.origin = originNested
	case path.direct[goroutine] != nil:
		c.origin, c.direct, c.followsFork = originDirect, path.direct[goroutine], s.hasForked
		if s.forkedCalls > 0 {
			path.noteRace()
		}
		c.isRepeated, c.isAlone = !path.mayDiffer, c.direct.scope == nil && !path.hasGoroutines
	default:
		s.hasForked, path.hasGoroutines = true, true
		if s.callsAfterFork > 0 {
			path.noteRace()
		}
		a.steps.missing.dropForked()
		a.doubtMarks()
		// Later runs may not repeat this call if a step is in progress. That step's function may have started this
		// goroutine, and later runs skip the function.
		c.isRepeated = !path.mayDiffer && path.directCalls == 0
	}
	return c
}

// count updates the counters of calls in progress. `change` is 1 when the call begins, and -1 when it ends.
func (c *stepCall) count(change int) {
	steps := &c.attempt.steps
	steps.inProgress += change
	steps.missing.moves++
	if c.work == c.enclosingWork {
		c.openCalls += change
	}
	if c.origin == originForked {
		c.forkedCalls += change
	} else if c.followsFork {
		c.callsAfterFork += change
	}
	if !c.isTogether {
		steps.working += change
		if c.origin == originDirect {
			steps.path.directCalls += change
		}
	}
}

// noteRace records that the handler has raced with one of its goroutines, so the next run may make other calls.
func (p *runPath) noteRace() { p.hasRaced, p.mayDiffer = true, true }

// doubtMarks stops requiring the calls of earlier runs if the job's records may wrongly say that every run repeats
// them. Call it where the order of goroutines begins to matter, because release 0.7 marked even the later calls as
// repeated.
func (a *attempt) doubtMarks() {
	a.steps.missing.dropUnmarked()
	if a.steps.missing.isDoubtful {
		a.stopComparing()
	}
}

// stopComparing stops requiring that this run repeats the calls of earlier runs, and records a race for later runs.
func (a *attempt) stopComparing() {
	a.steps.path.noteRace()
	a.steps.missing.clear()
}

// noteCancellation stops comparing this run with earlier runs if the application has cancelled a branch of Together. A
// cancellation stops each run at a different call.
func (a *attempt) noteCancellation(ctx context.Context) {
	if Reason(ctx) == context.Canceled {
		a.stopComparing()
	}
}

// isSure says whether every later run of the same code must make this call too.
func (c *stepCall) isSure() bool {
	return c.isRepeated && c.origin == originDirect && !(c.followsFork && c.attempt.steps.path.hasRaced)
}

// mark sets the record's flags that tell later runs whether they must repeat this call. It locks the steps' mutex
// itself.
func (c *stepCall) mark(own *record) {
	c.attempt.steps.mutex.Lock()
	defer c.attempt.steps.mutex.Unlock()
	own.Sure = c.isSure()
	own.Joins = !own.Sure || c.branch != nil
	if c.isRepeated {
		own.Forked, own.Branch = c.origin == originForked, c.branchID()
	}
}
