// Keys of the sidecar's built-in store.

package raftsidecar

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"
)

// Keys reads and writes keys whose values have one type.
type Keys[Value any] struct{ client *Client }

// NewKeys sends nothing. Use `any` or json.RawMessage for values of all types.
func NewKeys[Value any](client *Client) Keys[Value] { return Keys[Value]{client} }

// Item is a key with its value.
type Item[Value any] struct {
	Key           string     `json:"key"`
	Value         Value      `json:"value"`
	CreatedIndex  int64      `json:"createdIndex"`
	ModifiedIndex int64      `json:"modifiedIndex"` // its version
	ExpiresAt     *time.Time `json:"expiresAt,omitempty"`
	Session       int64      `json:"session,omitempty"`
}

// SetOptions may be empty. A write without TTL and Session makes the key permanent.
type SetOptions struct {
	// The key expires after this time, and never earlier.
	TTL time.Duration
	// Session lets the key expire with the session of this client, such as when the process dies.
	Session bool
	// IfMatch writes only if the key has this ModifiedIndex. A pointer to 0 means that it must not exist.
	IfMatch *int64
	// IfAbsent writes only if the key does not exist.
	IfAbsent       bool
	IdempotencyKey string
}

// DeleteOptions may be empty.
type DeleteOptions struct {
	// IfMatch deletes only if the key has this ModifiedIndex.
	IfMatch        *int64
	IdempotencyKey string
}

// Written is the version that a write has given to a key.
type Written struct {
	CreatedIndex  int64 `json:"createdIndex"`
	ModifiedIndex int64 `json:"modifiedIndex"`
	Duplicate     bool  `json:"duplicate,omitempty"`
}

// Get returns ErrKeyNotFound if the key does not exist.
func (k Keys[Value]) Get(ctx context.Context, key string) (item Item[Value], _ error) {
	if !utf8.ValidString(key) {
		return item, invalid("Cannot read the key %q: give valid UTF-8", key)
	}
	alone := func(ctx context.Context, deadline time.Time) ([]byte, *Error) {
		return k.client.caller.callUntil(ctx, deadline, newRequest("GET", "/v1/kv/*", key))
	}
	text, err := k.client.reads[isLocal(ctx)].add(ctx, &call{line: quote(key), alone: alone})
	if err == nil && string(text) == "null" {
		err = &Error{Code: ErrKeyNotFound, Status: 404, Message: fmt.Sprintf("The key %q does not exist", key)}
	}
	if err == nil {
		err = decode("the value of the key "+key, text, &item)
	}
	return item, err.orNil()
}

// gatherReads lets reads share one request, and so one question to the quorum.
func gatherReads(c *caller, isLocal bool) *gathering {
	return newGathering(c, false, func(ctx context.Context, deadline time.Time, calls []*call) []*call {
		keys := make([][]byte, len(calls))
		for at, one := range calls {
			keys[at] = one.line
		}
		var body object
		body.list("keys", keys)
		if isLocal {
			ctx = WithLocalReads(ctx)
		}
		r := &request{method: "POST", path: "/v1/reads", body: body.end(), isRead: true, isUrgent: true}
		text, err := c.callUntil(ctx, deadline, r)
		if err != nil && err.isTransient() {
			for _, one := range calls {
				one.settle(nil, err.with(func(e *Error) { e.Outcome = "" }))
			}
			return nil
		}
		var answer struct{ Items []json.RawMessage }
		// One of the keys may be invalid.
		if err != nil || parse(text, &answer, false) != nil || len(answer.Items) > len(calls) {
			return calls
		}
		for at, item := range answer.Items {
			calls[at].settle(item, nil)
		}
		return calls[len(answer.Items):]
	})
}

// Set returns ErrConditionFailed if IfMatch or IfAbsent does not hold.
func (k Keys[Value]) Set(ctx context.Context, key string, value Value, options SetOptions) (Written, error) {
	text, err := encode(value)
	if err != nil {
		return Written{}, err
	}
	if options.IfAbsent {
		if options.IfMatch != nil {
			return Written{}, invalid("Cannot set the key %q with IfMatch and IfAbsent: give one of them", key)
		}
		options.IfMatch = new(int64)
	}
	var session string
	if options.Session {
		current, err := k.client.Session(ctx)
		if err != nil {
			return Written{}, err
		}
		session = current.ID
	}
	var change object
	change.string("set", key)
	change.raw("value", text)
	change.maybeDuration("ttl", options.TTL)
	change.maybeString("session", session)
	answer, err := k.client.writeKey(ctx, key, &change, options.IfMatch, options.IdempotencyKey, func() *request {
		r := newRequest("PUT", "/v1/kv/*", key).with("session", session)
		if r.body = text; options.TTL != 0 {
			r.with("ttl", durationText(options.TTL))
		}
		return r
	})
	return Written{answer.CreatedIndex, answer.ModifiedIndex, answer.Duplicate}, err.orNil()
}

