// What a workflow keeps in the meta of its job. src/common/workflow.ts describes each record.

package raftsidecar

import (
	"encoding/json"
	"strings"
	"time"
	"unicode/utf16"
)

const (
	successPrefix     = "step:"
	failurePrefix     = "step!"
	triesPrefix       = "step#"
	waitEndPrefix     = "wait!"
	anyEndPrefix      = "any!"
	passedPrefix      = "pass!"
	childListPrefix   = "kids#"
	childrenEndPrefix = "kids!"
	messagePrefix     = "sent!"
	pinEntry          = "path!"
	// maxStepNameLength leaves room for a prefix, because the name of a meta entry has at most 200 characters.
	maxStepNameLength = 195
)

// record is a workflow's entry in its job's meta, such as a step's result. It has the fields of all kinds of entries.
type record struct {
	N        int64           `json:"n,omitempty"`
	Ms       []int64         `json:"ms,omitempty"`
	Attempts int             `json:"attempts,omitempty"`
	Sure     bool            `json:"sure,omitempty"`
	Forked   bool            `json:"forked,omitempty"` // see sure_calls.go
	Branch   string          `json:"branch,omitempty"` // see directGoroutine
	Joins    bool            `json:"joins,omitempty"`  // see earlier_together.go
	Result   json.RawMessage `json:"result,omitempty"`
	Error    *errorRecord    `json:"error,omitempty"`
	Until    string          `json:"until,omitempty"`
	Received bool            `json:"received,omitempty"`
	Message  string          `json:"message,omitempty"`
	Count    int             `json:"count,omitempty"`
	List     string          `json:"list,omitempty"`
	Value    json.RawMessage `json:"value,omitempty"`
}

// errorRecord is a step's error in the form that is saved in the job's meta.
type errorRecord struct {
	Name    string `json:"name"`
	Message string `json:"message"`
	// Code is raw JSON, because clients in other languages may write a number instead of a string.
	Code  json.RawMessage `json:"code,omitempty"`
	Stack string          `json:"stack,omitempty"`
}

// recordOf returns the saved record of a step or wait, as the job's meta had it when the attempt began, or nil.
func (a *attempt) recordOf(prefix, name string) *record {
	text := a.job.Meta[prefix+name]
	if text == nil {
		return nil
	}
	var saved record
	// Ignore the error, because an application may have written this meta entry. Fields of the wrong type stay zero.
	_ = json.Unmarshal(text, &saved)
	return &saved
}

// nameFor returns the name under which a step or sleep is saved. A deployment may turn a step into a sleep, or the
// reverse. The name then gets a suffix, so that the call does not read the old record.
func (a *attempt) nameFor(kind, name string) string {
	if saved := a.recordOf(successPrefix, name); saved == nil || (saved.Until != "") == (kind == "sleep") {
		return name
	}
	kept, suffix := []rune(name), "~"+kind
	for len(utf16.Encode(kept))+len(suffix) > maxStepNameLength {
		kept = kept[:len(kept)-1]
	}
	return string(kept) + suffix
}

// takeNumber returns the next sequence number, which records the order in which steps and waits have ended. The caller
// holds the steps' mutex.
func (a *attempt) takeNumber() int64 {
	if a.steps.lastNumber == 0 {
		for entry := range a.job.Meta {
			for _, prefix := range []string{successPrefix, failurePrefix, waitEndPrefix, anyEndPrefix, childrenEndPrefix} {
				if !strings.HasPrefix(entry, prefix) {
					continue
				}
				if number := a.recordOf("", entry).N; number > a.steps.lastNumber {
					a.steps.lastNumber = number
				}
			}
		}
	}
	a.steps.lastNumber++
	return a.steps.lastNumber
}

// historyOf returns a record with the times and the number of tries of a step that has just run. `earlier` may be nil.
func historyOf(earlier *record, start time.Time) record {
	own := record{Ms: []int64{start.UnixMilli(), time.Now().UnixMilli()}, Attempts: 1}
	if earlier != nil {
		own.Attempts += earlier.Attempts
		copy(own.Ms[:1], earlier.Ms)
	}
	return own
}
