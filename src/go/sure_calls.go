// Decides which calls are sure: every later run of the same code makes them too, before it needs any new work.
//
// Only direct calls can be sure. The goroutine of the handler makes them, or that of a branch of Together. Calls of other
// goroutines are forked. A later run may skip them, or make them only after new work, as in an errgroup with a limit.
//
// Direct calls after forked ones are sure if the handler has waited for those, and none has failed. A handler that
// continues beside a forked call may have used `select`, and the next run may see another winner. A replay is too quick
// to show that again, so the pin remembers the race. Such a job is compared only up to its first forked call.

package raftsidecar

import (
	"context"
	"reflect"
	"runtime"
)

type origin int

const (
	originDirect origin = iota
	originForked
	// originNested is a call from within a step's function, whichever context that function has passed.
	originNested
)

type directGoroutine struct {
	// branchID is the same in every run: "/0.2" is the third branch of the first Together. The handler's is empty.
	branchID  string
	togethers int
}

func (c *stepCall) branchID() string {
	if c.direct == nil {
		return ""
	}
	return c.direct.branchID
}

// callHandler marks the stack of the handler's goroutine. Reading its id instead would slow down jobs without steps.
//
//go:noinline
func callHandler(ctx context.Context, handler RawHandler, job *RawJob) (any, error) {
	return handler(ctx, job)
}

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

// newCall creates a call, and finds its origin: direct, forked or nested. The caller holds the steps' mutex, as for the
// methods below.
func (s *scope) newCall(ctx context.Context, goroutine string) *stepCall {
	a, path := s.attempt, &s.attempt.steps.path
	c := &stepCall{scope: s, ctx: ctx, work: s.enclosingWork, origin: originForked}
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
		c.isRepeated = !path.mayDiffer
	default:
		s.hasForked, path.hasGoroutines = true, true
		if s.callsAfterFork > 0 {
			path.noteRace()
		}
		a.steps.missing.dropForked()
		a.doubtMarks()
		// The work of a direct step may have started this goroutine.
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

func (p *runPath) noteRace() { p.hasRaced, p.mayDiffer = true, true }

// doubtMarks stops comparing this run with earlier runs if the job's Sure marks are doubtful. It is called where the
// order of goroutines begins to matter, because release 0.7 marked later calls as sure.
func (a *attempt) doubtMarks() {
	if a.steps.missing.isDoubtful {
		a.stopComparing()
	}
}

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
	if c.isRepeated && c.attempt.worker.version > 0 {
		own.Forked, own.Branch = c.origin == originForked, c.branchID()
	}
}
