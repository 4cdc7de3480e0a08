// The counterpart of listener.ts for etcd: a watch, or puts, with its Go client. The argument is the port of one member.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const (
	head, middle, tail = `{"id":"`, `","text":"`, `"}`
	idLength           = 12
	// The puts overwrite these keys in turn, so that a compaction frees almost all space.
	keys     = 100
	patience = time.Minute
)

type proposals struct {
	First, Count, Bytes, Callers int
	ForMs                        float64
}

type sent struct {
	SentMs  []float64 `json:"sentMs"`
	Failure string    `json:"failure,omitempty"`
}

type arrival struct {
	atMs  float64
	bytes int
}

var (
	mutex    sync.Mutex
	arrivals = map[int]arrival{}
)

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"127.0.0.1:" + os.Args[1]}})
	check(err)
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var line struct {
			Name  string
			Input json.RawMessage
		}
		if input.Decode(&line) != nil {
			return
		}
		var load proposals
		var result any
		switch line.Name {
		case "listen":
			listen(client)
		case "propose":
			check(json.Unmarshal(line.Input, &load))
			result = propose(client, load)
		case "heard":
			check(json.Unmarshal(line.Input, &load))
			result = heard(load)
		case "compact":
			compact(client)
		}
		check(output.Encode(result))
	}
}

func listen(client *clientv3.Client) {
	watch := client.Watch(context.Background(), "k", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	created := <-watch
	check(created.Err())
	go func() {
		for response := range watch {
			check(response.Err())
			mutex.Lock()
			for _, event := range response.Events {
				number, err := strconv.Atoi(string(event.Kv.Value[len(head):][:idLength]))
				check(err)
				arrivals[number] = arrival{nowMs(), len(event.Kv.Value)}
			}
			mutex.Unlock()
		}
		log.Fatal("etcd has ended a watch")
	}()
}

func propose(client *clientv3.Client, load proposals) (result sent) {
	rest := middle + strings.Repeat("x", load.Bytes-len(head+middle+tail)-idLength) + tail
	endMs := nowMs() + load.ForMs
	next := func() (number int, isDue bool) {
		mutex.Lock()
		defer mutex.Unlock()
		count := len(result.SentMs)
		if count >= load.Callers && (count >= load.Count || nowMs() >= endMs) {
			return 0, false
		}
		result.SentMs = append(result.SentMs, nowMs())
		return load.First + count, true
	}
	var callers sync.WaitGroup
	for caller := 0; caller < load.Callers; caller++ {
		callers.Add(1)
		go func() {
			defer callers.Done()
			for number, isDue := next(); isDue; number, isDue = next() {
				value := head + fmt.Sprintf("%0*d", idLength, number) + rest
				if _, err := client.Put(context.Background(), "k"+strconv.Itoa(number%keys), value); err != nil {
					mutex.Lock()
					result.Failure = err.Error()
					mutex.Unlock()
					return
				}
			}
		}()
	}
	callers.Wait()
	return result
}

func heard(load proposals) (heardMs []float64) {
	mutex.Lock()
	defer mutex.Unlock()
	for number := load.First; number < load.First+load.Count; number++ {
		for began := time.Now(); arrivals[number].bytes == 0; {
			if time.Since(began) > patience {
				log.Fatalf("Timed out waiting for put %d to arrive", number)
			}
			mutex.Unlock()
			time.Sleep(20 * time.Millisecond)
			mutex.Lock()
		}
		if arrivals[number].bytes != load.Bytes {
			log.Fatalf("Put %d has arrived with %d of %d bytes", number, arrivals[number].bytes, load.Bytes)
		}
		heardMs = append(heardMs, arrivals[number].atMs)
	}
	arrivals = map[int]arrival{}
	return heardMs
}

// etcd keeps every revision until it is told otherwise, so large puts would fill its quota of 2 GiB.
func compact(client *clientv3.Client) {
	current, err := client.Get(context.Background(), "none")
	check(err)
	_, err = client.Compact(context.Background(), current.Header.Revision, clientv3.WithCompactPhysical())
	check(err)
}

// All processes of a machine share this clock.
func nowMs() float64 {
	return float64(time.Now().UnixMicro()) / 1000
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
