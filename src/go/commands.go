// Commands for the state machine of the application. All attempts of a proposal have the same idempotency key.

package raftsidecar

import (
	"context"
	"encoding/json"
	"math"
	"strconv"
	"time"
)

// Bytes is a command that is proposed as opaque bytes. Any other value is proposed as JSON.
type Bytes []byte

// ProposeOptions may be empty.
type ProposeOptions struct {
	// Only one of all proposals with the same key takes effect. By default, each call has a new one.
	IdempotencyKey string
	// OnlyCommit answers without waiting for the application, and so without a result.
	OnlyCommit bool
	// WaitDelivered also waits until the node's listener has taken the command. It always asks the first address.
	WaitDelivered bool
	// Version makes the call wait until this application version is in force. At its deadline, it returns
	// ErrUpgradePending.
	Version int
	// Traceparent travels through the log to the hooks.
	Traceparent string
}

// Applied is a command's place in the log, and what the application has returned for it.
type Applied[Result any] struct {
	Index     int64     `json:"index"`
	Term      int64     `json:"term"`
	Timestamp time.Time `json:"timestamp"`
	Duplicate bool      `json:"duplicate,omitempty"`
	Result    Result    `json:"result"`
	// Err is set only by ProposeBatch, for a command without a result.
	Err error `json:"-"`
}

// Command is a committed command.
type Command struct {
	Index int64 `json:"index"`
	Term  int64 `json:"term"`
	// Timestamp is the same on every node, and never goes back. Use it for all that the state depends on, never a clock.
	Timestamp time.Time `json:"timestamp"`
	// Version is the application version in force at this index. It is the same on every node, and in every replay.
	// It is set only in the hooks.
	Version int `json:"version,omitempty"`
	// JSON is nil if the command was proposed as bytes.
	JSON        json.RawMessage `json:"command,omitempty"`
	Bytes       []byte          `json:"bytes,omitempty"`
	Key         string          `json:"key,omitempty"`
	Traceparent string          `json:"traceparent,omitempty"`
	// Schedule is nil unless a schedule has proposed the command.
	Schedule *DueTime `json:"schedule,omitempty"`
	// Skipped is set only in a watch.
	Skipped bool `json:"skipped,omitempty"`
}

// DueTime names one run of a schedule.
type DueTime struct {
	Name string    `json:"name"`
	Due  time.Time `json:"due"`
}

// Decode reads the JSON of the command into the target.
func (c Command) Decode(target any) error {
	if c.JSON == nil {
		return newError(ErrWrongType, "Cannot read command %d as JSON: it was proposed as bytes", c.Index)
	}
	return decode("the command", c.JSON, target).orNil()
}

func (o ProposeOptions) requestOf(client *Client, path string, maxKeyLength int) *request {
	r := newRequest("POST", path).withKey(o.IdempotencyKey, maxKeyLength).withHeader("Traceparent", o.Traceparent)
	switch {
	case o.OnlyCommit && o.WaitDelivered:
		r.err = invalid("Cannot propose with both OnlyCommit and WaitDelivered: set only one of them")
	case o.OnlyCommit:
		r.with("wait", "committed")
	case o.WaitDelivered:
		// After a delivery to the listener of another node, the caller would not find its write in its own database.
		r.with("wait", "delivered").node = client.caller.nodes.all[0]
	}
	if err := checkVersion(o.Version); err != nil {
		r.err = err
	}
	// Version 1 is always in force.
	if o.Version > 1 {
		r.with("version", strconv.Itoa(o.Version))
	}
	return r
}

func (o ProposeOptions) isPlain() bool { return o.IdempotencyKey == "" && o.Traceparent == "" }

func checkVersion(version int) *Error {
	if version < 0 || version > math.MaxInt32 {
		return invalid("Cannot use %d as a version: give a number from 1 to %d, or leave it out", version, math.MaxInt32)
	}
	return nil
}

// proposalKind is what the proposals of a shared request have in common.
type proposalKind struct {
	// options lack the key and the trace, which stand in each line.
	options ProposeOptions
	// isPlain: a line has only its command.
	isPlain, hasOwnKey bool
}

