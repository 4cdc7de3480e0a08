// The version of a job, and the pin that saves it before the job has any effect. A crash between the work of the first
// step and its save would otherwise let a newer release begin the job again, on another path.

package raftsidecar

import (
	"context"
	"encoding/json"
	"strings"
)

const (
	// Each suspension repeats the list, so it must stay short in a long loop.
	maxListedWaits = 100
	// JavaScript reads no higher number exactly.
	maxVersion = 1<<53 - 1
)

var prefixesOfCalls = []string{
	successPrefix, failurePrefix, triesPrefix, waitEndPrefix, anyEndPrefix, passedPrefix, childListPrefix, childrenEndPrefix,
}

type pin struct {
	Version int      `json:"version"`
	Waits   []string `json:"waits,omitempty"`
	// Branches has the branch of Together for each of the waits that has one.
	Branches map[string]string `json:"branches,omitempty"`
	// Raced says that the order of goroutines may decide the path of the job. See sure_calls.go.
	Raced bool `json:"raced,omitempty"`
}

// Version returns WorkOptions.Version of the worker that began the job's first step or wait.
// It stays the same until the job starts over. Test `Version(ctx) >= 2` before a step that version 2 has added.
// Outside a job, it is 0.
func Version(ctx context.Context) int {
	if own := scopeOf(ctx); own != nil {
		return own.attempt.version
	}
	return 0
}

// Saved says whether an earlier run has saved this step or a failed try of it, or has begun this wait or these children.
// It repairs a release that forgot to raise its version: `Version(ctx) >= 2 || Saved(ctx, "check-stock")`.
func Saved(ctx context.Context, name string) bool {
	own := scopeOf(ctx)
	return own != nil && own.attempt.hasSaved(name)
}

func (a *attempt) hasSaved(name string) bool {
	for _, prefix := range prefixesOfCalls {
		if a.job.Meta[prefix+name] != nil {
			return true
		}
	}
	for _, open := range a.openWaits {
		if open.Name == name {
			return true
		}
	}
	return false
}

func (a *attempt) hasSavedAny() bool {
	for entry := range a.job.Meta {
		for _, prefix := range prefixesOfCalls {
			if strings.HasPrefix(entry, prefix) {
				return true
			}
		}
	}
	return len(a.openWaits) > 0
}

// pinIn returns version 0 for a job without a pin.
func pinIn(job *RawJob) pin {
	text := job.Meta[pinEntry]
	if text == nil {
		return pin{}
	}
	var saved pin
	// An application may have written the entry. What does not fit stays zero.
	_ = json.Unmarshal(text, &saved)
	if saved.Version < 1 || int64(saved.Version) > maxVersion {
		saved.Version = 1
	}
	return saved
}

func (a *attempt) chooseVersion() int {
	switch {
	case a.pin.Version > 0:
		return a.pin.Version
	case a.hasSavedAny():
		return 1
	}
	return a.worker.version
}

// savePin writes only what the cluster does not have yet.
func (a *attempt) savePin() error {
	steps := &a.steps
	steps.pinning.Lock()
	defer steps.pinning.Unlock()
	steps.mutex.Lock()
	wanted := a.pinWith(a.pin.Waits, a.pin.Branches)
	steps.mutex.Unlock()
	if steps.savedPin.Version > 0 && steps.savedPin.Raced == wanted.Raced {
		return nil
	}
	var changes changeList
	changes.addObject(a.metaChange(pinEntry, wanted))
	err := a.write("the version", changes.transactionOf(a.isRunning()))
	if err == nil {
		steps.savedPin = wanted
	}
	return err
}

// pinWith needs the mutex of the steps.
func (a *attempt) pinWith(waits []string, branches map[string]string) pin {
	if len(waits) > maxListedWaits {
		waits = waits[len(waits)-maxListedWaits:]
	}
	listed := map[string]string{}
	for _, name := range waits {
		if id := branches[name]; id != "" {
			listed[name] = id
		}
	}
	return pin{Version: a.version, Waits: waits, Branches: listed, Raced: a.pin.Raced || a.steps.path.hasRaced}
}

// metaOfSuspension carries the pin, so that it costs no write of its own. It needs the mutex of the steps.
func (a *attempt) metaOfSuspension() map[string]any {
	return map[string]any{pinEntry: a.pinWith(a.steps.path.sureWaits, a.steps.path.branchesOfWaits)}
}
