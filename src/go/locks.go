// Work under a lock. Each attempt has a claim of its own, which is released only after the work has stopped.

package raftsidecar

import (
	"context"
	"strconv"
	"time"
)

const (
	// Time for the answer to a claim that does not wait in line.
	claimTimeout = 10 * time.Second
	// A release that takes longer continues in the background.
	lockReleasePatience = 2 * time.Second
)

// LockOptions may be empty.
type LockOptions struct {
	// Wait gives ErrLockHeld if the lock is not free within this time. None does not wait. By default, the wait has no end.
	Wait time.Duration
	// Once gives ErrLockLost when the lock was lost. By default, the work waits in line and runs again.
	Once bool
}

// LockInfo is a lock that is held.
type LockInfo struct {
	Name string `json:"name"`
	SessionInfo
	FencingToken int64     `json:"fencingToken"`
	Since        time.Time `json:"since"`
	Revoked      bool      `json:"revoked"`
	Waiting      int       `json:"waiting"`
}

// Lock waits in line, runs the work while no other holder has the lock, releases it, and returns the error of the work.
// The context of the work ends when the lock is lost, before another process can get it: stop then.
// The fencing token grows with every holder. A lock is not re-entrant.
func (c *Client) Lock(ctx context.Context, name string, options LockOptions, work func(ctx context.Context, fencingToken int64) error) error {
	if work == nil {
		return invalid("Cannot call Lock without work: give a function")
	}
	if err := newRequest("POST", "/v1/locks/*", name).err; err != nil {
		return err
	}
	// After the wait, one more claim asks without waiting. Its refusal names the holder.
	for isLast := options.Wait < 0; ; {
		deadline := never()
		if isLast {
			deadline = time.Now().Add(claimTimeout)
		} else if options.Wait > 0 {
			deadline = time.Now().Add(options.Wait)
		}
		own := &claim{lock: name, waits: !isLast}
		hasRun, err := c.locks.run(ctx, own, deadline, work)
		switch {
		case hasRun && own.loss == nil, !hasRun && err != nil:
			return err
		case hasRun && options.Once:
			return own.loss
		case hasRun:
			c.caller.report(own.loss, nil)
		}
		isLast = options.Wait < 0 || !hasRun && own.loss == nil
	}
}

// Locks yields the locks that are held, by name.
func (c *Client) Locks(ctx context.Context, options ListOptions) *Iterator[LockInfo] {
	return newIterator[LockInfo](ctx, c.caller, options.requestOf("/v1/locks"), "locks", options.PageSize)
}

// RevokeLock takes the lock from its holder, and returns whether it had one.
func (c *Client) RevokeLock(ctx context.Context, name string) (bool, error) {
	existed, err := c.caller.delete(ctx, "/v1/locks/*", name)
	return existed, err.orNil()
}

type claimState int

const (
	claimWaiting claimState = iota
	// The claim holds the lock, but the session is not confirmed at the moment.
	claimGranted
	claimHeld
	// The work has returned, so a later loss does not concern it.
	claimOver
)

type claim struct {
	lock, id     string
	waits        bool
	ctx          *abortable
	state        claimState
	fencingToken int64
	// decided is closed when the work may start, or when the claim is lost or refused.
	decided       chan struct{}
	loss, refusal *Error
}

type claimEvent struct {
	Lock, Claim  string
	FencingToken int64
}

// locks is guarded by the mutex of the session. Methods for its events are called with it.
type locks struct {
	session  *session
	claims   map[string]*claim
	lastID   int
	isClosed bool
}

func newLocks(s *session) *locks {
	s.locks = &locks{session: s, claims: map[string]*claim{}}
	return s.locks
}

// run makes one claim. Without an error and a run, the wait is over or the claim was lost before the work began.
func (l *locks) run(ctx context.Context, own *claim, deadline time.Time, work func(context.Context, int64) error) (hasRun bool, _ error) {
	if ctx.Err() != nil {
		return false, interrupted(ctx, "")
	}
	own.ctx, own.decided = newAbortable(ctx), make(chan struct{})
	defer own.ctx.cancel()
	if err := l.add(own); err != nil {
		return false, err
	}
	defer l.leave(own)
	timer := time.NewTimer(time.Until(deadline))
	select {
	case <-own.decided:
	case <-timer.C:
	case <-ctx.Done():
	}
	timer.Stop()
	if mayStart, err := l.mayStart(ctx, own); !mayStart {
		return false, err.orNil()
	}
	return true, work(own.ctx, own.fencingToken)
}

