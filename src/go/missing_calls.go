// Makes a workflow repeat the steps and waits of its earlier runs before it may start a new one.
//
// Suppose that a release adds `check-stock` before `ship`, and forgets to raise its version. An order that has shipped
// reaches `check-stock` while `ship` is missing. The new step waits, `ship` is never called, and the job is held: it
// pauses and tries again later. Unchanged code waits too, when one branch has new work and another still replays. In
// that case, the replaying branch soon makes the missing calls.
//
// The replaying branch cannot make them if the waiting branch has a lock or a semaphore that the other branch needs. So
// a run is not held while each missing call belongs to a branch that is still active. After a while, the waiting
// branches continue without the missing calls.

package raftsidecar

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// callKey identifies a step or a wait. It includes the kind, because a step and a wait with the same name are different
// calls.
type callKey struct{ kind, name string }

var kindsOfRecords = map[string]string{successPrefix: "step", failurePrefix: "step", triesPrefix: "step", childListPrefix: "children"}

// missingCalls tracks the steps and waits of earlier runs that this run has not repeated yet. steps.mutex guards its
// fields.
type missingCalls struct {
	// sure maps each call that this run must still repeat to the id of the branch that made it.
	sure map[callKey]string
	// unmarked has those calls of `sure` that lack the mark. See findUnmarked.
	unmarked map[callKey]bool
	// forked has the calls that earlier runs made in the application's own goroutines. Once this run repeats any of
	// these calls, none of them counts as missing.
	forked map[callKey]string
	// isDoubtful says that the records may wrongly mark calls as ones that every run repeats. That is so if the job has
	// no saved workflow version, if its goroutines have raced, or if a record lacks its branch.
	isDoubtful bool
	// over is a channel that wakes the blocked steps and waits. It is closed, and set to nil, once this run has no call
	// of an earlier run left to repeat.
	over chan struct{}
	// watcher is a semaphore of size one. Of the calls that wait for missing calls, only its holder measures how long
	// the run has stalled.
	watcher chan struct{}
	// moves counts how often a step, wait or Together has begun or ended. While it grows, the run has not stalled.
	moves int
	// blocked has the names of the steps and waits that are blocked until the missing calls are made.
	blocked map[string]bool
	// active has the ids of the branches that still run: they wait neither for missing calls nor for their own
	// branches.
	active       map[string]bool
	hasOvertaken bool
}

// findMissingCalls collects, before the handler starts, the saved calls that this run must repeat.
func (a *attempt) findMissingCalls() {
	a.steps.savedPin = a.pin
	if !a.hasSavedAny() {
		return
	}
	m := &a.steps.missing
	m.sure, m.forked, m.isDoubtful = map[callKey]string{}, map[callKey]string{}, a.pin.Version == 0 || a.pin.Raced
	m.over, m.watcher, m.active = make(chan struct{}), make(chan struct{}, 1), map[string]bool{"": true}
	m.blocked = map[string]bool{}
	for prefix, kind := range kindsOfRecords {
		for entry := range a.job.Meta {
			name := strings.TrimPrefix(entry, prefix)
			if name == entry || a.job.Meta[passedPrefix+name] != nil {
				continue
			}
			if saved := a.recordOf(prefix, name); saved.Sure {
				m.sure[callKey{kind, name}] = saved.Branch
				// Without a version, release 0.12 or earlier saved the outcome of a step in a branch, but not which branch.
				m.isDoubtful = m.isDoubtful || saved.Joins && saved.Branch == "" && (prefix == successPrefix || prefix == failurePrefix)
			} else if saved.Forked {
				m.forked[callKey{kind, name}] = ""
			}
		}
	}
	if m.isDoubtful {
		m.forked = nil
	}
	for _, name := range a.pin.Waits {
		// Skip a wait that the job's version record lists, but that has no record of its own. A job that started over
		// before cluster version 12 is stored without its waits, but with that list.
		if a.hasSaved(name) {
			m.sure[callKey{"wait", name}] = a.pin.Branches[name]
		}
	}
	a.findUnmarked()
	m.releaseIfNone()
}

