// The hooks that a sidecar calls in its application. They keep the contract: commands in order and once each, results,
// rejected commands, signatures, and no snapshot in the middle of a batch.

package raftsidecar

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

// No batch of a sidecar is larger.
const defaultMaxBodyBytes = 32 << 20

const maxDigestLength = 256

var methodsOfHooks = map[string]string{
	"position": "GET", "apply": "POST", "snapshot": "POST, PUT", "leadership": "POST", "digest": "GET",
}

// HooksOptions needs one of Apply and ApplyBatch. Only one of the functions about the state runs at a time.
type HooksOptions struct {
	// Apply applies one command, and returns its result. What fails on one instance usually fails on all, and then stops
	// all delivery. So return a result for a command that is invalid, and an error only for a failure that passes.
	// An error or a panic must leave the state unchanged, because the command comes again.
	Apply func(ctx context.Context, command Command) (result any, err error)
	// ApplyBatch applies all commands or none. It returns one result for each, or nil if all are null.
	ApplyBatch func(ctx context.Context, commands []Command, after int64) (results []any, err error)
	// Position returns the index of the last command in the state, which is stored in the same transaction.
	// Without it, the state is in memory and starts empty. Only one process may then serve the port of the hooks.
	Position func(ctx context.Context) (int64, error)
	// Snapshot returns the whole state at the time of the call. Commands wait only until its first part is read, and
	// later parts must not show later commands. It is closed if it is an io.Closer. It needs Restore.
	// Beware that encoding/json leaves out unexported fields, and rounds large integers that it reads into an `any`.
	Snapshot func(ctx context.Context) (io.Reader, error)
	// Restore replaces the state. Read the new one to its end before you change anything, because it may break off.
	Restore func(ctx context.Context, state io.Reader, position int64) error
	// Leadership gets changes in order, independently of the commands.
	Leadership func(ctx context.Context, change LeadershipChange) error
	// Version is the newest version of the rules that Apply knows. The default is 1. Decide by Command.Version.
	Version int
	// Nondeterministic allows results to differ between instances. By default, the sidecar stops or sets aside an
	// instance whose results differ.
	Nondeterministic bool
	// Deprecated: Hooks are deterministic unless Nondeterministic is set.
	Deterministic bool
	// Digest returns a text of 1 to 256 characters for the whole state, such as a hash. It is called between batches.
	Digest func(ctx context.Context) (string, error)
	// Secret is APP_SECRET of the sidecar, or the old and the new one with a comma between them.
	// The default is the environment variable or the systemd credential of that name.
	Secret string
	// NoSecret checks no signatures, so any program on this machine can read and replace the state.
	NoSecret bool
	// MaxBodyBytes is 32 MiB by default.
	MaxBodyBytes int64
	// OnError gets the errors and panics of these functions. By default, they go to Logger.
	OnError func(error)
	// Logger takes a *slog.Logger. The default is the standard logger of package log.
	Logger Logger
}

// LeadershipChange has the event "acquired" when this node leads and its application has all earlier commands,
// "lost" when that has ended, and "changed" when another leader is known, or none.
type LeadershipChange struct {
	Event  string `json:"event"`
	Leader string `json:"leader"` // empty when none is known
	Term   int64  `json:"term"`
	// FencingToken rises with each leader.
	FencingToken int64 `json:"fencingToken"`
}

// Hooks serves …/apply, …/position, …/snapshot, …/digest and …/leadership under any path.
// Its server must have no ReadTimeout or WriteTimeout that is too short for a snapshot.
// Stop it last, because calls of Propose wait for results of Apply.
type Hooks struct {
	options    HooksOptions
	signatures signatureCheck
	report     OnError

	stateMutex, leadershipMutex sync.Mutex
	delivery                    delivery
}

// NewHooks refuses options that contradict each other, and a missing secret.
func NewHooks(options HooksOptions) (*Hooks, error) {
	if (options.Apply == nil) == (options.ApplyBatch == nil) {
		return nil, invalid("Cannot create the hooks: give either Apply or ApplyBatch")
	}
	if (options.Snapshot == nil) != (options.Restore == nil) {
		return nil, invalid("Cannot create the hooks: give both Snapshot and Restore, or neither")
	}
	if err := checkVersion(options.Version); err != nil {
		return nil, err
	}
	if options.Deterministic && options.Nondeterministic {
		return nil, invalid("Cannot create the hooks with both Deterministic and Nondeterministic: set only one of them")
	}
	keys, err := keysOf(options)
	if err != nil {
		return nil, err
	}
	if options.MaxBodyBytes <= 0 {
		options.MaxBodyBytes = defaultMaxBodyBytes
	}
	h := &Hooks{options: options, report: reporterOf(nil, options.Logger)}
	h.signatures = signatureCheck{keys: keys, snapshotIDs: map[string]time.Time{}}
	if options.Version == 0 {
		h.options.Version = 1
	}
	if options.OnError != nil {
		h.report = reporterOf(func(err error, _ *RawJob) { options.OnError(err) }, options.Logger)
	}
	h.delivery = delivery{options: &h.options, report: h.report}
	return h, nil
}

