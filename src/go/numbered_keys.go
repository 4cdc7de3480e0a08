// Idempotency keys of the form ~CLIENT.NUMBER.FLOOR. The floor is the oldest request in progress, so the cluster can
// forget all earlier ones.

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

type numberedKeys struct {
	mutex  sync.Mutex
	series *keySeries
}

type keySeries struct {
	client                  string
	number, floor, commands int
	// open has the requests in progress, each with the number of commands before it.
	open map[int]int
}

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

// take returns the key for a request of so many commands. After `done`, the key must not be sent again.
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
