// Steps and sleeps. Both are entries in the meta of their job, which a later attempt gets.

package raftsidecar

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	stepPrefix = "step:"
	// The name of an entry of the meta has at most 200 characters.
	maxStepNameLength = 200 - len(stepPrefix)
)

// errPanicked stands for the outcome of a call that a panic is leaving.
const errPanicked Code = "panicked"

// Step runs the work at least once, and saves its result. Later attempts get the saved result instead.
// The result takes its way through JSON, also the first time. An error of the work is not saved.
// Give the context of the work to OnFinish: those changes happen exactly once, when the step is saved.
func Step[Value any](ctx context.Context, name string, work func(context.Context) (Value, error)) (value Value, err error) {
	own, err := enterScope(ctx, "Step")
	if err != nil {
		return value, err
	}
	err = errPanicked
	defer func() { own.leave(err) }()
	saved, err := own.runStep(ctx, name, func(ctx context.Context) (any, error) { return work(ctx) })
	if err != nil {
		return value, err
	}
	var entry struct{ Result Value }
	problem := decode(fmt.Sprintf("the result of the step %q", name), saved, &entry)
	return entry.Result, problem.orNil()
}

// runStep returns the entry of the step.
func (s *scope) runStep(ctx context.Context, name string, work func(context.Context) (any, error)) (json.RawMessage, error) {
	saved, err := s.claim(ctx, "Step", name)
	if err != nil || saved != nil {
		return saved, err
	}
	inner := &scope{attempt: s.attempt, step: name, changes: &finishChanges{}, branch: s.branch}
	result, err := inner.runWork(ctx, work)
	if err != nil {
		return nil, err
	}
	a, what := s.attempt, fmt.Sprintf("the step %q", name)
	var entry object
	entry.value("result", result)
	saved = entry.end()
	var changes changeList
	changes.fail(entry.err)
	changes.addObject(a.metaChange(stepPrefix+name, saved))
	changes.addList(&inner.changes.list)
	// A repeat fails the second condition if an earlier copy has arrived.
	body := changes.transactionOf(a.isRunning(), JobIs{Queue: a.key.Queue, ID: a.key.ID, LacksMeta: stepPrefix + name})
	return saved, a.write(what, body)
}

func (s *scope) runWork(ctx context.Context, work func(context.Context) (any, error)) (any, error) {
	defer func() {
		s.attempt.steps.mutex.Lock()
		defer s.attempt.steps.mutex.Unlock()
		s.changes.isClosed = true
	}()
	return work(context.WithValue(ctx, scopeKey{}, s))
}

// Sleep ends the attempt without spending it: return its error. After the time, the handler runs again, and Sleep
// returns nil. The job frees its slot and leaves its group meanwhile.
func Sleep(ctx context.Context, name string, duration time.Duration) (err error) {
	own, err := enterScope(ctx, "Sleep")
	if err != nil {
		return err
	}
	defer func() { own.leave(err) }()
	// It is saved together with the end of the attempt. So a saved sleep is over, whatever this machine's clock says.
	if saved, err := own.claim(ctx, "Sleep", name); err != nil || saved != nil {
		return err
	}
	return own.addWait(wait{name: name, isSleep: true, duration: clamp(duration, 0, Never)})
}

// claim returns what an earlier attempt has saved under the name.
func (s *scope) claim(ctx context.Context, call, name string) (json.RawMessage, error) {
	a, cannot := s.attempt, fmt.Sprintf("Cannot call %s with the name %.200q", call, name)
	if name == "" || !utf8.ValidString(name) || len(utf16.Encode([]rune(name))) > maxStepNameLength ||
		strings.IndexFunc(name, unicode.IsControl) >= 0 {
		return nil, invalid("%s: give 1 to %d characters, without control characters", cannot, maxStepNameLength)
	}
	// A later attempt would skip the work of the step, and the wait with it.
	if call != "Step" && s.step != "" {
		return nil, invalid("%s within the step %q: call it before or after the step", cannot, s.step)
	}
	a.steps.mutex.Lock()
	if a.steps.names == nil {
		a.steps.names = map[string]bool{}
	}
	isUsed := a.steps.names[name]
	a.steps.names[name] = true
	a.steps.mutex.Unlock()
	if isUsed {
		return nil, invalid("%s twice: give each step, sleep and children its own name, in a loop with a number", cannot)
	}
	if saved := a.job.Meta[stepPrefix+name]; saved != nil {
		return saved, nil
	}
	return nil, Reason(ctx)
}

func (a *attempt) isRunning() Condition {
	return JobIs{Queue: a.key.Queue, ID: a.key.ID, Token: a.key.Token}
}

// metaChange sets one entry of the meta.
func (a *attempt) metaChange(name string, value json.RawMessage) *object {
	var change object
	UpdateJob{a.key.Queue, a.key.ID, JobUpdate{Meta: map[string]any{name: value}}}.writeChange(&change, nil)
	return &change
}

// write sends a transaction whose repeat changes nothing, until the cluster has it or the attempt is over. Its first
// condition is that the attempt runs. Work that is done is saved even if the context of its call has ended.
func (a *attempt) write(what string, body *object) error {
	ctx := withoutCallOptions{a.ctx}
	for wait := firstPause; a.ctx.Err() == nil; wait = clamp(2*wait, 0, longestPause) {
		result, err := a.all.transactions.send(ctx, body, sending{isOfAttempt: true})
		switch {
		case err == nil && (result.Failed == nil || result.Failed.Condition != 0):
			return nil
		case err == nil:
			// The event of the session may come later than the refusal.
			a.ctx.abort(passedOnError())
		case a.ctx.Err() != nil:
		case err.has(ErrClosed, ErrUpgradePending):
			return err
		case isFinal(err) || err.has(ErrJobPassedOn, ErrJobFinished):
			// Another attempt would repeat the work, and most likely end the same way.
			return Permanent(errors.New("Cannot save " + what + ": " + err.Message))
		default:
			if wait == firstPause {
				a.report(keptBecause(what, err))
			}
			pause(ctx, wait)
		}
	}
	return Reason(a.ctx)
}
