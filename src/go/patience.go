// How long the runs of one worker wait for a missing call before their jobs are held.
//
// One forgotten version can hold thousands of jobs, and a second for each would fill all slots. So when a run has waited
// in vain, the next runs that stop at the same place in the handler are held almost immediately. Names that differ
// between jobs make each place a new one, so for sequential runs, that applies to unknown places too.

package raftsidecar

import (
	"strings"
	"sync"
	"time"
	"unicode"
)

const (
	// A run counts ticks instead of reading the clock, so it waits longer when its process gets little CPU time.
	patienceTick = 10 * time.Millisecond
	usualTicks   = 100
	// These apply while the handler or a branch of Together is busy outside a step, and may still make the call.
	activeTicks = 500
	maxPlaces   = 1000
)

type patience struct {
	mutex sync.Mutex
	// places has the time until which runs hardly wait at a place. It is zero if the missing call has once come.
	places map[string]time.Time
	// sequentialUntil is that time for sequential runs at unknown places.
	sequentialUntil time.Time
}

// maxTicks ends a wait well before maxRun, because a timeout would spend an attempt.
func (a *attempt) maxTicks() int {
	if a.runEnd.IsZero() {
		return activeTicks
	}
	return int(clamp(time.Until(a.runEnd)/4, patienceTick, activeTicks*patienceTick) / patienceTick)
}

// placeOf leaves out words with digits, because names often contain an id or the number of a round.
func placeOf(action string, missing callKey) (place string) {
	isBreak := func(char rune) bool { return !unicode.IsLetter(char) && !unicode.IsDigit(char) }
	for _, word := range strings.FieldsFunc(action+" "+missing.kind+" "+missing.name, isBreak) {
		if strings.IndexFunc(word, unicode.IsDigit) < 0 {
			place += word + " "
		}
	}
	return place
}

func (p *patience) isOver(place string, isDue, isSequential bool) bool {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	until, isKnown := p.places[place]
	if time.Now().Before(until) || !isKnown && isSequential && time.Now().Before(p.sequentialUntil) {
		return true
	}
	if !isDue {
		return false
	}
	p.sequentialUntil = time.Now().Add(holdTime)
	if !isKnown || !until.IsZero() {
		p.set(place, time.Now().Add(holdTime))
	}
	return true
}

func (p *patience) callHasCome(place string) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.set(place, time.Time{})
}

func (p *patience) set(place string, until time.Time) {
	if p.places == nil || len(p.places) >= maxPlaces {
		p.places = map[string]time.Time{}
	}
	p.places[place] = until
}
