// Idempotency keys of the form ~CLIENT.NUMBER.FLOOR. FLOOR is the number of the client's oldest request in progress, so
// the cluster can forget the keys with lower numbers.

package raftsidecar

import (
	"encoding/base64"
	"fmt"
	"strings"
	"sync"
)

// A request that hangs keeps the cluster from forgetting later keys. After this many later requests or commands, the
// client starts a new series of keys.
const (
	maxRequestsAboveFloor = 1000
	maxCommandsAboveFloor = 20_000
)

// numberedKeys issues the idempotency keys of one client.
type numberedKeys struct {
	mutex  sync.Mutex
	series *keySeries
}

// keySeries is a sequence of idempotency keys that share one random client id.
type keySeries struct {
	client                  string
	number, floor, commands int
	// open maps the number of each request in progress to the count of commands in all earlier requests of this series.
	open map[int]int
}

// randomName returns a random id of 16 URL-safe characters.
func randomName() string { return base64.RawURLEncoding.EncodeToString(randomBytes(12)) }

// noteError starts a new series of keys if the sidecar says that a key was reused. That happens when two processes are
// resumed from one memory image.
func (k *numberedKeys) noteError(key string, err *Error) {
	if !err.has("idempotency-key-reused") {
		return
	}
	k.mutex.Lock()
	defer k.mutex.Unlock()
	if k.series != nil && strings.HasPrefix(key, "~"+k.series.client+".") {
		k.series = nil
	}
}

// take returns a new idempotency key for a request with this number of commands. Call `done` when the request has
// ended, and do not send the key again afterwards.
func (k *numberedKeys) take(commands int) (key string, done func()) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	if k.series == nil {
		k.series = &keySeries{client: randomName(), open: map[int]int{}}
	}
	series := k.series
	series.number++
	number := series.number
	series.open[number] = series.commands
	series.commands += commands
	before, isOpen := series.open[series.floor]
	for !isOpen {
		series.floor++
		before, isOpen = series.open[series.floor]
	}
	if number-series.floor >= maxRequestsAboveFloor || series.commands-before >= maxCommandsAboveFloor {
		k.series = nil
	}
	return fmt.Sprintf("~%s.%d.%d", series.client, number, series.floor), func() {
		k.mutex.Lock()
		defer k.mutex.Unlock()
		delete(series.open, number)
	}
}
