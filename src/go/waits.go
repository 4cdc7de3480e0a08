// Sleeps and waits for messages, and the finish that suspends a job. Only the store ends a wait, and a later attempt
// finds its record.

package raftsidecar

import (
	"context"
	"fmt"
	"time"
)

const (
	maxWaits           = 2000
	maxAwaitedMessages = 100
	longestWait        = 10 * 366 * 24 * time.Hour
)

// WaitKind says what a job waits for.
type WaitKind string

// The kinds of waits.
const (
	WaitSleep    WaitKind = "sleep"
	WaitMessage  WaitKind = "message"
	WaitBackoff  WaitKind = "backoff" // the pause between two tries of a step
	WaitChildren WaitKind = "children"
)

type wait struct {
	Kind WaitKind
	Name string
	// The store ignores the duration of a wait that has begun.
	duration time.Duration
	// messages has the names that WaitForAny lists, as JSON.
	messages [][]byte
}

func (w wait) what() string {
	if w.messages != nil {
		return fmt.Sprintf("the wait %q", w.Name)
	}
	switch w.Kind {
	case WaitSleep:
		return fmt.Sprintf("the sleep %q", w.Name)
	case WaitMessage:
		return fmt.Sprintf("the wait for the message %q", w.Name)
	case WaitBackoff:
		return fmt.Sprintf("the pause of the step %q", w.Name)
	}
	return "the wait for children"
}

// isOpen says whether an earlier attempt has begun this wait, and the store has not ended it.
func (a *attempt) isOpen(one wait) bool {
	for _, open := range a.openWaits {
		if open.Kind == one.Kind && open.Name == one.Name {
			return true
		}
	}
	return false
}

// Sleep ends the attempt without spending it: return its error. After the time, the handler runs again, and Sleep
// returns nil. The job frees its slot and leaves its group meanwhile.
func Sleep(ctx context.Context, name string, duration time.Duration) (err error) {
	own, err := enterScope(ctx, "Sleep", name)
	if err != nil {
		return err
	}
	defer func() { err = own.leave(err) }()
	if err := own.claim("Sleep", name); err != nil {
		return err
	}
	name = own.attempt.nameFor("sleep", name)
	if err := own.made("wait", name); err != nil {
		return err
	}
	if own.attempt.recordOf(successPrefix, name) != nil {
		return nil
	}
	return own.addWait(wait{Kind: WaitSleep, Name: name, duration: duration})
}

// WaitFor waits like Sleep for the message that Queue.Send gives this name: return its error. After the timeout,
// `received` is false. A message without a value gives the zero value, and true.
func WaitFor[Value any](ctx context.Context, name string, timeout time.Duration) (value Value, received bool, err error) {
	own, err := enterScope(ctx, "WaitFor", name)
	if err != nil {
		return value, false, err
	}
	defer func() { err = own.leave(err) }()
	if err := own.claim("WaitFor", name); err != nil {
		return value, false, err
	}
	if err := own.made("wait", name); err != nil {
		return value, false, err
	}
	end, message := own.attempt.recordOf(waitEndPrefix, name), own.attempt.recordOf(messagePrefix, name)
	if end == nil {
		return value, false, own.addWait(wait{Kind: WaitMessage, Name: name, duration: timeout})
	}
	if end.Received && message != nil {
		err = decode(fmt.Sprintf("the message %q", name), message.Value, &value).orNil()
	}
	return value, end.Received, err
}

// Message is what WaitForAny has received.
type Message[Value any] struct {
	Name  string
	Value Value
}

// WaitForAny is like WaitFor, for the earliest of these messages. It consumes none, so a later wait can list them again.
// A timeout of 0 looks for a message that has arrived already. For values of different types, use json.RawMessage.
func WaitForAny[Value any](ctx context.Context, name string, messages []string, timeout time.Duration) (message Message[Value], received bool, err error) {
	own, err := enterScope(ctx, "WaitForAny", name)
	if err != nil {
		return message, false, err
	}
	defer func() { err = own.leave(err) }()
	if err := own.claim("WaitForAny", name); err != nil {
		return message, false, err
	}
	listed, err := quoteMessages(messages)
	if err != nil {
		return message, false, err
	}
	if err := own.made("wait", name); err != nil {
		return message, false, err
	}
	end := own.attempt.recordOf(anyEndPrefix, name)
	if end == nil {
		return message, false, own.addWait(wait{Kind: WaitMessage, Name: name, duration: timeout, messages: listed})
	}
	message.Name = end.Message
	if sent := own.attempt.recordOf(messagePrefix, end.Message); sent != nil {
		err = decode(fmt.Sprintf("the message %q", end.Message), sent.Value, &message.Value).orNil()
	}
	return message, end.Message != "", err
}

func quoteMessages(names []string) (quoted [][]byte, _ error) {
	if len(names) == 0 || len(names) > maxAwaitedMessages {
		return nil, mistake("Cannot call WaitForAny with these messages: give a list of 1 to %d names", maxAwaitedMessages)
	}
	for _, name := range names {
		if err := checkStepName(fmt.Sprintf("Cannot call WaitForAny with the message %.200q", name), name); err != nil {
			return nil, err
		}
		quoted = append(quoted, quote(name))
	}
	return quoted, nil
}

func suspensionFor(waits []wait, nextOutcome int64, meta map[string]any) *outcome {
	return &outcome{kind: outcomeSuspended, what: waits[0].what(), write: func(o *object) {
		texts := make([][]byte, len(waits))
		for at, one := range waits {
			var fields object
			fields.string("kind", string(one.Kind))
			fields.string("name", one.Name)
			if one.Kind != WaitChildren {
				fields.string("for", durationText(one.duration))
			}
			if one.messages != nil {
				fields.list("messages", one.messages)
			}
			texts[at] = o.absorb(&fields)
		}
		o.int("nextOutcome", nextOutcome)
		o.list("waits", texts)
		writeMeta(o, meta, nil)
	}}
}
