// The common part of all calls: one exchange with a node, and the outcome that its error reports.
// A call is repeated only when that is safe: it proposes nothing, or it carries its idempotency key.

package raftsidecar

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// answerGrace is how long the client waits beyond a request's timeout, so that the sidecar's own timeout error arrives
// first.
const answerGrace = 2 * time.Second

// caller sends all HTTP requests of one client. It picks the nodes, and repeats requests after transient errors.
type caller struct {
	nodes            *nodes
	keys             numberedKeys
	timeout          time.Duration
	failsUnreachable bool
	report           OnError
	logger           Logger
	isOutageReported atomic.Bool
	hasMetProxy      atomic.Bool

	mutex     sync.Mutex
	exchanges map[*exchange]struct{} // nil when the client is closed
}

// exchange is one request on its way to one node.
type exchange struct {
	ctx    context.Context // that of the call
	node   *node
	cancel context.CancelFunc
	timer  *time.Timer
	// localPort is the client's TCP port of the connection, or 0 for a unix socket.
	localPort                atomic.Int64
	isConnected, hasTimedOut atomic.Bool
	hasPlace                 bool
}

func newCaller(options Options) (*caller, error) {
	nodes, err := newNodes(options)
	if err != nil {
		return nil, err
	}
	c := &caller{nodes: nodes, timeout: options.Timeout, failsUnreachable: options.FailUnreachable}
	c.logger = options.Logger
	c.report, c.exchanges = reporterOf(options.OnError, c.logger), map[*exchange]struct{}{}
	if c.timeout <= 0 {
		c.timeout = defaultTimeout
	}
	return c, nil
}

func (c *caller) close() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for open := range c.exchanges {
		open.cancel()
	}
	c.exchanges = nil
	c.nodes.closeIdleConnections()
}

func (c *caller) isClosed() bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.exchanges == nil
}

// reportOutage reports that the sidecar cannot be reached, only once per outage, however many calls fail.
func (c *caller) reportOutage(err *Error) {
	if !c.isOutageReported.Swap(true) {
		go c.report(err, nil)
	}
}

// call sends a request with retries, and parses the response into answer. The request must be safe to send twice.
func (c *caller) call(ctx context.Context, r *request, answer any) *Error {
	text, err := c.callUntil(ctx, c.deadlineOf(ctx), r)
	if err != nil {
		return err
	}
	return parse(text, answer, r.proposes())
}

// callUntil sends a request, repeats it after transient errors until the deadline, and returns the answer's body.
func (c *caller) callUntil(ctx context.Context, deadline time.Time, r *request) (text []byte, err *Error) {
	err = c.repeat(ctx, deadline, func(limit time.Duration) (err *Error) {
		if r.isLong {
			limit = c.longLimit(deadline)
		}
		text, err = c.attempt(ctx, r, limit)
		return err
	})
	return text, err
}

// longLimit returns the timeout for one attempt of a slow request: the remaining time, divided by the number of nodes.
func (c *caller) longLimit(deadline time.Time) time.Duration {
	return clamp(time.Until(deadline)/time.Duration(len(c.nodes.all)), shortestTimeout, longestTimeout)
}

// write sends a write with retries, and parses the answer. All attempts carry the same idempotency key: the request's
// own, or one that the client generates.
func (c *caller) write(ctx context.Context, r *request, answer any) *Error {
	text, err := c.writeUntil(ctx, c.deadlineOf(ctx), r)
	if err != nil {
		return err
	}
	return parse(text, answer, true)
}

// writeUntil is like callUntil, but first gives the request an idempotency key if it has none.
func (c *caller) writeUntil(ctx context.Context, deadline time.Time, r *request) ([]byte, *Error) {
	if r.key == "" {
		var done func()
		r.key, done = c.keys.take(1)
		defer done()
	}
	text, err := c.callUntil(ctx, deadline, r)
	c.keys.noteError(r.key, err)
	return text, err
}

// delete sends a DELETE request, and returns whether its target existed.
func (c *caller) delete(ctx context.Context, path string, names ...string) (bool, *Error) {
	var answer struct{ Existed bool }
	err := c.write(ctx, newRequest("DELETE", path, names...), &answer)
	return answer.Existed, err
}

// askNow sends a GET request without waiting for a retry. If a node fails, it tries the next, each at most once.
func (c *caller) askNow(ctx context.Context, path string, limit time.Duration, answer any) *Error {
	r := &request{method: "GET", path: path, hasNoTimeout: true, isUrgent: true}
	for tried := 1; ; tried++ {
		text, err := c.attempt(ctx, r, limit)
		if err == nil {
			return parse(text, answer, false)
		}
		if !err.isOfNode() || tried == len(c.nodes.all) {
			return err
		}
	}
}

// attempt sends the request once, with `limit` as the sidecar's timeout, and returns the body of the answer.
func (c *caller) attempt(ctx context.Context, r *request, limit time.Duration) ([]byte, *Error) {
	query, patience := "timeout="+durationText(limit), limit+answerGrace
	if r.hasNoTimeout {
		query = ""
	}
	if c.nodes.areSeveral() {
		patience = limit + clamp(limit/2, 0, answerGrace/2)
	}
	x, response, failure := c.open(ctx, r, query, patience)
	if failure != nil {
		return nil, failure
	}
	defer c.end(x, response)
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, c.failure(x, r, err)
	}
	return text, nil
}