// proposalsWith gathers the proposals that can share a request with one that has these options.
func (c *Client) proposalsWith(options ProposeOptions) *gathering {
	kind := proposalKind{options: options, isPlain: options.isPlain(), hasOwnKey: options.IdempotencyKey != ""}
	kind.options.IdempotencyKey, kind.options.Traceparent = "", ""
	found, isKnown := c.proposals.Load(kind)
	if !isKnown {
		route, write := kind.options.requestOf(c, "/v1/commands/batch", 0), writeTogether
		if !kind.isPlain {
			route.with("lines", "keyed")
		}
		if kind.hasOwnKey {
			write = writeWithOwnKeys
		}
		found, _ = c.proposals.LoadOrStore(kind, newGathering(c.caller, true, write(c.caller, *route)))
	}
	return found.(*gathering)
}

// Propose sends a command to the applications of all nodes. It takes effect exactly once.
func Propose[Result any](ctx context.Context, client *Client, command any, options ProposeOptions) (Applied[Result], error) {
	r := options.requestOf(client, "/v1/commands", maxKeyLength)
	bytes, isBytes := command.(Bytes)
	var text []byte
	var err *Error
	if isBytes {
		r.body, r.contentType = append([]byte{}, bytes...), "application/octet-stream"
	} else if r.body, err = encode(command); err != nil {
		return Applied[Result]{}, err
	}
	alone := func(ctx context.Context, deadline time.Time) ([]byte, *Error) {
		return client.caller.writeUntil(ctx, deadline, r)
	}
	switch {
	case isBytes || r.err != nil:
		text, err = alone(ctx, client.caller.deadlineOf(ctx))
	case options.isPlain():
		text, err = client.proposalsWith(options).add(ctx, &call{line: r.body, alone: alone})
	default:
		line := append([]byte(r.key+"\t"+options.Traceparent+"\t"), r.body...)
		text, err = client.proposalsWith(options).addUnlessLone(ctx, &call{line: line, alone: alone})
	}
	applied, err := appliedOf[Result](text, err)
	return applied, err.orNil()
}

func appliedOf[Result any](text []byte, err *Error) (applied Applied[Result], _ *Error) {
	if err != nil {
		return applied, err
	}
	var raw Applied[json.RawMessage]
	if err = parse(text, &raw, true); err != nil {
		return applied, err
	}
	applied = Applied[Result]{Index: raw.Index, Term: raw.Term, Timestamp: raw.Timestamp, Duplicate: raw.Duplicate}
	if err = decode("the result of the command", raw.Result, &applied.Result); err != nil {
		err.Outcome, err.Index, err.Term = Committed, raw.Index, raw.Term
	}
	return applied, err
}

// ProposeBatch proposes up to 10,000 JSON commands in their order. It is not a transaction: check Err of each item.
// Command i, counted from 1, has the idempotency key KEY/i. The call fails only when no command got an answer.
func ProposeBatch[Result, Item any](ctx context.Context, client *Client, commands []Item, options ProposeOptions) ([]Applied[Result], error) {
	r := options.requestOf(client, "/v1/commands/batch", maxKeyLength-len("/10000"))
	for _, command := range commands {
		if _, isBytes := any(command).(Bytes); isBytes {
			return nil, invalid("Cannot send bytes in a batch: only Propose takes them")
		}
		line, err := encode(command)
		if err != nil {
			return nil, err
		}
		r.body = append(append(r.body, line...), '\n')
	}
	results := make([]Applied[Result], len(commands))
	if len(commands) == 0 {
		return results, nil
	}
	if r.key == "" {
		var done func()
		r.key, done = client.caller.keys.take(len(commands))
		defer done()
	}
	b := batch{request: r, count: len(commands), answered: func(at int, answer []byte, err *Error) {
		results[at], err = appliedOf[Result](answer, err)
		results[at].Err = err.orNil()
	}}
	if err := b.send(ctx, client.caller, client.caller.deadlineOf(ctx)); err != nil {
		return nil, err
	}
	for at, err := range b.errors {
		results[at].Err = err
	}
	return results, nil
}