// reply is an answer other than 204. As an error, it says that the request is not valid.
type reply struct {
	status int
	body   any
}

func (r *reply) Error() string { return fmt.Sprint(r.body) }

func refusal(status int, format string, values ...any) *reply {
	return &reply{status, map[string]string{"error": fmt.Sprintf(format, values...)}}
}

func (h *Hooks) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var answer *reply
	var snapshot *begunSnapshot
	err := protect(func() (err error) {
		answer, snapshot, err = h.answer(w.Header(), r)
		return err
	})
	if refused, isRefusal := err.(*reply); isRefusal {
		answer = refused
	} else if err != nil {
		// A sender that is gone will send the request again.
		if r.Context().Err() == nil || errors.As(err, new(*PanicError)) {
			h.report(err, nil)
		}
		answer = refusal(500, "%v", err)
	}
	// This keeps a middleware or a proxy from compressing the answer, which the sidecar could not read.
	w.Header().Set("Cache-Control", "no-transform")
	switch {
	case answer != nil:
		text, _ := encode(answer.body)
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Content-Length", strconv.Itoa(len(text)))
		w.WriteHeader(answer.status)
		w.Write(text)
	case snapshot != nil:
		h.sendSnapshot(w, r, snapshot)
	default:
		w.WriteHeader(http.StatusNoContent)
	}
}

func (h *Hooks) answer(header http.Header, r *http.Request) (answer *reply, snapshot *begunSnapshot, err error) {
	name := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
	allowed := methodsOfHooks[name]
	switch hook := r.Method + " " + name; {
	case allowed == "", name == "digest" && h.options.Digest == nil:
		return nil, nil, refusal(404, "There is no such hook")
	case name == "snapshot" && h.options.Snapshot == nil, name == "leadership" && h.options.Leadership == nil:
		return nil, nil, refusal(501, "This application does not offer the hook %s", name)
	case hook == "GET position":
		answer, err = h.position(r)
	case hook == "GET digest":
		answer, err = h.digest(r)
	case hook == "POST apply":
		answer, err = h.apply(r)
	case hook == "POST snapshot":
		snapshot, err = h.snapshot(header, r)
	case hook == "PUT snapshot":
		err = h.restore(r)
	case hook == "POST leadership":
		err = h.leadership(r)
	default:
		header.Set("Allow", allowed)
		err = refusal(405, "The hook %s takes %s", name, allowed)
	}
	return answer, snapshot, err
}

// inTurn does nothing if the sender has given up before its turn, because it will send the request again.
func inTurn(mutex *sync.Mutex, r *http.Request, work func(context.Context) error) error {
	mutex.Lock()
	defer mutex.Unlock()
	if err := r.Context().Err(); err != nil {
		return err
	}
	// Work that has begun is completed, so that a slow command is not begun and abandoned indefinitely.
	return work(valuesOf{r.Context()})
}

// readJSON checks the signature. It runs before the turn of the request, so that a slow one does not delay others.
func (h *Hooks) readJSON(hook string, r *http.Request, target any) error {
	body, err := io.ReadAll(io.LimitReader(r.Body, h.options.MaxBodyBytes+1))
	if err != nil {
		return refusal(400, "The body has not arrived completely: %v", err)
	}
	if int64(len(body)) > h.options.MaxBodyBytes {
		// The rest is read and dropped, so that the sender can read the answer.
		io.Copy(io.Discard, r.Body)
		return refusal(413, "The body is larger than MaxBodyBytes, which is %d", h.options.MaxBodyBytes)
	}
	if err := h.signatures.check(hook, r.Header, body); err != nil {
		return err
	}
	if err := json.Unmarshal(body, target); err != nil {
		return refusal(400, "The body is not what this hook takes: %v", err)
	}
	return nil
}

func (h *Hooks) position(r *http.Request) (answer *reply, err error) {
	if err := h.signatures.check("position", r.Header, nil); err != nil {
		return nil, err
	}
	err = inTurn(&h.stateMutex, r, func(ctx context.Context) error {
		position, err := h.delivery.position(ctx)
		machine := map[string]any{
			"version": h.options.Version, "deterministic": !h.options.Nondeterministic, "digest": h.options.Digest != nil,
		}
		answer = &reply{200, map[string]any{"position": position, "machine": machine}}
		return err
	})
	return answer, err
}