// findUnmarked protects a job that release 0.12 has led past an unsaved error, and whose failed step could now succeed
// too. That release marked no call after such an error as sure. Nested steps lack the mark as well. So if any step lacks
// it, this run must repeat the calls that cannot be nested.
func (a *attempt) findUnmarked() {
	m, hasUnmarkedStep := &a.steps.missing, false
	var calls []callKey
	for entry := range a.job.Meta {
		for _, prefix := range []string{successPrefix, failurePrefix, triesPrefix, childListPrefix, waitEndPrefix, anyEndPrefix} {
			if !strings.HasPrefix(entry, prefix) {
				continue
			}
			name, saved, kind := entry[len(prefix):], a.recordOf("", entry), kindsOfRecords[prefix]
			switch {
			case saved.Sure || saved.Forked || a.job.Meta[passedPrefix+name] != nil:
			case kind == "" || saved.Until != "":
				calls = append(calls, callKey{"wait", name})
			case prefix == triesPrefix || prefix == childListPrefix:
				hasUnmarkedStep, calls = true, append(calls, callKey{kind, name})
			default:
				hasUnmarkedStep = true
			}
		}
	}
	if !hasUnmarkedStep || a.pin.Raced {
		return
	}
	for _, open := range a.openWaits {
		if (open.Kind == WaitSleep || open.Kind == WaitMessage) && a.job.Meta[passedPrefix+open.Name] == nil {
			calls = append(calls, callKey{"wait", open.Name})
		}
	}
	m.unmarked = map[callKey]bool{}
	for _, key := range calls {
		if _, isKnown := m.sure[key]; !isKnown {
			m.sure[key], m.unmarked[key] = "", true
		}
	}
}

// dropUnmarked stops waiting for the calls that lack the mark, because goroutines may explain why they lack it.
func (m *missingCalls) dropUnmarked() {
	for key := range m.unmarked {
		delete(m.sure, key)
	}
	m.unmarked = nil
	m.releaseIfNone()
}

// exist says whether this run must still repeat any call of an earlier run.
func (m *missingCalls) exist() bool { return m.over != nil }

// releaseIfNone wakes the blocked steps and waits if no call is missing any more.
func (m *missingCalls) releaseIfNone() {
	if m.exist() && len(m.sure)+len(m.forked) == 0 {
		close(m.over)
		m.over = nil
	}
}

// dropForked stops waiting for the calls that earlier runs made in the application's own goroutines.
func (m *missingCalls) dropForked() {
	m.forked = nil
	m.releaseIfNone()
}

// clear forgets all missing calls, and wakes the steps and waits that they block.
func (m *missingCalls) clear() {
	m.sure = nil
	m.dropForked()
}

// setActive records whether a branch is running, and so could still make a missing call. The caller holds the steps'
// mutex.
func (c *stepCall) setActive(branchID string, isActive bool) {
	switch m := &c.attempt.steps.missing; {
	case c.origin != originDirect || !m.exist():
	case isActive:
		m.active[branchID] = true
	default:
		delete(m.active, branchID)
	}
}

// belongToActiveBranches says whether running branches of Together may still make all calls that this run must repeat.
func (m *missingCalls) belongToActiveBranches() bool {
	if len(m.active) == 0 || m.active[""] {
		return false
	}
	for key, id := range m.sure {
		// If the call's branch is not running, check its enclosing branch, which may still reach the Together that
		// starts it.
		for !m.active[id] && strings.Contains(id, "/") {
			id = id[:strings.LastIndex(id, "/")]
		}
		if !m.active[id] && !m.isDoubtful && !m.unmarked[key] {
			return false
		}
	}
	return true
}

