// OnFinish, and which step its changes belong to.
//
// The work of a step is a closure, so it easily passes the handler's context instead of its own. Such changes must not
// wait for the finish, because a later run skips the work and would lack them. So the goroutine decides first.

package raftsidecar

import (
	"bytes"
	"context"
	"runtime"
)

// runningWork is the work of a step that has not returned yet.
type runningWork struct {
	// `caller` has called Step, and `inner` is the scope of the work.
	caller, inner *scope
	goroutine     string
}

// OnFinish adds changes that take effect in one step with the result of the job, and not at all if the attempt ends in
// another way. In the work of a step, they are saved with that step. A goroutine that the work starts must pass the
// context of the work for that. A change that is not JSON fails the job.
// It panics outside a handler, and after the handler or the step has returned, because the changes would be lost.
// Each change is saved with the value that it has at this call.
func OnFinish(ctx context.Context, changes ...Change) {
	given := scopeOf(ctx)
	if given == nil {
		panic(invalid("Cannot call OnFinish outside a job: give it the context of the handler"))
	}
	a := given.attempt
	own, doubted := given.ownerOfChanges()
	own.addChanges(a.all.transactions.traceOf(ctx), changes)
	if doubted != "" && a.worker.isFirstWarning(ErrOuterContext, doubted) {
		const format = "OnFinish got an outer context while the step %q ran, so its changes are not saved with that step, " +
			"and a later run may lack them: pass the context of the step's work, or run steps side by side with Together"
		a.report(newError(ErrOuterContext, format, doubted))
	}
}

// ownerOfChanges returns the scope for which this goroutine works. `doubted` names a step that may have started the
// goroutine, which Go does not tell.
func (s *scope) ownerOfChanges() (owner *scope, doubted string) {
	steps := &s.attempt.steps
	steps.mutex.Lock()
	defer steps.mutex.Unlock()
	if len(steps.running) == 0 {
		return s, ""
	}
	owner, goroutine := s, goroutineID()
	for _, work := range steps.running {
		// A step within another comes later in the list.
		if work.goroutine == goroutine {
			owner = work.inner
		}
		for caller := work.caller; caller != nil; caller = caller.outer {
			if caller == s {
				doubted = work.inner.step
			}
		}
	}
	if owner != s {
		return owner, ""
	}
	return s, doubted
}

func (s *scope) addChanges(trace trace, changes []Change) {
	a := s.attempt
	var list changeList
	list.add(trace, changes...)
	a.steps.mutex.Lock()
	defer a.steps.mutex.Unlock()
	if s.changes.isClosed {
		// The outcome of an attempt that was told to stop does not count anyway.
		if a.ctx.reason.Load() != nil || a.endsWithin(0) {
			return
		}
		panic(invalid("Cannot call OnFinish after the handler or the step has returned: wait for its goroutines"))
	}
	s.changes.list.addList(&list)
	for _, change := range changes {
		switch one := change.(type) {
		case AddJob:
			s.changes.addsOwnID = s.changes.addsOwnID || one.Queue == a.key.Queue && one.Options.ID == a.key.ID
		case *AddJob:
			s.changes.addsOwnID = s.changes.addsOwnID || one.Queue == a.key.Queue && one.Options.ID == a.key.ID
		case FinishJob, *FinishJob:
			s.changes.finishesOtherJob = true
		}
	}
}

// runWork runs the work of a step in this scope, and takes changes for it until the work returns.
func (s *scope) runWork(ctx context.Context, work func(context.Context) (any, error)) (any, error) {
	steps, own := &s.attempt.steps, runningWork{caller: scopeOf(ctx), inner: s, goroutine: goroutineID()}
	steps.mutex.Lock()
	steps.running = append(steps.running, own)
	steps.mutex.Unlock()
	defer func() {
		steps.mutex.Lock()
		defer steps.mutex.Unlock()
		others := steps.running[:0]
		for _, one := range steps.running {
			if one.inner != s {
				others = append(others, one)
			}
		}
		steps.running, s.changes.isClosed = others, true
	}()
	return work(context.WithValue(ctx, scopeKey{}, s))
}

// goroutineID reads the first line of a stack trace, "goroutine 7 [running]:", because Go has no call for it.
func goroutineID() string {
	head := make([]byte, 32)
	id, _, _ := bytes.Cut(head[:runtime.Stack(head, false)], []byte(" ["))
	return string(id)
}
