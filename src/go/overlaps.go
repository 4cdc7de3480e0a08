// Warns of steps and waits that run in parallel outside Together. If one fails, the other may still take effect after
// the handler has compensated for the failure.

package raftsidecar

import "sync"

// overlappedQueues has the names of the queues that this process has warned of.
var overlappedQueues sync.Map

// overlaps says whether this call runs in parallel with another call outside Together. An open wait counts, although
// its call has returned. The caller holds the steps' mutex.
func (c *stepCall) overlaps() bool {
	// A step's function or a branch may use the context of the code around it. That code's calls in progress enclose
	// this call, so they do not count as parallel.
	if c.work != c.enclosingWork || c.branch == nil && c.branchID() != "" {
		return false
	}
	return c.openCalls > 0 || c.origin == originForked && c.waiting != nil
}

// warnOfOverlap warns, once per process and queue, that a handler runs steps or waits in parallel without Together.
func (a *attempt) warnOfOverlap() {
	if _, isKnown := overlappedQueues.LoadOrStore(a.key.Queue, true); !isKnown {
		const message = "The handler runs steps or waits in parallel without Together. " +
			"One may continue after the handler has dealt with the failure of another: run them as branches of Together. " +
			"If that can change the path of an open job, raise the worker's `Version`"
		a.report(newError(ErrCallsOverlap, message))
	}
}
