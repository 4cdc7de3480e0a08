// Package sidecartest gives a test a real node of raft-sidecar.
//
// The node runs under `raft-sidecar dev --json`, which cleans up when its standard input closes.
// So nothing stays behind, however the test's process ends.
package sidecartest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"time"

	"raft-sidecar.invalid/raftsidecar"
)

// A node needs a second. One that needs this long hangs.
const startTimeout = time.Minute

// Sidecar is a node with empty data on a free port.
type Sidecar struct {
	// URL is the address of the API and the dashboard.
	URL string
	// Secret is what the node signs with. Give it to the hooks. It is empty unless the node has hooks.
	Secret string
	// Client is closed with its workers when the test ends. It writes the errors of OnError to the test's log.
	Client *raftsidecar.Client

	t testing.TB
}

// Start starts a node, and removes it when the test ends. It looks for the program in RAFT_SIDECAR_BIN, on PATH, and in
// node_modules/.bin of the working directory and those above it.
func Start(t testing.TB) *Sidecar {
	t.Helper()
	return start(t)
}

// StartWithHooks is like Start, for an application whose hooks listen at this port of 127.0.0.1, below this path.
// The hooks need the node's Secret, so take the port from httptest.NewUnstartedServer, and start that server afterwards.
func StartWithHooks(t testing.TB, port int, path string) *Sidecar {
	t.Helper()
	return start(t, "--app-port", strconv.Itoa(port), "--hooks", path)
}

func start(t testing.TB, options ...string) *Sidecar {
	t.Helper()
	ready, stop, err := launch(options)
	if err != nil {
		t.Fatalf("Cannot start a sidecar: %v", err)
	}
	t.Cleanup(stop)
	// A log after the end of its test would panic.
	var mutex sync.Mutex
	isOver := false
	client, err := raftsidecar.New(raftsidecar.Options{URL: ready.URL, OnError: func(err error, job *raftsidecar.RawJob) {
		mutex.Lock()
		defer mutex.Unlock()
		text := fmt.Sprint(err)
		if job != nil {
			text = fmt.Sprintf("attempt %d of job %q in %s: %s", job.Attempt, job.ID, job.Queue, text)
		}
		if panicked := (*raftsidecar.PanicError)(nil); errors.As(err, &panicked) {
			text += "\n" + panicked.Stack
		}
		if !isOver {
			t.Log("raft-sidecar:", text)
		}
	}})
	if err != nil {
		t.Fatalf("Cannot start a sidecar: %v", err)
	}
	t.Cleanup(func() {
		client.Close()
		mutex.Lock()
		defer mutex.Unlock()
		isOver = true
	})
	return &Sidecar{URL: ready.URL, Secret: ready.Secret, Client: client, t: t}
}

func launch(options []string) (ready struct{ URL, Secret string }, stop func(), err error) {
	program, err := findProgram()
	if err != nil {
		return ready, nil, err
	}
	command := exec.Command(program, append([]string{"dev", "--port", "0", "--json"}, options...)...)
	var log bytes.Buffer
	command.Stderr = &log
	input, err := command.StdinPipe()
	if err != nil {
		return ready, nil, err
	}
	output, err := command.StdoutPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		return ready, nil, err
	}
	stop = func() {
		input.Close()
		// The data of a node that does not end is less of a harm than a test that never does.
		defer time.AfterFunc(startTimeout, func() { command.Process.Kill() }).Stop()
		command.Wait()
	}
	late := time.AfterFunc(startTimeout, func() { output.Close() })
	defer late.Stop()
	if json.NewDecoder(output).Decode(&ready) != nil || ready.URL == "" {
		stop()
		return ready, nil, fmt.Errorf("%s named no address (%v): %s", program, command.ProcessState, bytes.TrimSpace(log.Bytes()))
	}
	return ready, stop, nil
}

func findProgram() (string, error) {
	if runtime.GOOS == "windows" {
		return "", errors.New("a node does not run on Windows. Run the tests in WSL 2")
	}
	if program := os.Getenv("RAFT_SIDECAR_BIN"); program != "" {
		return program, nil
	}
	if program, err := exec.LookPath("raft-sidecar"); err == nil {
		return program, nil
	}
	directory, _ := os.Getwd()
	for below := ""; directory != below; below, directory = directory, filepath.Dir(directory) {
		if program, err := exec.LookPath(filepath.Join(directory, "node_modules", ".bin", "raft-sidecar")); err == nil {
			return program, nil
		}
	}
	return "", errors.New("raft-sidecar is neither on PATH nor in node_modules/.bin. Install it, or set RAFT_SIDECAR_BIN")
}
