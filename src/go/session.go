// The one session of a client: it opens when first needed, continues after a restart of the sidecar, and is replaced
// after its end. Closing the stream would free all locks at once, so no time-out closes one without pings.
//
// A session never moves to another node. A client with several nodes gives it up when its time is over, which is before
// the cluster passes on its locks and jobs. It leaves the end to the cluster, so that their work has time to stop.

package raftsidecar

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"
)

const (
	pingEvery          = time.Second
	maxUnansweredPings = 4
	// A session can be continued for this time, so the client tries often.
	urgentOutage = 15 * time.Second
	// Jobs may arrive before the first pong. A quorum confirmed them at most 2 s before the request, for 7.5 s.
	firstPong = 5500 * time.Millisecond
	// A session that took long to open still gets this time for it.
	leastFirstPong = 2 * time.Second
	maxLabelLength = 200
)

// Session owns the locks and running jobs of a client, and its keys with the option Session.
type Session struct {
	// ID is a secret. It names the session in transactions.
	ID string
	// Context ends when the client learns that the session has ended, and its keys with it.
	Context context.Context
}

// SessionInfo is a session in listings.
type SessionInfo struct {
	Session int64  `json:"session"`
	Member  string `json:"member"`
	Label   string `json:"label"`
}

// Session returns the session of this client, and opens one if necessary.
// After its end, workers and locks continue in a new one. Keys must be set again.
func (c *Client) Session(ctx context.Context) (Session, error) {
	current, err := c.session.await(ctx)
	if err != nil {
		return Session{}, err
	}
	return Session{current.id, current.ctx}, nil
}

// Sessions returns those of the cluster, oldest first.
func (c *Client) Sessions(ctx context.Context) ([]SessionInfo, error) {
	return newIterator[SessionInfo](ctx, c.caller, newRequest("GET", "/v1/sessions"), "sessions", 0).All()
}

// sessionEvent has the fields of all events but `session`, `job` and those about time.
type sessionEvent struct {
	attemptKey
	claimEvent
	Reason string
	Locks  []claimEvent
	Jobs   []attemptKey
}

// session has one mutex for itself, its locks and its workers, so that each event changes all of them in one step.
// No code of the application runs under it.
type session struct {
	caller  *caller
	label   string
	locks   *locks
	workers *workers

	mutex                         sync.Mutex
	validity                      validity
	isRunning, isClosed, mustPing bool
	users                         int
	current                       *openSession
	connection                    *connection
	outage                        *outage
	// refusal says why the last session could not be opened, if waiting will not help.
	refusal  *Error
	lastPing int64
	// changed is closed when something happens for which `waitUntil` may wait.
	changed chan struct{}
}

type openSession struct {
	id   string
	node *node
	ctx  *abortable
}

// connection is one stream of the session.
type connection struct {
	ctx        context.Context
	cancel     context.CancelFunc
	asked      time.Time
	clockStart time.Time
	isSynced   bool
	// isMistaken says that the sidecar expects no pings, although a proxy may be in between.
	isMistaken bool
	// pings has the time at which each unanswered ping was sent.
	pings map[int64]time.Time
}

type outage struct {
	since      time.Time
	err        *Error
	isReported bool
}

func newSession(c *caller, options Options) *session {
	s := &session{caller: c, label: options.Label}
	s.mustPing = options.Pings || options.Transport != nil || c.nodes.areSeveral()
	s.validity = validity{mutex: &s.mutex, expired: s.expire}
	if s.label == "" {
		host, _ := os.Hostname()
		s.label = fmt.Sprintf("%.*s pid %d", maxLabelLength-len(" pid 4294967296"), host, os.Getpid())
	}
	return s
}

// enter keeps a session open until `leave`. Both need the mutex.
func (s *session) enter() *Error {
	if s.isClosed {
		return closedError()
	}
	if s.users++; !s.isRunning {
		s.isRunning = true
		go s.run()
	}
	return nil
}

func (s *session) leave() { s.users-- }

// notify needs the mutex.
func (s *session) notify() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// waitUntil needs the mutex, and releases it meanwhile. It returns false if the context or the time ends first.
func (s *session) waitUntil(ctx context.Context, deadline time.Time, holds func() bool) bool {
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	for isOver := false; !holds(); {
		if isOver {
			return false
		}
		if s.changed == nil {
			s.changed = make(chan struct{})
		}
		changed := s.changed
		s.mutex.Unlock()
		select {
		case <-changed:
		case <-timer.C:
			isOver = true
		case <-ctx.Done():
			isOver = true
		}
		s.mutex.Lock()
	}
	return true
}

