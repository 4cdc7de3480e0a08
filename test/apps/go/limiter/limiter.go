// Limits how often a customer may call an API per minute, however many servers answer the calls.
// Its sidecar needs APP_URL=http://127.0.0.1:8080/raft. Give both the same APP_SECRET.
//
//	go run . -port 8080 -limit 10
//	curl -i -X POST http://127.0.0.1:8080/calls/ada     (GET /calls shows the calls of this minute)
package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"raft-sidecar.invalid/raftsidecar"
)

type usage struct {
	Minute int64
	Calls  map[string]int // by customer
}

// call is a command. It carries the limit, because the nodes may have been started with different ones.
type call struct {
	Customer string
	Limit    int
}

type verdict struct {
	IsAllowed bool
	Calls     int
}

type limiter struct {
	raft  *raftsidecar.Client
	limit int
	mutex sync.Mutex // guards now, which requests read while commands are applied
	now   usage
}

func (l *limiter) apply(_ context.Context, command raftsidecar.Command) (any, error) {
	var next call
	if command.Decode(&next) != nil || next.Customer == "" {
		return "This is not a command of the limiter", nil // Any client of the sidecar can propose anything.
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if minute := command.Timestamp.Unix() / 60; minute != l.now.Minute {
		l.now = usage{minute, map[string]int{}}
	}
	isAllowed := l.now.Calls[next.Customer] < next.Limit
	if isAllowed {
		l.now.Calls[next.Customer]++
	}
	return verdict{isAllowed, l.now.Calls[next.Customer]}, nil
}

func (l *limiter) snapshot(context.Context) (io.Reader, error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	text, err := json.Marshal(l.now)
	return bytes.NewReader(text), err
}

func (l *limiter) restore(_ context.Context, state io.Reader, _ int64) error {
	text, err := io.ReadAll(state) // A json.Decoder would not notice that the request breaks off.
	if err != nil {
		return err
	}
	var restored usage
	if err := json.Unmarshal(text, &restored); err != nil {
		return err
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.now = restored
	return nil
}

func (l *limiter) digest(context.Context) (string, error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	text, err := json.Marshal(l.now) // It sorts the keys of a map, so equal states give equal bytes.
	return fmt.Sprintf("%x", sha256.Sum256(text)), err
}

func (l *limiter) countCall(w http.ResponseWriter, r *http.Request) {
	next := call{strings.TrimPrefix(r.URL.Path, "/calls/"), l.limit}
	options := raftsidecar.ProposeOptions{IdempotencyKey: r.Header.Get("Idempotency-Key")}
	if applied, err := raftsidecar.Propose[verdict](r.Context(), l.raft, next, options); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	} else if !applied.Result.IsAllowed {
		http.Error(w, "Wait for the next minute", http.StatusTooManyRequests)
	}
}

func (l *limiter) showCalls(w http.ResponseWriter, r *http.Request) {
	if _, err := l.raft.Barrier(r.Context()); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	l.mutex.Lock()
	calls, _ := json.Marshal(l.now.Calls)
	l.mutex.Unlock()
	w.Write(calls)
}

func main() {
	port := flag.Int("port", 8080, "port of this service and its hooks")
	sidecar := flag.String("sidecar", "", "URL of the sidecar (default: RAFT_SIDECAR_URL)")
	limit := flag.Int("limit", 10, "calls per minute of each customer")
	flag.Parse()
	l := &limiter{raft: must(raftsidecar.New(raftsidecar.Options{URL: *sidecar})), limit: *limit}
	defer l.raft.Close()
	http.Handle("/raft/", must(raftsidecar.NewHooks(raftsidecar.HooksOptions{
		Apply: l.apply, Snapshot: l.snapshot, Restore: l.restore, Digest: l.digest,
	})))
	var inProgress sync.RWMutex
	routes := http.NewServeMux()
	routes.HandleFunc("/calls/", l.countCall)
	routes.HandleFunc("/calls", l.showCalls)
	http.Handle("/", untilLocked(&inProgress, routes.ServeHTTP))

	stop, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	listener := must(net.Listen("tcp", fmt.Sprint("127.0.0.1:", *port)))
	server := &http.Server{ReadHeaderTimeout: time.Minute}
	go server.Serve(listener)
	fmt.Println("http://" + listener.Addr().String())
	<-stop.Done()
	inProgress.Lock() // Requests in progress wait for results of apply, so the hooks stay open until then.
	server.Shutdown(context.Background())
}

func untilLocked(inProgress *sync.RWMutex, serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !inProgress.TryRLock() {
			http.Error(w, "This server is shutting down", http.StatusServiceUnavailable)
			return
		}
		defer inProgress.RUnlock()
		serve(w, r)
	}
}

func must[Value any](value Value, err error) Value {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
