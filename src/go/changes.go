// The conditions and changes of transactions, and their form in the API.

package raftsidecar

import "time"

// Condition is KeyIs, LockIsHeld or JobIs.
type Condition interface{ writeCondition(*object) }

// KeyIs holds if the key has this version. 0 means that it does not exist.
type KeyIs struct {
	Key           string
	ModifiedIndex int64
}

// LockIsHeld holds while the holder with this token has the lock.
type LockIsHeld struct {
	Lock         string
	FencingToken int64
}

// JobIs holds if the job exists, and has all that is given.
type JobIs struct {
	Queue, ID string
	Token     int64 // It runs in this attempt.
	State     JobState
	Version   string
	LacksMeta string // Its meta has no entry with this name.
}

func (c KeyIs) writeCondition(o *object) {
	o.string("key", c.Key)
	o.int("modifiedIndex", c.ModifiedIndex)
}

func (c LockIsHeld) writeCondition(o *object) {
	o.string("lock", c.Lock)
	o.int("fencingToken", c.FencingToken)
}

func (c JobIs) writeCondition(o *object) {
	o.string("job", c.ID)
	o.string("queue", c.Queue)
	o.maybeInt("token", c.Token)
	o.maybeString("state", string(c.State))
	o.maybeString("version", c.Version)
	o.maybeString("lacksMeta", c.LacksMeta)
}

// Change is SetKey, DeleteKey, ExtendKey, AddJob, FinishJob, UpdateJob, SendMessage, CancelJob or DeleteJob.
type Change interface{ writeChange(*object, trace) }

// trace has the entries of a job's meta that carry its trace. It is nil without one.
type trace map[string]any

// SetKey writes a key. Without TTL and Session, it is permanent.
type SetKey struct {
	Key     string
	Value   any
	TTL     time.Duration
	Session string // the id of a session
}

// DeleteKey deletes a key.
type DeleteKey struct{ Key string }

// ExtendKey lets a key live for at least this long from now, without a new version.
type ExtendKey struct {
	Key string
	TTL time.Duration
}

// AddJob adds a job.
type AddJob struct {
	Queue   string
	Data    any
	Options JobOptions
}

// JobOptions may be empty.
type JobOptions struct {
	// While a job with this ID exists, and for 24 hours after its end, adding it again adds nothing.
	ID string
	// Name is the kind of job, by which a worker chooses its handler.
	Name  string
	Delay time.Duration
	At    time.Time
	// Jobs of one group start in the order of adding, and one at a time by default.
	Group string
	// A higher priority starts first.
	Priority int
	// While a job with this key has not started, nothing is added. While one runs, the new job waits for it.
	Unique string
	// Replace gives this data and this due time to the job of Unique that has not started.
	Replace bool
	// With Replace, the job is due at most this long after its first add.
	MaxDelay time.Duration
	// Meta has JSON values that the job carries beside its data.
	Meta map[string]any

	// These replace the settings of the queue.
	Attempts                       int
	MinBackoff, MaxBackoff, MaxRun time.Duration
	// Keep says how long the job and its ID stay when it is done or cancelled.
	Keep time.Duration
	// The job is cancelled if it has not had its first start within Expires after it was due.
	Expires   time.Duration
	OnFailure *FailureTarget
}

// FinishJob ends an attempt: with Error, Release or Snooze if one is set, and otherwise with Result.
type FinishJob struct {
	Queue, ID  string
	Token      int64
	Result     any
	Error      string
	RetryIn    time.Duration // with Error; also None or Never
	Release    bool
	Snooze     time.Duration
	Meta       map[string]any
	DeleteMeta []string
}

// UpdateJob changes a job.
type UpdateJob struct {
	Queue, ID string
	Update    JobUpdate
}

// JobUpdate changes what is not zero.
type JobUpdate struct {
	// New data for a job with saved steps or children needs KeepSteps or StartOver. A running job refuses it.
	Data       any
	Meta       map[string]any // sets these entries; the others stay
	DeleteMeta []string
	Priority   *int
	Delay      time.Duration // None runs it now.
	At         time.Time
	Retry      bool // gives a failed job all its attempts again
	KeepSteps  bool // With Data, it keeps the saved steps, the children and the waits.
	StartOver  bool // With Data, it runs the finished steps again, and cancels the children.
}

// SendMessage keeps a message for the WaitFor of a job.
type SendMessage struct {
	Queue, ID, Name string
	Value           any
}

// CancelJob cancels a job that has not ended.
type CancelJob struct{ Queue, ID string }

// DeleteJob deletes a job in any state, and frees its id.
type DeleteJob struct{ Queue, ID string }

func (c SetKey) writeChange(o *object, _ trace) {
	o.string("set", c.Key)
	o.value("value", c.Value)
	o.maybeDuration("ttl", c.TTL)
	o.maybeString("session", c.Session)
}

func (c DeleteKey) writeChange(o *object, _ trace) { o.string("delete", c.Key) }

func (c ExtendKey) writeChange(o *object, _ trace) {
	o.string("extend", c.Key)
	o.string("ttl", durationText(c.TTL))
}

func (c AddJob) writeChange(o *object, trace trace) {
	o.string("addJob", c.Queue)
	c.Options.write(o, trace)
	o.value("data", c.Data)
}