// problem is the error for a call that has waited for the session in vain. It needs the mutex.
func (s *session) problem() *Error {
	if s.outage != nil {
		return s.outage.err
	}
	return newError(ErrNoAnswer, "The sidecar did not confirm the session in time")
}

func (s *session) await(ctx context.Context) (*openSession, *Error) {
	deadline := s.caller.deadlineOf(ctx)
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	before := s.refusal
	s.waitUntil(ctx, deadline, func() bool { return s.current != nil || s.isClosed || s.refusal != before })
	switch {
	case s.isClosed:
		return nil, closedError()
	case s.current != nil:
		return s.current, nil
	case s.refusal != before:
		return nil, s.refusal
	case ctx.Err() != nil:
		return nil, interrupted(ctx, "")
	}
	return nil, s.problem().with(func(e *Error) { e.isTimeUp = true })
}

// request repeats a request of the session until it gets an answer. It returns false when there is no stream, or when
// that closes first: `synced` then says what is still to do.
func (s *session) request(r *request) (bool, *Error) {
	s.mutex.Lock()
	current, own := s.current, s.connection
	isReady := current != nil && own != nil && own.isSynced
	s.mutex.Unlock()
	if !isReady {
		return false, nil
	}
	r.with("session", current.id)
	r.node, r.isUrgent = current.node, r.method == "DELETE"
	for failures := 0; ; failures++ {
		_, err := s.caller.attempt(own.ctx, r, nowTimeout)
		switch {
		case err == nil:
			return true, nil
		case own.ctx.Err() != nil || err.has(ErrSessionEnded):
			return false, nil
		case !err.isTransient():
			return false, err
		case !pause(own.ctx, err.RetryAfter+jitter(failures)):
			return false, nil
		}
	}
}