func (h *Hooks) digest(r *http.Request) (answer *reply, err error) {
	if err := h.signatures.check("digest", r.Header, nil); err != nil {
		return nil, err
	}
	err = inTurn(&h.stateMutex, r, func(ctx context.Context) error {
		position, err := h.delivery.position(ctx)
		if err != nil {
			return err
		}
		digest, err := h.options.Digest(ctx)
		// The encoder would replace invalid bytes, so that two different digests could become one.
		if err == nil && (digest == "" || utf8.RuneCountInString(digest) > maxDigestLength || !utf8.ValidString(digest)) {
			const format = "Digest has returned %.60q: return a text of 1 to %d characters, such as a hash in hexadecimal"
			return fmt.Errorf(format, digest, maxDigestLength)
		}
		answer = &reply{200, map[string]any{"position": position, "digest": digest}}
		return err
	})
	return answer, err
}

// refuseLater is needed because the application may have been rolled back since the sidecar asked for its version.
func (h *Hooks) refuseLater(action string, version int) error {
	if version <= h.options.Version {
		return nil
	}
	const format = "Cannot %s of version %d: this application knows only version %d. Deploy a release that knows it."
	return refusal(503, format, action, version, h.options.Version)
}

func (h *Hooks) apply(r *http.Request) (answer *reply, err error) {
	var batch deliveredBatch
	if err := h.readJSON("apply", r, &batch); err != nil {
		return nil, err
	}
	if err := batch.check(); err != nil {
		return nil, err
	}
	for _, command := range batch.Commands {
		if err := h.refuseLater("apply a command", command.Version); err != nil {
			return nil, err
		}
	}
	err = inTurn(&h.stateMutex, r, func(ctx context.Context) (err error) {
		answer, err = h.delivery.take(ctx, *batch.After, batch.Commands)
		return err
	})
	return answer, err
}

func (h *Hooks) snapshot(header http.Header, r *http.Request) (snapshot *begunSnapshot, err error) {
	if err := h.signatures.check("snapshot", r.Header, nil); err != nil {
		return nil, err
	}
	err = inTurn(&h.stateMutex, r, func(ctx context.Context) error {
		position, err := h.delivery.position(ctx)
		if err != nil {
			return err
		}
		state, err := h.options.Snapshot(ctx)
		if err != nil {
			return err
		}
		header.Set("Raft-Position", strconv.FormatInt(position, 10))
		snapshot, err = beginSnapshot(state)
		return err
	})
	return snapshot, err
}

func (h *Hooks) sendSnapshot(w http.ResponseWriter, r *http.Request, snapshot *begunSnapshot) {
	defer snapshot.close()
	w.Header().Set("Content-Type", "application/octet-stream")
	// A proxy can make a broken stream look complete. So this text follows the state, and only if all of it was read.
	end := r.Header.Get("Raft-End")
	if end != "" {
		w.Header().Set("Raft-End", end)
	}
	if _, err := io.Copy(w, snapshot); err != nil {
		if r.Context().Err() == nil {
			h.report(err, nil)
		}
		// An orderly end would make a part of the state pass for all of it.
		panic(http.ErrAbortHandler)
	}
	io.WriteString(w, end)
}

func (h *Hooks) restore(r *http.Request) error {
	text := r.Header.Get("Raft-Position")
	if err := h.signatures.check("restore", r.Header, []byte(text)); err != nil {
		return err
	}
	position, err := strconv.ParseUint(text, 10, 53)
	if err != nil {
		return refusal(400, "The header raft-position is not an index")
	}
	if text := r.Header.Get("Raft-Version"); text != "" {
		version, err := strconv.ParseUint(text, 10, 31)
		if err != nil || version == 0 {
			return refusal(400, "The header raft-version is not a version")
		}
		if err := h.refuseLater("restore a snapshot", int(version)); err != nil {
			// The state is read and dropped, so that the sender can read the answer.
			io.Copy(io.Discard, r.Body)
			return err
		}
	}
	return receiveState(r, func(state io.Reader) error {
		return inTurn(&h.stateMutex, r, func(ctx context.Context) error {
			if err := h.options.Restore(ctx, state, int64(position)); err != nil {
				return err
			}
			h.delivery.restored(int64(position))
			return nil
		})
	})
}

func (h *Hooks) leadership(r *http.Request) error {
	var change LeadershipChange
	if err := h.readJSON("leadership", r, &change); err != nil {
		return err
	}
	if change.Event != "acquired" && change.Event != "lost" && change.Event != "changed" {
		return refusal(400, "`event` is not known")
	}
	return inTurn(&h.leadershipMutex, r, func(ctx context.Context) error { return h.options.Leadership(ctx, change) })
}
