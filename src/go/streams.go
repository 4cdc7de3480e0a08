// Streams of server-sent events. They read only as fast as their consumer, so a slow one slows down the sender.

package raftsidecar

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	openTimeout = 15 * time.Second
	// The sidecar sends comments more often than this, so a stream without any data for this time is dead.
	idleTimeout = time.Minute
	// No event is larger, including base64 and the other fields.
	maxEventBytes = 32 << 20
	probeEvery    = 2 * time.Second
)

// event is complete: if the connection cuts one off, neither the event nor its id is used.
type event struct {
	name string
	id   string // the newest id of the stream
	data []byte // empty when the sender only updates the id
}

type stream struct {
	caller   *caller
	exchange *exchange
	request  *request
	response *http.Response
	idle     time.Duration
	buffer   []byte
	rest     []byte // the beginning of an incomplete line
	next     event
}

// openStream waits for the headers. Close the stream after it.
func (c *caller) openStream(ctx context.Context, r *request, limit, idle time.Duration) (*stream, *Error) {
	r.withHeader("Accept", "text/event-stream")
	r.isUrgent, r.isRead = true, false
	if c.nodes.areSeveral() {
		limit = longestAttemptOfSeveral + answerGrace
	}
	x, response, err := c.open(ctx, r, "", limit)
	if err != nil {
		return nil, err.with(func(e *Error) { e.Outcome = "" })
	}
	x.timer.Stop()
	s := &stream{caller: c, exchange: x, request: r, response: response, idle: idle, buffer: make([]byte, 64<<10)}
	if !strings.HasPrefix(response.Header.Get("Content-Type"), "text/event-stream") {
		s.close()
		return nil, malformed(false, errors.New("it is not a stream of events"))
	}
	return s, nil
}

func (s *stream) close() { s.caller.end(s.exchange, s.response) }

// read waits for the next part, and returns the events that it completes, and its size.
func (s *stream) read() ([]event, int, *Error) {
	s.exchange.timer.Reset(s.idle)
	size, err := s.response.Body.Read(s.buffer)
	s.exchange.timer.Stop()
	if size == 0 && err != nil {
		if err == io.EOF {
			return nil, 0, newError(ErrNoAnswer, "The sidecar at %s has closed the stream", s.exchange.node.address)
		}
		return nil, 0, s.caller.failure(s.exchange, s.request, err).with(func(e *Error) { e.Outcome = "" })
	}
	var events []event
	for part := s.buffer[:size]; ; {
		line, after, isComplete := bytes.Cut(part, []byte("\n"))
		if !isComplete {
			s.rest = append(s.rest, line...)
			break
		}
		if len(s.rest) > 0 {
			line, s.rest = append(s.rest, line...), nil
		}
		part, line = after, bytes.TrimSuffix(line, []byte("\r"))
		name, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimPrefix(value, []byte(" "))
		switch {
		case len(line) == 0:
			events, s.next = append(events, s.next), event{id: s.next.id}
		case string(name) == "event":
			s.next.name = string(value)
		case string(name) == "id":
			s.next.id = string(value)
		case string(name) == "data":
			if s.next.data != nil {
				s.next.data = append(s.next.data, '\n')
			}
			s.next.data = append(s.next.data, value...)
		}
	}
	if len(s.rest)+len(s.next.data) > maxEventBytes {
		return nil, 0, malformed(false, errors.New("an event is longer than 32 MiB"))
	}
	return events, size, nil
}

// each passes on events until the stream or `take` fails. With several nodes, it leaves one that hangs or has no leader,
// because the stream of such a node is only silent.
func (s *stream) each(take func(event) *Error) *Error {
	defer s.close()
	if s.caller.nodes.areSeveral() {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		go s.probe(ctx)
	}
	for {
		events, _, err := s.read()
		for at := 0; err == nil && at < len(events); at++ {
			err = take(events[at])
		}
		if err != nil {
			return err
		}
	}
}

func (s *stream) probe(ctx context.Context) {
	r := &request{method: "GET", path: "/v1/leader", node: s.exchange.node, isUrgent: true, hasNoTimeout: true}
	for pause(ctx, probeEvery) {
		if _, err := s.caller.attempt(ctx, r, probeEvery); err != nil && err.isOfNode() {
			s.exchange.hasTimedOut.Store(true)
			s.exchange.cancel()
			return
		}
	}
}

// subscribe continues after the last complete event when a stream is interrupted.
// It returns the error of `take`, or one that is not transient.
func (c *caller) subscribe(ctx context.Context, r *request, take func(name string, data []byte) error) error {
	var lastID string
	var ownError error
	hasTaken, hasOpened := false, false
	for failures := 0; ; failures++ {
		// Without an id, the sidecar starts from the beginning.
		startsAgain := hasTaken && lastID == ""
		delete(r.headers, "Last-Event-ID")
		opened, err := c.openStream(ctx, r.withHeader("Last-Event-ID", lastID), openTimeout, idleTimeout)
		if err == nil {
			hasOpened = true
			err = opened.each(func(e event) *Error {
				if e.id != "" {
					lastID = e.id
				}
				if len(e.data) == 0 {
					return nil
				}
				// After the headers, an event is the only way to report an error.
				if problem := problemInEvent(e); problem != nil {
					return problem
				}
				// The consumer forgets what it has, so the changes since the last id are no longer enough.
				if e.name == "reset" {
					lastID = ""
				}
				if startsAgain {
					ownError = take("reset", []byte("{}"))
				}
				if ownError == nil {
					ownError = take(e.name, e.data)
				}
				failures, startsAgain, hasTaken = 0, false, true
				if ownError != nil {
					return &Error{}
				}
				return nil
			})
		}
		if ownError != nil {
			return ownError
		}
		if !err.isTransient() || !hasOpened && !c.mayRepeat(err, failures) {
			return err
		}
		if !pause(ctx, c.backoff(failures, err)) {
			return interrupted(ctx, "")
		}
	}
}

func problemInEvent(e event) *Error {
	if e.name != "error" {
		return nil
	}
	if problem := problemIn(e.data); problem != nil {
		return problem
	}
	return malformed(false, errors.New("an error has no code"))
}
