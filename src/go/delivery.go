// Applies delivered commands in order and once each. It compares each batch with the current position of the
// application. The caller ensures that nothing else changes the state meanwhile.

package raftsidecar

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// PoisonCommand is the error with which Apply, or an ApplyBatch that has changed nothing, rejects a command permanently.
// Delivery on this node stops before the command until the application accepts it, or until it is skipped.
type PoisonCommand struct {
	Reason string
	// Index names the command in a batch. Apply needs none.
	Index int64
}

func (e *PoisonCommand) Error() string { return e.Reason }

type deliveredBatch struct {
	After    *int64
	Commands []Command
}

// check also gives version 1 to commands without a version.
func (b deliveredBatch) check() error {
	if b.After == nil || *b.After < 0 || b.Commands == nil {
		return refusal(400, "The body needs an index in `after`, and a list of `commands`")
	}
	last := *b.After
	for at, command := range b.Commands {
		if command.Index <= last {
			return refusal(400, "Command %d comes after %d", command.Index, last)
		}
		if command.Timestamp.IsZero() {
			return refusal(400, "Command %d has no timestamp", command.Index)
		}
		if checkVersion(command.Version) != nil {
			return refusal(400, "Command %d has no valid version", command.Index)
		}
		if command.Version == 0 {
			b.Commands[at].Version = 1
		}
		last = command.Index
	}
	return nil
}

type delivery struct {
	options *HooksOptions
	report  OnError
	// own is the position of a state in memory.
	own int64
	// unfinished is needed when the sidecar sends a batch again in which Apply has failed, or the part before the failure.
	unfinished unfinishedBatch
}

type unfinishedBatch struct {
	after   int64
	indexes []int64
	results []json.RawMessage
}

func (d *delivery) position(ctx context.Context) (int64, error) {
	if d.options.Position == nil {
		return d.own, nil
	}
	position, err := d.options.Position(ctx)
	if err == nil && position < 0 {
		return 0, fmt.Errorf("Position has returned %d: return the index of the last command in the state, or 0", position)
	}
	return position, err
}

func (d *delivery) restored(position int64) { d.own, d.unfinished = position, unfinishedBatch{} }

// take returns no reply when all results are null.
func (d *delivery) take(ctx context.Context, after int64, commands []Command) (*reply, error) {
	position, err := d.position(ctx)
	if err != nil {
		return nil, err
	}
	// An empty batch asks for the position, as after a proxy has answered 404 for that hook.
	if position == after && len(commands) > 0 {
		d.unfinished = unfinishedBatch{after: after}
	} else if !d.unfinished.leadsTo(position, after, commands) {
		return &reply{409, map[string]int64{"position": position}}, nil
	}
	var results []json.RawMessage
	failed := commands[0].Index
	if d.options.Apply != nil {
		results, failed, err = d.oneByOne(ctx, commands)
	} else if results, err = d.together(ctx, after, commands); len(commands) > 1 {
		failed = 0
	}
	if poison := (*PoisonCommand)(nil); errors.As(err, &poison) {
		return poison.replyFor(commands, failed)
	}
	if err != nil || results == nil {
		return nil, err
	}
	return &reply{200, map[string]any{"results": results}}, nil
}

// leadsTo says whether these commands begin with those that have brought the state to its position.
func (u unfinishedBatch) leadsTo(position, after int64, commands []Command) bool {
	count := len(u.indexes)
	if count == 0 || count > len(commands) || u.after != after || u.indexes[count-1] != position {
		return false
	}
	for at, index := range u.indexes {
		if commands[at].Index != index {
			return false
		}
	}
	return true
}

func (d *delivery) oneByOne(ctx context.Context, commands []Command) (_ []json.RawMessage, failed int64, _ error) {
	done := &d.unfinished
	for _, command := range commands[len(done.indexes):] {
		result, err := d.options.Apply(ctx, command)
		if err != nil {
			return nil, command.Index, err
		}
		d.own = command.Index
		// The next command may change what the result refers to.
		done.indexes, done.results = append(done.indexes, command.Index), append(done.results, d.textOf(result))
	}
	results := done.results
	d.unfinished = unfinishedBatch{}
	return results, 0, nil
}

func (d *delivery) together(ctx context.Context, after int64, commands []Command) (texts []json.RawMessage, _ error) {
	last := commands[len(commands)-1].Index
	results, err := d.options.ApplyBatch(ctx, commands, after)
	if err != nil {
		return nil, err
	}
	// The function has returned, so the commands are applied, whatever its results are.
	d.own = last
	if results != nil && len(results) != len(commands) {
		return nil, fmt.Errorf("ApplyBatch has not returned one result for each of %d commands", len(commands))
	}
	for _, result := range results {
		texts = append(texts, d.textOf(result))
	}
	return texts, nil
}

// Members compare results as text, and Go 1.22 has changed how it writes two characters. The first pair skips an escaped
// backslash.
var asSinceGo122 = strings.NewReplacer(`\\`, `\\`, `\u0008`, `\b`, `\u000c`, `\f`)

// textOf gives null for a result without a JSON form. The command counts as applied.
func (d *delivery) textOf(result any) json.RawMessage {
	// A refusal by encode would make the result differ from that of an instance with an earlier library.
	text, err := marshal(result)
	if err != nil {
		d.report(err, nil)
		return json.RawMessage("null")
	}
	if bytes.Contains(text, []byte(`\u000`)) {
		return json.RawMessage(asSinceGo122.Replace(string(text)))
	}
	return text
}

func (e *PoisonCommand) replyFor(commands []Command, index int64) (*reply, error) {
	if e.Index != 0 {
		index = e.Index
	}
	for _, command := range commands {
		if command.Index == index {
			return &reply{422, map[string]any{"index": index, "reason": e.Reason}}, nil
		}
	}
	return nil, fmt.Errorf("A PoisonCommand of ApplyBatch must name the index of one of its commands: %s", e.Reason)
}
