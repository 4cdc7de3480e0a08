// How much time a drain has skipped, and how much of that a job's due time does not know of.
//
// After a skip of 7 days, a delay of 6 days ends on day 13, and so does the date of day 13. The node shows only a due
// time for both, so the kind is told from the digits. People add round durations to a reading of the clock, and the
// time that was skipped before that reading is missing from the sum.

package sidecartest

import "time"

// A smaller unit would take more random delays for dates.
const round = 5 * time.Minute

var processStart = time.Now().Truncate(time.Millisecond)

type skip struct {
	at    time.Time
	total time.Duration
}

type skips struct {
	total time.Duration
	all   []skip
}

func (s *skips) skipTo(due time.Time) {
	now := time.Now().Truncate(time.Millisecond)
	if ahead := due.Sub(now); ahead > s.total {
		s.total = ahead
	}
	s.all = append(s.all, skip{now, s.total})
}

// before returns the skipped time to add to the due time of a job that has not started.
func (s *skips) before(until, added time.Time) (skipped time.Duration) {
	if delay := until.Sub(added); delay%time.Minute == 0 || delay < time.Hour && delay%time.Second == 0 {
		return s.total
	}
	if isFromCalendar := until.Truncate(time.Minute).Equal(until); isFromCalendar {
		return 0
	}
	// The last moment that lies a round duration before the due time. The second allows for the node's clock.
	read := until.Add(-(time.Until(until) - time.Second + round).Truncate(round))
	if read.Before(processStart) && until.Nanosecond() != 0 {
		return s.total
	}
	for _, one := range s.all {
		if !one.at.After(read) {
			skipped = one.total
		}
	}
	return skipped
}
