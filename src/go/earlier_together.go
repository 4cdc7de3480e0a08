// Up to release 0.8, Together returned a failure while other branches still waited. This file recognises a job that has
// already continued after such a failure, so that it keeps that path. Otherwise a refunded order would now wait for its
// shipping.
//
// Such a job has a saved record that is later than the failure, and whose call this run has not reached. Nested steps
// and fallbacks leave such records too, so later releases mark theirs with the field `joins`. The records
// of waits lack that field, because the store writes them. So a wait counts only if the branches' steps lack `joins`.

package raftsidecar

import (
	"math"
	"strings"
)

// pastOf returns the highest sequence number among the saved outcomes of these steps and waits. A step that this run
// has saved counts as the latest. hasNew says that release 0.9 or later saved one of the steps, as the field `joins`
// shows. hasOld says that an earlier release saved one.
func (a *attempt) pastOf(calls []callKey) (latest int64, hasNew, hasOld bool) {
	for _, call := range calls {
		hasRecord := false
		for _, prefix := range prefixesOfCalls {
			saved := a.recordOf(prefix, call.name)
			if saved == nil {
				continue
			}
			if hasRecord = true; saved.N > latest {
				latest = saved.N
			}
			if kindsOfRecords[prefix] == call.kind {
				hasNew, hasOld = hasNew || saved.Joins, hasOld || !saved.Joins
			}
		}
		if !hasRecord && call.kind == "step" && !a.hasFailedUnsaved(call.name) {
			latest, hasNew = math.MaxInt64, true
		}
	}
	return latest, hasNew, hasOld
}

// hasFailedUnsaved says whether the step has ended in this run with an error that was not saved.
func (a *attempt) hasFailedUnsaved(step string) bool {
	for _, one := range a.steps.unsaved {
		if one.step == step {
			return true
		}
	}
	return false
}

// hasPassed says whether a worker of release 0.8 or earlier has already continued the job after the branch `failed`
// returned its error. The caller holds the steps' mutex.
func (a *attempt) hasPassed(failed *scope, branches []*scope) bool {
	ahead := a.entriesAhead()
	if len(ahead) == 0 {
		return false
	}
	latest, hasNew, _ := a.pastOf(failed.calls)
	for outer := failed.outer; outer != nil; outer = outer.outer {
		if before, _, _ := a.pastOf(outer.calls); before > latest {
			latest = before
		}
	}
	countsWaits := false
	for _, one := range branches {
		_, _, hasOld := a.pastOf(one.calls)
		countsWaits = countsWaits || hasOld && !hasNew
	}
	for _, one := range ahead {
		// Look for a call that was made after the branch failed. Number 0 marks an open wait, a step's failed tries or
		// a list of children. Their order is unknown, but they count, because they cannot come from a nested step.
		if (one.number == 0 || one.number > latest) && (countsWaits || !one.isWait) {
			return true
		}
	}
	return false
}

// entryAhead is a saved record or an open wait whose call this run has not made yet. number is its sequence number.
type entryAhead struct {
	number int64
	isWait bool
}

// entriesAhead returns the saved records and open waits that this run of the handler has not reached yet. They may show
// that an earlier release continued past a failure. Records marked Sure, Forked or Joins do not, and are left out.
func (a *attempt) entriesAhead() (ahead []entryAhead) {
	isAhead := func(name string) bool {
		name = strings.TrimSuffix(strings.TrimSuffix(name, "~step"), "~sleep")
		return !a.steps.names[name] && a.job.Meta[passedPrefix+name] == nil && !contains(a.pin.Waits, name)
	}
	for _, open := range a.openWaits {
		if (open.Kind == WaitSleep || open.Kind == WaitMessage) && isAhead(open.Name) {
			ahead = append(ahead, entryAhead{isWait: true})
		}
	}
	for entry := range a.job.Meta {
		for _, prefix := range prefixesOfCalls {
			name := strings.TrimPrefix(entry, prefix)
			if name == entry || prefix == childrenEndPrefix || !isAhead(name) {
				continue
			}
			if saved := a.recordOf(prefix, name); !saved.Sure && !saved.Forked && !saved.Joins {
				ahead = append(ahead, entryAhead{saved.N, kindsOfRecords[prefix] == "" || saved.Until != ""})
			}
		}
	}
	return ahead
}