func (l *locks) add(own *claim) *Error {
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	if l.isClosed {
		return closedError()
	}
	if err := l.session.enter(); err != nil {
		return err
	}
	l.lastID++
	own.id = strconv.Itoa(l.lastID)
	l.claims[own.id] = own
	go l.join(own)
	return nil
}

func (l *locks) mayStart(ctx context.Context, own *claim) (bool, *Error) {
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	switch {
	case own.refusal != nil:
		return false, own.refusal
	case ctx.Err() != nil:
		return false, interrupted(ctx, "")
	case own.loss == nil && own.state != claimHeld && !own.waits:
		return false, l.session.problem()
	}
	return own.loss == nil && own.state == claimHeld, nil
}

func (l *locks) join(own *claim) {
	r := newRequest("POST", "/v1/locks/*", own.lock).with("claim", own.id)
	if !own.waits {
		r.with("wait", "0s")
	}
	_, err := l.session.request(r)
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	if err == nil {
		// The release may have overtaken this request.
		l.wanted(claimEvent{Lock: own.lock, Claim: own.id})
	} else if own.state == claimWaiting {
		delete(l.claims, own.id)
		own.refuse(err)
	}
}

func (l *locks) leave(own *claim) {
	l.session.mutex.Lock()
	wasInLine := l.claims[own.id] != nil
	own.state = claimOver
	delete(l.claims, own.id)
	l.session.leave()
	l.session.notify()
	l.session.mutex.Unlock()
	if wasInLine {
		within(l.release(own.lock, own.id), lockReleasePatience)
	}
}

func (l *locks) release(lock, id string) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if _, err := l.session.request(newRequest("DELETE", "/v1/locks/*", lock).with("claim", id)); err != nil {
			l.session.caller.report(err, nil)
		}
	}()
	return done
}

// close returns when no work runs under a lock any more.
func (l *locks) close() {
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	l.isClosed = true
	for _, one := range l.claims {
		one.refuse(closedError())
		one.ctx.abort(closedError())
	}
	l.session.waitUntil(context.Background(), never(), func() bool { return len(l.claims) == 0 })
}

// wanted releases the claim if this client has given it up.
func (l *locks) wanted(e claimEvent) *claim {
	if l.claims[e.Claim] == nil {
		l.release(e.Lock, e.Claim)
	}
	return l.claims[e.Claim]
}

func (l *locks) synced(held []claimEvent) {
	isKept := map[string]bool{}
	for _, e := range held {
		isKept[e.Claim] = true
	}
	for id, one := range l.claims {
		if !isKept[id] && one.state == claimWaiting {
			go l.join(one)
		} else if !isKept[id] {
			l.lose(one, "freed")
		}
	}
}

func (l *locks) held(e claimEvent) {
	if one := l.wanted(e); one != nil && one.state == claimWaiting {
		one.state, one.fencingToken = claimGranted, e.FencingToken
		if l.session.validity.isValid() {
			one.start()
		}
	}
}

func (l *locks) valid() {
	for _, one := range l.claims {
		if one.state == claimGranted {
			one.start()
		}
	}
}

func (l *locks) refused(err *Error) {
	for _, one := range l.claims {
		if one.state == claimWaiting {
			one.refuse(err)
		}
	}
}

func (l *locks) loseAll(reason string, states ...claimState) {
	for _, one := range l.claims {
		for _, state := range states {
			if one.state == state {
				l.lose(one, reason)
			}
		}
	}
}

func (l *locks) lose(one *claim, reason string) {
	if one == nil || one.loss != nil {
		return
	}
	because := "the cluster has freed it"
	switch reason {
	case "unconfirmed":
		because = "the cluster did not confirm the session in time"
	case "revoked":
		because = "it was revoked"
	case "session-ended":
		because = "the session has ended"
	}
	one.loss = newError(ErrLockLost, "The lock %q is lost, because %s", one.lock, because)
	one.ctx.abort(one.loss)
	one.decide()
}

func (c *claim) start() {
	c.state = claimHeld
	c.decide()
}

func (c *claim) refuse(err *Error) {
	if c.refusal == nil {
		c.refusal = err
	}
	c.decide()
}

func (c *claim) decide() {
	select {
	case <-c.decided:
	default:
		close(c.decided)
	}
}
