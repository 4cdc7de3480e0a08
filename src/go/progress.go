// The progress of one attempt. Each write is an entry in the log, so a handler that reports often gets only its newest
// value written. A write that fails never fails the job.

package raftsidecar

import (
	"bytes"
	"context"
	"encoding/json"
	"sync"
	"time"
)

const (
	progressInterval = 500 * time.Millisecond
	progressTimeout  = 5 * time.Second
)

type progress struct {
	attempt *attempt
	mutex   sync.Mutex // guards wanted
	wanted  []byte
	// changed wakes the writer. closing ends it after the last value, and then it closes `closed`.
	changed, closing, closed chan struct{}
}

// Progress sets the progress of the job, and returns at once. Call it as often as you like: the newest value is written
// twice a second, and at the end. A value that cannot be saved goes to OnError. Outside a running job, it does nothing.
func Progress(ctx context.Context, value any) {
	own := scopeOf(ctx)
	if own == nil {
		return
	}
	a := own.attempt
	text, err := encode(value)
	if err != nil {
		a.reportProgressError(err)
		return
	}
	a.steps.mutex.Lock()
	defer a.steps.mutex.Unlock()
	if own.changes.isClosed || a.ctx.Err() != nil {
		return
	}
	if a.steps.progress == nil {
		p := &progress{attempt: a, changed: make(chan struct{}, 1), closing: make(chan struct{}), closed: make(chan struct{})}
		a.steps.progress = p
		go p.writeAll()
	}
	a.steps.progress.set(text)
}

// reportProgressError reports only the first, because a loop would repeat it.
func (a *attempt) reportProgressError(err *Error) {
	if !a.steps.hasProgressFailed.Swap(true) {
		a.report(err.after("Cannot save the progress: "))
	}
}

func (p *progress) set(text []byte) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.wanted = text
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

// close writes the last value.
func (p *progress) close() {
	close(p.closing)
	<-p.closed
}

func (p *progress) writeAll() {
	defer close(p.closed)
	var written []byte
	for isLast := false; !isLast; within(p.closing, progressInterval) {
		select {
		case <-p.changed:
		case <-p.closing:
			isLast = true
		}
		p.mutex.Lock()
		text := p.wanted
		// A refusal is an entry in the log, too. So only a new value is tried again.
		p.wanted = nil
		p.mutex.Unlock()
		if text == nil || bytes.Equal(text, written) {
			continue
		}
		if err := p.write(text); err == nil {
			written = text
		} else {
			p.attempt.reportProgressError(err)
		}
	}
}

func (p *progress) write(text []byte) *Error {
	ctx, cancel := context.WithTimeout(context.Background(), progressTimeout)
	defer cancel()
	a := p.attempt
	var changes changeList
	changes.addObject(a.metaChange("progress", json.RawMessage(text)))
	_, err := a.all.transactions.send(ctx, changes.transactionOf(a.isRunning()), sending{isOfAttempt: true})
	return err
}
