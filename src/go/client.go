// Package raftsidecar is the client of raft-sidecar: jobs, locks, schedules, keys, commands and hooks.
//
// A call outlasts a missing sidecar or leader until the deadline of its context, or for 30 s if that has none.
// A write takes effect once, however often it is sent. Concurrent calls share requests.
// Values travel as JSON. A number that is read into an `any` is a json.Number, which keeps its digits.
//
// The defaults, retries and error codes are those of the TypeScript client. A workflow can change its language between
// any two runs. A wrong argument gives ErrInvalidArgument. For a proxy with TLS, give an https: address. For members,
// backups, repairs and redeliveries, use the command line.
package raftsidecar

import (
	"context"
	"net/http"
	"sync"
	"time"
)

// Options of a client. The zero value reaches the sidecar of this machine.
type Options struct {
	// URL is http://host:port or unix:/path, or several with commas between them.
	// The default is RAFT_SIDECAR_URL, and then http://127.0.0.1:4001.
	URL string
	// URLs are further addresses. With several, calls continue through the next node when one fails.
	URLs []string
	// Token is by default the credential API_TOKEN of a systemd service.
	Token string
	// Label describes this process in listings. The default is its host and its pid.
	Label string
	// Pings makes the session ping even if the sidecar has confirmed the client's own port or socket file.
	Pings bool
	// Timeout limits each call whose context has no deadline. The default is 30 s.
	Timeout time.Duration
	// FailUnreachable makes a call fail at once when its first attempt finds no sidecar.
	FailUnreachable bool
	// Transport replaces the client's own connections. The session then always pings.
	Transport http.RoundTripper
	// OnError gets the errors that no call can return. By default, they go to Logger.
	OnError OnError
	// Logger takes a *slog.Logger. The default is the standard logger of package log.
	Logger Logger
	// Trace returns the W3C trace context of a call, or empty texts. Jobs carry it in their meta.
	Trace func(context.Context) (traceparent, tracestate string)
}

// Client is safe for concurrent use. Use one for a process.
type Client struct {
	caller       *caller
	transactions *transactions
	session      *session
	locks        *locks
	workers      *workers
	waits        *jobWaits
	reads        map[bool]*gathering   // by whether they are local
	barriers     map[string]*gathering // by their `wait`
	proposals    sync.Map              // a *gathering for each proposalKind
	closeOnce    sync.Once
}

// New checks the options. It sends nothing, and the sidecar need not run yet.
func New(options Options) (*Client, error) {
	caller, err := newCaller(options)
	if err != nil {
		return nil, err
	}
	client := &Client{caller: caller, transactions: newTransactions(caller, options.Trace)}
	client.session = newSession(caller, options)
	client.locks = newLocks(client.session)
	client.workers = newWorkers(client.session, client.transactions)
	client.waits = newJobWaits(caller)
	client.reads = map[bool]*gathering{false: gatherReads(caller, false), true: gatherReads(caller, true)}
	client.barriers = map[string]*gathering{}
	for _, wait := range []string{"", "applied", "delivered"} {
		client.barriers[wait] = gatherBarriers(caller, wait)
	}
	return client, nil
}

// Close releases running jobs without a grace, ends the contexts of work under locks, and then ends the session.
// Calls in progress fail with ErrClosed. To let jobs finish, stop their workers first. The error is always nil.
func (c *Client) Close() error {
	c.closeOnce.Do(func() {
		// Workers come first, because a job within its grace may need a lock.
		c.workers.close()
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			c.locks.close()
			c.session.close()
			c.caller.close()
		}()
		// Work that ignores its context, or that waits for this call, keeps its lock until it returns.
		within(ended, nowTimeout)
	})
	return nil
}

// None stands for "nothing" in a number or a duration whose zero value means the default: no limit, no pause, no wait.
const None = -1

// Ptr returns a pointer to the value, for a field in which nil means "unchanged".
func Ptr[Value any](value Value) *Value { return &value }