// open sends the request once, and returns a successful response with its body unread. The limit also covers reading
// that body. After a success, the caller must call `end`.
func (c *caller) open(ctx context.Context, r *request, query string, limit time.Duration) (*exchange, *http.Response, *Error) {
	if r.err != nil {
		return nil, nil, r.err
	}
	x := &exchange{ctx: ctx, node: r.node}
	if x.node == nil {
		x.node = c.nodes.pick()
	}
	ctx, x.cancel = context.WithCancel(ctx)
	x.timer = time.AfterFunc(limit, func() {
		x.hasTimedOut.Store(true)
		x.cancel()
	})
	c.mutex.Lock()
	if c.exchanges == nil {
		x.cancel()
	} else {
		c.exchanges[x] = struct{}{}
	}
	c.mutex.Unlock()

	response, err := x.send(ctx, r, query)
	if err != nil {
		defer c.end(x, nil)
		return nil, nil, c.failure(x, r, err)
	}
	if response.StatusCode < 300 {
		c.isOutageReported.Store(false)
		return x, response, nil
	}
	defer c.end(x, response)
	text, err := io.ReadAll(io.LimitReader(response.Body, 1<<20))
	if err != nil {
		return nil, nil, c.failure(x, r, err)
	}
	problem := problemOf(response.StatusCode, response.Header.Get("Retry-After"), text, r.proposes())
	if problem.isFromProxy() {
		c.hasMetProxy.Store(true)
	} else {
		c.isOutageReported.Store(false)
	}
	if problem.isOfNode() {
		c.nodes.leave(x.node)
	}
	return nil, nil, problem
}

// send builds the HTTP request and sends it once. Unless it is urgent, it first waits for a free connection to the
// node.
func (x *exchange) send(ctx context.Context, r *request, query string) (*http.Response, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if !r.isUrgent {
		select {
		case x.node.connections <- struct{}{}:
			x.hasPlace = true
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	target, separator := x.node.base+r.path, "?"
	local := ""
	if r.isRead && isLocal(ctx) {
		local = "consistency=local"
	}
	for _, part := range []string{r.query.Encode(), local, query} {
		if part != "" {
			target, separator = target+separator+part, "&"
		}
	}
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		x.isConnected.Store(true)
		if address, isTCP := info.Conn.LocalAddr().(*net.TCPAddr); isTCP {
			x.localPort.Store(int64(address.Port))
		}
	}})
	sent, err := http.NewRequestWithContext(ctx, r.method, target, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	set := func(name, value string) {
		if value != "" {
			sent.Header.Set(name, value)
		}
	}
	if r.body != nil {
		set("Content-Type", "application/json")
		set("Content-Type", r.contentType)
	}
	if index := minIndexOf(ctx); index > 0 {
		set("Raft-Min-Index", strconv.FormatInt(index, 10))
	}
	set("Authorization", x.node.authorization)
	set("Idempotency-Key", r.key)
	for name, value := range r.headers {
		set(name, value)
	}
	if !x.node.isOwn {
		// A transport of the user may not report when it has connected. So assume that the request was sent, unless the
		// dial has failed.
		defer func() {
			if dial := (*net.OpError)(nil); !errors.As(err, &dial) || dial.Op != "dial" {
				x.isConnected.Store(true)
			}
		}()
	}
	response, err := x.node.transport.RoundTrip(sent)
	return response, err
}

// end releases what an exchange holds: its timer, its response body, and its place among the node's connections.
func (c *caller) end(x *exchange, response *http.Response) {
	x.timer.Stop()
	if response != nil {
		response.Body.Close()
	}
	x.cancel()
	if x.hasPlace {
		<-x.node.connections
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	delete(c.exchanges, x)
}

// failure returns the error for a request that got no answer. A write's outcome is Unknown if any connection was made.
// Even a failed dial may follow a sent request, because net/http retries a request with an idempotency key.
func (c *caller) failure(x *exchange, r *request, cause error) *Error {
	outcome := outcomeIf(r.proposes(), NotApplied)
	if x.isConnected.Load() {
		outcome = outcomeIf(r.proposes(), Unknown)
	}
	var err *Error
	switch {
	case c.isClosed():
		err, cause = closedError(), nil
	case x.ctx.Err() != nil:
		return interrupted(x.ctx, outcome)
	case x.hasTimedOut.Load():
		err, cause = newError(ErrNoAnswer, "No answer arrived in time from the sidecar at %s", x.node.address), nil
	case !x.isConnected.Load():
		err = newError(ErrUnreachable, "Cannot connect to the sidecar at %s: %v", x.node.address, cause)
	default:
		err = newError(ErrNoAnswer, "The connection to %s ended before an answer arrived: %v", x.node.address, cause)
	}
	c.nodes.leave(x.node)
	err.Outcome, err.cause = outcome, cause
	return err
}
