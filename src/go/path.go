// Warns when a handler without a version passes by a step that an earlier run has saved. The job continues.
//
// Unchanged code skips some saved steps too: those within a saved step, and the fallback for an error that was not
// saved. So only records with the mark `sure` count.

package raftsidecar

import (
	"context"
	"fmt"
	"sort"
	"strings"
	"time"
)

const (
	// The marks of one run must fit into one change.
	maxMarks      = 100
	maxNamedSteps = 5
	markTimeout   = 5 * time.Second
)

// runPath is what one run of a handler has met. The mutex of the steps guards it.
type runPath struct {
	// direct has the goroutines whose calls are direct, and directCalls counts their steps and waits in progress.
	direct      map[string]*directGoroutine
	directCalls int
	// sureWaits has the sleeps and the waits for messages, the oldest first.
	sureWaits       []string
	branchesOfWaits map[string]string
	// hasGoroutines is for forked calls. A wait or a failure may stop their goroutines early.
	hasGoroutines, hasRaced bool
	hasSavedFailure         bool
	// mayDiffer says that the next run of the same code may reach other steps, as after an error that is not saved.
	mayDiffer bool
}

// isComparable says whether a run has reached all steps that its code leads to.
func (p runPath) isComparable(result *outcome) bool {
	if p.mayDiffer {
		return false
	}
	if p.hasGoroutines {
		return result.kind == outcomeDone && !p.hasSavedFailure
	}
	return result.kind == outcomeDone || result.kind == outcomeSuspended || result.retryIn == retryInText(Never)
}

func (a *attempt) passedSteps(result *outcome) (passed []string) {
	a.steps.mutex.Lock()
	defer a.steps.mutex.Unlock()
	if len(a.job.Meta) == 0 || a.worker == nil || a.worker.version > 0 || a.version > 1 || !a.steps.path.isComparable(result) {
		return nil
	}
	called := map[string]bool{}
	for name := range a.steps.names {
		called[a.nameFor("step", name)] = true
	}
	for entry := range a.job.Meta {
		if !strings.HasPrefix(entry, successPrefix) && !strings.HasPrefix(entry, failurePrefix) {
			continue
		}
		if name := entry[len(successPrefix):]; !called[name] && a.job.Meta[passedPrefix+name] == nil && a.recordOf("", entry).Sure {
			passed = append(passed, name)
		}
	}
	sort.Strings(passed)
	return passed
}

// reportChangedPath also marks the steps, so that no later run warns again.
func (a *attempt) reportChangedPath(result *outcome) {
	passed := a.passedSteps(result)
	if len(passed) == 0 {
		return
	}
	const format = "The handler has passed by the saved %s. " +
		"Unless a deployment has removed that code, the job has changed its path: check its timeline. " +
		"To keep jobs on their paths, give the worker a `Version`"
	a.report(newError(ErrStepPassedBy, format, stepsText(passed)))
	marks := map[string]any{}
	for at := 0; at < len(passed) && at < maxMarks; at++ {
		marks[passedPrefix+passed[at]] = struct{}{}
	}
	var changes changeList
	changes.add(nil, UpdateJob{a.key.Queue, a.key.ID, JobUpdate{Meta: marks}})
	ctx, cancel := context.WithTimeout(context.Background(), markTimeout)
	defer cancel()
	// A mark that does not fit must not fail the job.
	_, _ = a.all.transactions.send(ctx, changes.transactionOf(a.isRunning()), sending{isOfAttempt: true})
}

func stepsText(names []string) string {
	if len(names) == 1 {
		return fmt.Sprintf("step %q", names[0])
	}
	text := fmt.Sprintf("steps %q", names[0])
	for at := 1; at < len(names); at++ {
		if at == maxNamedSteps {
			return fmt.Sprintf("%s and %d more", text, len(names)-at)
		}
		text += fmt.Sprintf(", %q", names[at])
	}
	return text
}
