// The version of the cluster. During an upgrade, calls that need a later one get an error that names the cause.

package raftsidecar

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// recordsVersion has brought the records of jobs, and all that is made of them.
	recordsVersion = 9
	askAgainAfter  = time.Second
)

type clusterVersion struct {
	caller *caller
	// The version of the cluster is at least this.
	known atomic.Int64

	mutex    sync.Mutex
	answered time.Time
	asking   chan struct{} // the question that concurrent calls share
}

// hasRecords says whether the cluster is known to keep records of jobs.
func (v *clusterVersion) hasRecords(ctx context.Context) bool {
	if v.known.Load() >= recordsVersion {
		return true
	}
	v.mutex.Lock()
	if v.asking == nil && time.Since(v.answered) >= askAgainAfter {
		v.asking = make(chan struct{})
		go v.ask()
	}
	asking := v.asking
	v.mutex.Unlock()
	if asking != nil {
		select {
		case <-asking:
		case <-ctx.Done():
		}
	}
	return v.known.Load() >= recordsVersion
}

func (v *clusterVersion) ask() {
	var status struct{ ClusterVersion int64 }
	err := v.caller.askNow(context.Background(), "/v1/status", askAgainAfter, &status)
	v.mutex.Lock()
	defer v.mutex.Unlock()
	// A node that has just started learns the version from its leader.
	if err == nil && status.ClusterVersion > 0 || err != nil && !err.isTransient() {
		v.answered = time.Now()
	}
	if status.ClusterVersion > v.known.Load() {
		v.known.Store(status.ClusterVersion)
	}
	close(v.asking)
	v.asking = nil
}

// require returns ErrUpgradePending if the cluster is known to keep no records of jobs.
func (v *clusterVersion) require(ctx context.Context, what string) *Error {
	if v.hasRecords(ctx) {
		return nil
	}
	v.mutex.Lock()
	defer v.mutex.Unlock()
	known := v.known.Load()
	// An old answer says nothing, because the upgrade may have ended since.
	if known == 0 || known >= recordsVersion || time.Since(v.answered) >= 2*askAgainAfter {
		return nil
	}
	const format = "Cannot use %s: it needs cluster version %d, and the cluster has %d. Upgrade every member."
	err := newError(ErrUpgradePending, format, what, recordsVersion, known)
	err.Outcome, err.Status = NotApplied, 503
	return err
}

// explain is for a call that needs records of jobs. An earlier release calls it invalid, which hides the cause.
func (v *clusterVersion) explain(ctx context.Context, what string, err *Error) *Error {
	if !err.isInvalid() && !err.has("not-found", "method-not-allowed") {
		return err
	}
	pending := v.require(ctx, what)
	if pending == nil {
		return err
	}
	pending.Message += " The sidecar said: " + err.Message
	return pending
}