// Delete returns whether the key existed, or ErrConditionFailed.
func (k Keys[Value]) Delete(ctx context.Context, key string, options DeleteOptions) (bool, error) {
	var change object
	change.string("delete", key)
	answer, err := k.client.writeKey(ctx, key, &change, options.IfMatch, options.IdempotencyKey, func() *request {
		return newRequest("DELETE", "/v1/kv/*", key)
	})
	return answer.Existed, err.orNil()
}

// keyAnswer is the answer of a key's own route, or that of a transaction.
type keyAnswer struct {
	ChangeResult
	TransactionResult
}

// writeKey sends the change in a shared request, or alone to the route of the key.
func (c *Client) writeKey(
	ctx context.Context, key string, change *object, ifMatch *int64, idempotencyKey string, route func() *request,
) (answer keyAnswer, err *Error) {
	var changes changeList
	var conditions []Condition
	changes.addObject(change)
	if ifMatch != nil {
		conditions = []Condition{KeyIs{key, *ifMatch}}
	}
	body := changes.transactionOf(conditions...)
	if body.err != nil {
		return answer, body.err
	}
	alone := func(ctx context.Context, deadline time.Time) ([]byte, *Error) {
		r := route().withKey(idempotencyKey, maxKeyLength)
		if ifMatch != nil && *ifMatch == 0 {
			r.withHeader("If-None-Match", "*")
		} else if ifMatch != nil {
			r.withHeader("If-Match", fmt.Sprintf(`"%d"`, *ifMatch))
		}
		return c.caller.writeUntil(ctx, deadline, r)
	}
	if ifMatch != nil {
		// The request may be built after the call has returned.
		ifMatch = Ptr(*ifMatch)
	}
	var text []byte
	if idempotencyKey != "" {
		text, err = alone(ctx, c.caller.deadlineOf(ctx))
	} else {
		text, err = c.transactions.gathering.add(ctx, &call{line: body.end(), alone: alone})
	}
	if err == nil {
		err = parse(text, &answer, true)
	}
	if answer.Failed != nil {
		return keyAnswer{}, conditionFailed(key, answer.TransactionResult)
	}
	if len(answer.Results) > 0 {
		answer.ChangeResult = answer.Results[0]
	}
	return answer, err
}

// conditionFailed is what the route of the key would have answered.
func conditionFailed(key string, result TransactionResult) *Error {
	state := "does not exist"
	if result.Failed.ModifiedIndex != 0 {
		state = fmt.Sprint("was modified at ", result.Failed.ModifiedIndex)
	}
	const format = "Nothing was changed, because the key %q %s: read it again, and repeat the write with its new version."
	err := newError(ErrConditionFailed, format, key, state)
	err.Status, err.Outcome, err.Index = 412, Committed, result.Index
	err.Term, err.ModifiedIndex = result.Failed.Term, result.Failed.ModifiedIndex
	return err
}

// DeletePrefix deletes all keys that begin with the prefix together, and returns their number.
// It deletes none if there are more than 10,000.
func (k Keys[Value]) DeletePrefix(ctx context.Context, prefix string) (int, error) {
	r := newRequest("DELETE", "/v1/kv")
	r.query = map[string][]string{"prefix": {prefix}}
	var answer struct{ Deleted int }
	err := k.client.caller.write(ctx, r, &answer)
	return answer.Deleted, err.orNil()
}

// ListOptions may be empty.
type ListOptions struct {
	Prefix   string // only names that begin with this
	After    string // only names after this one
	PageSize int    // items per request
}

func (o ListOptions) requestOf(path string) *request {
	return newRequest("GET", path).with("prefix", o.Prefix).with("after", o.After)
}

// List yields items in the order of their keys.
func (k Keys[Value]) List(ctx context.Context, options ListOptions) *Iterator[Item[Value]] {
	return newIterator[Item[Value]](ctx, k.client.caller, options.requestOf("/v1/kv"), "items", options.PageSize)
}

// KeyEvent has the type "set", "deleted", "expired", "synced" or "reset". Only "set" has a value.
// After "reset", forget all items, because they are sent again.
type KeyEvent[Value any] struct {
	Type string `json:"-"`
	Item[Value]
	Index int64 `json:"index,omitempty"` // for "synced" and "reset"
}

// StopWatching ends a watch without an error when its function returns it.
const StopWatching Code = "stop-watching"

// Watch passes on the current items with this prefix, then "synced", and then every change. It continues after any
// interruption, until the context ends or the function returns an error.
// A value that does not fit the type ends it with ErrWrongType, because a copy of the items would otherwise be wrong.
func (k Keys[Value]) Watch(ctx context.Context, prefix string, take func(KeyEvent[Value]) error) error {
	r := newRequest("GET", "/v1/kv").with("prefix", prefix)
	return endOfWatch(k.client.caller.subscribe(ctx, r, func(name string, data []byte) error {
		// A later release may send more types.
		if name != "set" && name != "deleted" && name != "expired" && name != "synced" && name != "reset" {
			return nil
		}
		event := KeyEvent[Value]{Type: name}
		if err := decode("the value of a watched key", data, &event); err != nil {
			return err
		}
		return take(event)
	}))
}

func endOfWatch(err error) error {
	if errors.Is(err, StopWatching) {
		return nil
	}
	return err
}