func (j JobOptions) write(o *object, trace trace) {
	o.maybeString("id", j.ID)
	o.maybeDelay("delay", j.Delay)
	o.maybeTime("at", j.At)
	o.maybeString("group", j.Group)
	o.maybeInt("priority", int64(j.Priority))
	meta := j.Meta
	if trace != nil && meta["traceparent"] == nil {
		meta = map[string]any{}
		for _, entries := range []map[string]any{j.Meta, trace} {
			for name, value := range entries {
				meta[name] = value
			}
		}
	}
	o.maybeString("name", j.Name)
	o.maybeString("unique", j.Unique)
	o.maybeTrue("replace", j.Replace)
	o.maybeDuration("maxDelay", j.MaxDelay)
	o.maybeInt("attempts", int64(j.Attempts))
	o.maybeDuration("minBackoff", j.MinBackoff)
	o.maybeDuration("maxBackoff", j.MaxBackoff)
	o.maybeDuration("maxRun", j.MaxRun)
	o.maybeDuration("keep", j.Keep)
	o.maybeDuration("expires", j.Expires)
	o.maybeTarget("onFailure", j.OnFailure)
	writeMeta(o, meta, nil)
}

func writeMeta(o *object, meta map[string]any, deleted []string) {
	if len(meta) > 0 {
		o.value("meta", meta)
	}
	if len(deleted) > 0 {
		o.value("deleteMeta", deleted)
	}
}

func (c FinishJob) writeChange(o *object, _ trace) {
	o.string("finishJob", c.ID)
	o.maybeString("queue", c.Queue)
	o.int("token", c.Token)
	if c.Result != nil {
		o.value("result", c.Result)
	}
	o.maybeString("error", c.Error)
	if c.RetryIn != 0 {
		o.string("retryIn", retryInText(c.RetryIn))
	}
	o.maybeTrue("release", c.Release)
	o.maybeDelay("snooze", c.Snooze)
	writeMeta(o, c.Meta, c.DeleteMeta)
}

func (c UpdateJob) writeChange(o *object, _ trace) {
	writeJobChange(o, "updateJob", c.Queue, c.ID)
	update := c.Update
	if update.Data != nil {
		o.value("data", update.Data)
	}
	writeMeta(o, update.Meta, update.DeleteMeta)
	if update.Priority != nil {
		o.int("priority", int64(*update.Priority))
	}
	o.maybeDelay("delay", update.Delay)
	o.maybeTime("at", update.At)
	o.maybeTrue("retry", update.Retry)
	if update.KeepSteps && update.StartOver {
		o.fail(invalid("Cannot update a job with both KeepSteps and StartOver: set one of them"))
	} else if update.KeepSteps || update.StartOver {
		o.bool("keepSteps", update.KeepSteps)
	}
}

func (c SendMessage) writeChange(o *object, _ trace) {
	writeJobChange(o, "sendMessage", c.Queue, c.ID)
	o.string("name", c.Name)
	o.value("value", c.Value)
}

func (c CancelJob) writeChange(o *object, _ trace) { writeJobChange(o, "cancelJob", c.Queue, c.ID) }
func (c DeleteJob) writeChange(o *object, _ trace) { writeJobChange(o, "deleteJob", c.Queue, c.ID) }

func writeJobChange(o *object, kind, queue, id string) {
	o.string(kind, id)
	o.string("queue", queue)
}

// changeList has changes as JSON, so that they no longer depend on the values that they were made of.
type changeList struct {
	texts [][]byte
	err   *Error // the first one
}

func (l *changeList) add(trace trace, changes ...Change) {
	for _, change := range changes {
		var o object
		if change == nil {
			o.fail(invalid("Cannot send a change that is nil: leave it out"))
		} else {
			change.writeChange(&o, trace)
		}
		l.addObject(&o)
	}
}

func (l *changeList) fail(err *Error) {
	if l.err == nil {
		l.err = err
	}
}

func (l *changeList) addObject(o *object) {
	l.fail(o.err)
	l.texts = append(l.texts, o.end())
}

func (l *changeList) addList(other *changeList) {
	l.fail(other.err)
	l.texts = append(l.texts, other.texts...)
}

// part has the changes in this range.
func (l *changeList) part(from, to int) *changeList {
	return &changeList{texts: l.texts[from:to], err: l.err}
}

// Limits for one transaction of many adds.
const (
	maxChanges          = 128
	maxTransactionBytes = 64 << 10
)

// endOfPart returns where the transaction ends that begins with this change. It may name each id only once.
func (l *changeList) endOfPart(from int, idOf func(at int) string) int {
	ids := map[string]bool{}
	for at, size := from, 0; at < len(l.texts); at++ {
		id := idOf(at)
		if size += len(l.texts[at]); at > from && (at-from == maxChanges || size > maxTransactionBytes || ids[id]) {
			return at
		}
		ids[id] = id != ""
	}
	return len(l.texts)
}

// transactionOf returns the transaction with these changes.
func (l *changeList) transactionOf(conditions ...Condition) *object {
	o := &object{err: l.err}
	if len(conditions) > 0 {
		texts := make([][]byte, len(conditions))
		for at, condition := range conditions {
			var one object
			if condition == nil {
				one.fail(invalid("Cannot send a condition that is nil: leave it out"))
			} else {
				condition.writeCondition(&one)
			}
			texts[at] = o.absorb(&one)
		}
		o.list("if", texts)
	}
	o.list("then", l.texts)
	return o
}