// WatchCommands passes on the committed commands after this index, each once and in order, also after interruptions.
// It returns ErrCompacted when the log no longer holds the next one.
func (c *Client) WatchCommands(ctx context.Context, after int64, take func(Command) error) error {
	r := newRequest("GET", "/v1/commands").with("after", strconv.FormatInt(after, 10))
	return endOfWatch(c.caller.subscribe(ctx, r, func(name string, data []byte) error {
		if name != "command" {
			return nil
		}
		var command Command
		// After an interruption, the sidecar may repeat commands.
		if err := parse(data, &command, false); err != nil || command.Index <= after {
			return err.orNil()
		}
		after = command.Index
		return take(command)
	}))
}

// Barrier waits until the hooks or the listener of the first node have every acknowledged command. A read of their
// state is then linearizable. A node of the previous release waits for its listener only in BarrierDelivered.
func (c *Client) Barrier(ctx context.Context) (index int64, _ error) {
	answer, err := c.barrier(ctx, "")
	return answer.Index, err
}

// BarrierApplied is like Barrier, but does not wait for a listener. So the listener itself can call it.
func (c *Client) BarrierApplied(ctx context.Context) (index int64, _ error) {
	answer, err := c.barrier(ctx, "applied")
	return answer.Index, err
}

// BarrierDelivered is like Barrier for a node with a listener, and returns the index of the listener's last command.
// A read is linearizable if it finds at least that position in the listener's database.
func (c *Client) BarrierDelivered(ctx context.Context) (position int64, _ error) {
	answer, err := c.barrier(ctx, "delivered")
	return answer.Position, err
}

func (c *Client) barrier(ctx context.Context, wait string) (answer struct{ Index, Position int64 }, _ error) {
	alone := func(ctx context.Context, deadline time.Time) ([]byte, *Error) {
		return c.caller.callUntil(ctx, deadline, barrierRequest(c.caller, wait))
	}
	text, err := c.barriers[wait].addUnlessLone(ctx, &call{alone: alone})
	if err == nil {
		err = parse(text, &answer, false)
	}
	return answer, err.orNil()
}

func barrierRequest(c *caller, wait string) *request {
	// The answer of another node would say nothing about this application, which may be set aside.
	return (&request{method: "GET", path: "/v1/barrier", node: c.nodes.all[0]}).with("wait", wait)
}

// gatherBarriers lets barriers share a request. That is linearizable, because the request begins after all of its
// calls. No call joins it later.
func gatherBarriers(c *caller, wait string) *gathering {
	barriers := newGathering(c, false, func(ctx context.Context, deadline time.Time, calls []*call) (rest []*call) {
		r := barrierRequest(c, wait)
		r.isUrgent = true
		text, err := c.callUntil(ctx, deadline, r)
		for _, one := range calls {
			if err == nil {
				one.settle(text, nil)
			} else if one.continuesAfter(err) {
				rest = append(rest, one)
			}
		}
		return rest
	})
	// No barrier waits for the place of an earlier request, which may hang.
	barriers.places = math.MaxInt
	return barriers
}

// Skip skips a command that applications reject, on every node. It refuses if hooks or a listener have taken the
// command, or may have. With force, it skips the command then too.
func (c *Client) Skip(ctx context.Context, index int64, force bool) error {
	return c.skip(ctx, index, !force, force)
}

// SkipNonStrict is like Skip without force, but also skips a command that a listener may have taken. The databases of
// the listeners can then differ.
func (c *Client) SkipNonStrict(ctx context.Context, index int64) error {
	return c.skip(ctx, index, false, false)
}

// SkipStrict is the same as Skip without force.
//
// Deprecated: Use Skip.
func (c *Client) SkipStrict(ctx context.Context, index int64) error { return c.Skip(ctx, index, false) }

func (c *Client) skip(ctx context.Context, index int64, strict, force bool) error {
	r := newRequest("POST", "/v1/commands/*/skip", strconv.FormatInt(index, 10))
	r.with("strict", strconv.FormatBool(strict)).with("force", strconv.FormatBool(force))
	// A repeated request cannot skip another command.
	return c.caller.call(ctx, r, &struct{}{}).orNil()
}
