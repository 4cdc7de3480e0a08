// The jobs in which the work of a step has made a wrong call. That work is not saved, so each run of the held job
// would repeat its effects, such as a charge. The code of a worker never changes, so it holds such a job without a run.

package raftsidecar

import (
	"crypto/sha256"
	"fmt"
	"sync"
	"sync/atomic"
)

const maxSpoiledJobs = 100_000

type spoiledJobs struct {
	holds sync.Map
	count atomic.Int64
}

func (s *spoiledJobs) add(a *attempt, hold *outcome) {
	if s.count.Add(1) <= maxSpoiledJobs {
		s.holds.Store(spoiledKeyOf(a), hold)
	}
}

// holdOf is nil for a job that may run.
func (s *spoiledJobs) holdOf(a *attempt) *outcome {
	if s.count.Load() == 0 {
		return nil
	}
	found, _ := s.holds.Load(spoiledKeyOf(a))
	hold, _ := found.(*outcome)
	return hold
}

// spoiledKeyOf includes the data, because new data may correct the call.
func spoiledKeyOf(a *attempt) [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%q %v %s", a.key.ID, a.job.AddedAt, a.givenData))
}