// first returns the missing call to name in the reason why the job is held. The choice is the same in each run, and
// prefers a step to a wait.
func (m *missingCalls) first() (first callKey) {
	calls := m.sure
	if len(calls) == 0 {
		calls = m.forked
	}
	for key := range calls {
		if first.kind == "" || key.kind < first.kind || key.kind == first.kind && key.name < first.name {
			first = key
		}
	}
	return first
}

// made records that this run has made a valid call, which is then no longer missing. It returns an error if the
// call may not follow an unsaved error.
func (c *stepCall) made(kind, name string) error {
	steps, key := &c.attempt.steps, callKey{kind, name}
	steps.mutex.Lock()
	defer steps.mutex.Unlock()
	if err := c.followCaught(name); err != nil {
		return err
	}
	c.calls = append(c.calls, key)
	if kind == "wait" && c.isSure() {
		steps.path.sureWaits = append(steps.path.sureWaits, name)
		if steps.path.branchesOfWaits == nil {
			steps.path.branchesOfWaits = map[string]string{}
		}
		steps.path.branchesOfWaits[name] = c.branchID()
	}
	delete(steps.missing.sure, key)
	if _, isForked := steps.missing.forked[key]; isForked {
		steps.missing.dropForked()
	}
	steps.missing.releaseIfNone()
	return nil
}

// admit blocks a new step until the run has repeated the calls of earlier runs. It returns nil if the step may begin.
func (c *stepCall) admit(name string) error {
	a := c.attempt
	if c.origin == originNested {
		return nil
	}
	if err := c.awaitMissing(name); err != nil {
		return err
	}
	if err := a.savePin(); err != nil {
		return err
	}
	a.steps.mutex.Lock()
	defer a.steps.mutex.Unlock()
	if err := a.endError(); err != nil {
		return err
	}
	return a.steps.interruption
}

// awaitMissing blocks while calls of earlier runs are missing. It returns nil if this call may continue.
func (c *stepCall) awaitMissing(name string) error {
	a, m := c.attempt, &c.attempt.steps.missing
	a.steps.mutex.Lock()
	defer a.steps.mutex.Unlock()
	// An unsaved error leaves no record. A call that has one may be ahead of a slow goroutine.
	if len(m.unmarked) > 0 && c.branch == nil && a.hasSaved(name) {
		m.dropUnmarked()
	}
	if !m.exist() {
		return a.steps.holdError.orNil()
	}
	// In the handler or a branch, this wait ignores the call's context, because a short deadline would look like a
	// failed step. In other goroutines, the wait uses the call's context, so that an errgroup can cancel it.
	ctx := c.ctx
	if c.origin == originDirect {
		ctx = a.ctx
	}
	c.setActive(c.branchID(), false)
	defer c.setActive(c.branchID(), true)
	if !c.isTogether {
		m.blocked[name] = true
		defer delete(m.blocked, name)
	}
	a.holdIfStalled(ctx, stop{action: "reached", call: name})
	if err := a.endError(); err != nil {
		return err
	}
	if c.changes.isClosed {
		return invalid("Cannot begin %q after the handler has returned: wait for its goroutines", name)
	}
	return Reason(c.ctx)
}

// awaitMissingAtEnd marks the job as held (unable to continue) if its handler has returned without repeating the calls
// of earlier runs. A failure that will be retried is exempt. The caller holds the steps' mutex, which this method
// unlocks while it waits.
func (a *attempt) awaitMissingAtEnd(err error) {
	m := &a.steps.missing
	if m.dropForked(); !m.exist() {
		return
	}
	delete(m.active, "")
	if allowsWait(err) {
		a.holdIfStalled(a.ctx, stop{action: "returned"})
	} else if failure := a.failureOf(err); a.isLast || failure.retryIn == retryInText(Never) || failure.failedStep != "" {
		a.holdIfStalled(a.ctx, stop{action: "failed", detail: " (" + failure.error + ")"})
	}
	m.clear()
}