// close is for when no work runs under a lock any more.
func (s *session) close() {
	s.mutex.Lock()
	s.isClosed = true
	current := s.current
	s.notify()
	s.mutex.Unlock()
	if current != nil {
		r := newRequest("DELETE", "/v1/sessions/*", current.id)
		r.node, r.isUrgent = current.node, true
		// After a failure, the end of the stream ends the session.
		s.caller.attempt(context.Background(), r, 2*time.Second)
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.end()
}

func (s *session) run() {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	isWanted := func() bool { return !s.isClosed && (s.users > 0 || s.current != nil) }
	for failures := 0; isWanted(); failures++ {
		own := &connection{asked: time.Now(), pings: map[int64]time.Time{}}
		own.ctx, own.cancel = context.WithCancel(context.Background())
		s.connection = own
		if err := s.read(own); own.ctx.Err() == nil && isWanted() {
			s.fail(err, failures)
		}
		own.cancel()
		if own.isSynced {
			// FailUnreachable is only about the first attempts.
			failures += len(s.caller.nodes.all)
		}
		s.workers.interrupted()
		wait := 50 * time.Millisecond
		if s.outage != nil && time.Since(s.outage.since) >= urgentOutage {
			wait *= 10
		}
		s.waitUntil(context.Background(), time.Now().Add(wait+randomPartOf(wait)), func() bool { return s.isClosed })
	}
	s.outage, s.isRunning = nil, false
}

// read needs the mutex, and releases it while it waits.
func (s *session) read(own *connection) *Error {
	r, forever := newRequest("POST", "/v1/sessions"), time.Until(never())
	limit := openTimeout
	s.mustPing = s.mustPing || s.caller.hasMetProxy.Load()
	asksForPings := s.mustPing
	if asksForPings {
		r.with("pings", "true")
	}
	if s.current == nil {
		r.with("label", s.label)
	} else if r.with("session", s.current.id).node = s.current.node; !s.mustPing {
		limit = forever
	}
	s.mutex.Unlock()
	stream, err := s.caller.openStream(own.ctx, r, limit, forever)
	s.mutex.Lock()
	if err != nil {
		return err
	}
	defer stream.close()
	for {
		s.mutex.Unlock()
		events, size, err := stream.read()
		s.mutex.Lock()
		// Events that arrive together take effect together, because a later one may end the job of an earlier one.
		for at := 0; at < len(events) && err == nil && own.ctx.Err() == nil; at++ {
			if len(events[at].data) > 0 {
				err = s.take(own, stream, events[at])
			}
			if own.isMistaken {
				own.isMistaken = false
				// A new session holds nothing yet, so it can be dropped. A continued one would end with this stream,
				// so the stream stays open while one with pings replaces it.
				if s.current != nil && !asksForPings {
					return s.read(own)
				}
				own.cancel()
			}
		}
		if err != nil || own.ctx.Err() != nil {
			return err
		}
		if !s.mustPing {
			s.validity.noteRead(size)
		}
	}
}

func (s *session) take(own *connection, stream *stream, e event) *Error {
	var fields struct {
		sessionEvent
		UntilMs, ValidMs float64
		Ping             int64
	}
	switch e.name {
	case "job":
		return s.workers.take(e.data)
	case "session":
		return s.begin(own, stream, e.data)
	}
	if err := parse(e.data, &fields, false); err != nil {
		return err
	}
	switch e.name {
	case "synced":
		own.isSynced = true
		s.locks.synced(fields.Locks)
		s.workers.synced(fields.Jobs)
	case "cancelled":
		s.workers.cancelled(fields.attemptKey, fields.Reason)
	case "held":
		s.locks.held(fields.claimEvent)
	case "lost":
		s.locks.lose(s.locks.wanted(fields.claimEvent), fields.Reason)
	case "released":
		s.locks.lose(s.locks.claims[fields.Claim], "freed")
	case "alive":
		s.extend(own.ownTime(fields.UntilMs))
	case "pong":
		if sent, isKnown := own.pings[fields.Ping]; isKnown {
			s.extend(sent.Add(milliseconds(fields.ValidMs)))
		}
		for number := range own.pings {
			if number <= fields.Ping {
				delete(own.pings, number)
			}
		}
	case "ended", "replaced":
		s.end()
	}
	return nil
}

func (s *session) begin(own *connection, stream *stream, text []byte) *Error {
	var hello greeting
	if err := parse(text, &hello, false); err != nil {
		return err
	}
	// A proxy looks like a local client to the sidecar.
	own.isMistaken = !hello.Pings && !hello.isDirect(stream)
	s.mustPing, s.outage = s.mustPing || hello.Pings || own.isMistaken, nil
	if own.isMistaken {
		return nil
	}
	own.clockStart = hello.clockStart(own.asked)
	if s.current == nil {
		s.current = &openSession{hello.ID, stream.exchange.node, newAbortable(context.Background())}
		if s.caller.nodes.areSeveral() {
			s.validity.expectBy(time.Now().Add(clamp(firstPong-time.Since(own.asked), leastFirstPong, firstPong)))
		}
	}
	if hello.Pings {
		go s.ping(own, s.current)
	}
	s.notify()
	return nil
}

// ping replaces a stream that may be dead. With pings, closing it frees nothing.
func (s *session) ping(own *connection, current *openSession) {
	defer own.cancel()
	for isAlive := true; isAlive; isAlive = pause(own.ctx, pingEvery) {
		s.mutex.Lock()
		s.lastPing++
		number, unanswered := s.lastPing, len(own.pings)
		own.pings[number] = time.Now()
		s.mutex.Unlock()
		if unanswered >= maxUnansweredPings {
			return
		}
		r := newRequest("POST", "/v1/sessions/*/ping", current.id).with("number", strconv.FormatInt(number, 10))
		r.node, r.isUrgent = current.node, true
		go func() {
			if _, err := s.caller.attempt(own.ctx, r, pingEvery); err.has(ErrSessionEnded) {
				own.cancel()
			}
		}()
	}
}

func (s *session) extend(until time.Time) {
	if s.validity.extend(until); s.validity.isValid() {
		s.locks.valid()
		s.notify()
	}
}

func (s *session) expire() {
	s.locks.loseAll("unconfirmed", claimHeld)
	if s.current != nil && s.caller.nodes.areSeveral() {
		s.caller.nodes.leave(s.current.node)
		s.end()
	}
}

func (s *session) fail(err *Error, failures int) {
	if err.has(ErrSessionEnded) {
		s.end()
		return
	}
	if s.outage == nil {
		s.outage = &outage{since: time.Now()}
	}
	s.outage.err = err
	if s.current == nil && !s.caller.mayRepeat(err, failures) {
		s.refusal = err
		s.locks.refused(err)
		s.workers.refused(err)
		s.notify()
	}
	if s.users > 0 && time.Since(s.outage.since) >= quietOutage && !s.outage.isReported {
		s.outage.isReported = true
		s.caller.reportOutage(err)
	}
}

func (s *session) end() {
	ended, err := s.current, closedError()
	if !s.isClosed {
		err = newError(ErrSessionEnded, "The session has ended, so its locks, running jobs and keys are lost")
	}
	s.current = nil
	s.validity.reset()
	if s.connection != nil {
		s.connection.cancel()
	}
	if ended == nil {
		return
	}
	if !s.isClosed {
		go s.caller.report(err, nil)
	}
	s.locks.loseAll("session-ended", claimGranted, claimHeld)
	s.workers.ended(err)
	ended.ctx.abort(err)
}
