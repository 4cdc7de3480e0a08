// How long a call is repeated, and how long it waits between attempts. The wait grows exponentially, with full jitter,
// so that clients that failed together do not retry together.

package raftsidecar

import (
	"context"
	"crypto/rand"
	"time"
)

const (
	defaultTimeout = 30 * time.Second
	// nowTimeout limits calls for the current state.
	nowTimeout = 5 * time.Second
	// The sidecar itself waits until most transient failures have passed. For the others, a new attempt is needed.
	longestAttempt = 10 * time.Second
	// With several nodes, one that hangs must leave time for the others.
	longestAttemptOfSeveral = 3 * time.Second
	// The sidecar accepts time-outs between these two.
	shortestTimeout = 100 * time.Millisecond
	longestTimeout  = time.Minute
	// An ordinary restart of the sidecar takes less time, and is not worth a message.
	quietOutage = 3 * time.Second
)

// deadlineOf is a little before that of the context, so that the sidecar's own answer arrives first.
func (c *caller) deadlineOf(ctx context.Context) time.Time {
	if deadline, has := callDeadlineOf(ctx); has {
		return deadline.Add(-clamp(time.Until(deadline)/10, 0, 250*time.Millisecond))
	}
	return time.Now().Add(c.timeout)
}

// never is the deadline of a call that only its context ends.
func never() time.Time { return time.Now().Add(100 * 365 * 24 * time.Hour) }

// repeat makes attempts while their errors are transient. It returns the last error, with the outcome of all attempts.
func (c *caller) repeat(ctx context.Context, deadline time.Time, attempt func(limit time.Duration) *Error) *Error {
	longest, started := longestAttempt, time.Now()
	if c.nodes.areSeveral() {
		longest = longestAttemptOfSeveral
	}
	var failure *Error
	setAside := 0
	for failures := 0; ; failures++ {
		limit := time.Until(deadline)
		if failures < len(c.nodes.all)-1 {
			limit /= 2
		}
		err := attempt(clamp(limit, shortestTimeout, longest))
		if err == nil {
			return nil
		}
		failure = afterEarlier(failure, err)
		// Another node may help when an instance is set aside, but waiting does not.
		if setAside++; !err.has(ErrSetAside) {
			setAside = 0
		}
		if setAside == len(c.nodes.all) || !c.mayRepeat(err, failures) {
			return failure
		}
		wait := c.backoff(failures, err)
		if wait >= time.Until(deadline) {
			return failure.with(func(e *Error) { e.isTimeUp = true })
		}
		if !pause(ctx, wait) {
			return afterEarlier(failure, interrupted(ctx, failure.Outcome))
		}
		if err.isAway() && time.Since(started) >= quietOutage {
			c.reportOutage(err)
		}
	}
}

// mayRepeat gets the number of failures before this one.
func (c *caller) mayRepeat(err *Error, failures int) bool {
	return err.isTransient() && !(c.failsUnreachable && err.isAway() && failures == len(c.nodes.all)-1)
}

// backoff is zero while there is a node that the call has not tried.
func (c *caller) backoff(failures int, err *Error) time.Duration {
	count := len(c.nodes.all)
	if err.isOfNode() && (failures+1)%count != 0 {
		return 0
	}
	return err.RetryAfter + jitter(failures/count)
}

func jitter(failures int) time.Duration {
	if failures > 5 {
		return randomPartOf(2 * time.Second)
	}
	return randomPartOf(50 * time.Millisecond << failures)
}

// randomPartOf does not use math/rand, which gives every process the same numbers before Go 1.20.
func randomPartOf(duration time.Duration) time.Duration {
	return duration / 256 * time.Duration(randomBytes(1)[0])
}

func randomBytes(count int) []byte {
	bytes := make([]byte, count)
	if _, err := rand.Read(bytes); err != nil {
		panic(err)
	}
	return bytes
}