// isSequential says whether the handler runs on a single goroutine, so that no other goroutine could still make a
// missing call. The caller holds the steps' mutex.
func (a *attempt) isSequential() bool {
	m, path := &a.steps.missing, &a.steps.path
	return len(m.active)+len(m.forked)+len(m.unmarked) == 0 && !m.isDoubtful && !path.hasGoroutines && len(path.direct) <= 1
}

// stop describes where a run has stalled, for the message that says why the job is held. `action` is "reached",
// "returned" or "failed", `call` names the step or wait that was reached, and `detail` is extra text.
type stop struct{ action, call, detail string }

// newCallBeside returns the name of a blocked call or wait that no earlier run has saved, or `call` if there is none.
// The caller holds the steps' mutex.
func (a *attempt) newCallBeside(call string) string {
	stopped := []string{call}
	for name := range a.steps.missing.blocked {
		stopped = append(stopped, name)
	}
	for _, one := range a.steps.waits {
		stopped = append(stopped, one.Name)
	}
	for _, name := range stopped {
		if !a.hasSaved(name) {
			return name
		}
	}
	return call
}

// holdIfStalled waits until the run has repeated the calls of earlier runs. If the run stalls instead, it marks the job
// as held (unable to continue). It also returns when a context ends. The caller holds the steps' mutex, which is
// released meanwhile.
func (a *attempt) holdIfStalled(ctx context.Context, at stop) {
	m, patience := &a.steps.missing, &a.worker.patience
	await := func(turn chan<- struct{}, tick <-chan time.Time) bool {
		over := m.over
		a.steps.mutex.Unlock()
		defer a.steps.mutex.Lock()
		select {
		case turn <- struct{}{}:
			return true
		case <-tick:
			return true
		case <-over:
		case <-ctx.Done():
		case <-a.ctx.Done():
		}
		return false
	}
	if !await(m.watcher, nil) {
		return
	}
	defer func() { <-m.watcher }()
	maxTicks := a.maxTicks()
	for ticks := 0; m.exist(); {
		if (m.hasOvertaken || ticks >= maxTicks) && m.belongToActiveBranches() {
			m.hasOvertaken = true
			// This call continues although calls of earlier runs are missing. If the job's records are unreliable, as
			// without a saved workflow version, later runs must not wait for those calls either.
			a.doubtMarks()
			return
		}
		moves, key := m.moves, m.first()
		place := placeOf(at.action+" "+at.call, key)
		hasTicked := await(nil, time.After(patienceTick))
		if ticks > 0 && m.first() != key && a.steps.holdError == nil {
			patience.callHasCome(place)
		}
		if !hasTicked || !m.exist() {
			return
		}
		ticks++
		isDue := ticks >= maxTicks || ticks >= usualTicks && len(m.active) == 0
		if m.moves != moves || a.steps.working > len(m.blocked) {
			ticks = 0
		} else if !m.belongToActiveBranches() && patience.isOver(place, isDue, a.isSequential()) {
			action, step := at.action, key.name
			if at.call != "" {
				step = a.newCallBeside(at.call)
				action = fmt.Sprintf("%s %q", action, step)
			}
			reason := fmt.Sprintf("the handler has %s without calling %q, which an earlier run has called%s", action, key.name, at.detail)
			advice := "If the steps have changed, raise the worker's `Version`, and keep the old steps for older jobs. " +
				"If some have taken the new path meanwhile, recognise them with `Saved`. " +
				"If the job's data was edited, put the old data back. " +
				"If the steps are the same, move the code whose result differs between runs into a step, or cancel the job. " +
				"Cancelling undoes no finished step, and reports the messages that the job has not read"
			if len(m.active) > 0 {
				advice += ". Slow calls belong in the work of a step too"
			}
			a.hold(Hold{Reason: reason, Step: step}, advice)
		}
	}
}
