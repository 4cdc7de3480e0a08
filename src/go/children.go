// The children of one step: the changes that add them, and what their states mean for the parent.

package raftsidecar

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	maxChildren      = 100_000
	childrenPageSize = 1000
	// partsAtOnce is how many transactions that add children are sent in parallel. Together they fill about one log
	// entry.
	partsAtOnce = 7
	listTag     = "go2:"
	// unsortedListTag marks a hash of child jobs that release 0.8 or earlier has saved, which depends on the order of
	// JSON keys. Those releases take the newer listTag for another language's tag, and so do not compare that hash.
	unsortedListTag = "go:"
)

// ChildInfo is a child of a job. Its state may also be "deleted".
type ChildInfo struct {
	Step     string          `json:"step"`
	Position int             `json:"position"` // its place in the list that Children got, from 0
	Queue    string          `json:"queue"`
	ID       string          `json:"id"`
	State    JobState        `json:"state"`
	Result   json.RawMessage `json:"result,omitempty"`
	Error    string          `json:"error,omitempty"`
}

// ChildrenError says that all children have ended, and some are not done. If the handler returns this error, even
// wrapped, the job fails at once. A retry of the job then runs only the failed children again. It does not run them again
// if later steps rely on their failure.
type ChildrenError struct {
	Step   string
	Failed []ChildInfo
	Count  int // of all children
	// ownStep is the step whose children failed. It is empty if the application has built this error itself.
	ownStep string
}

func (e *ChildrenError) Error() string {
	var named []string
	for at := 0; at < len(e.Failed) && at < 3; at++ {
		named = append(named, fmt.Sprintf("position %d: %.300s", e.Failed[at].Position, e.Failed[at].Error))
	}
	return fmt.Sprintf("%d of the %d children of %q failed (%s)", len(e.Failed), e.Count, e.Step, strings.Join(named, "; "))
}

// Children adds the jobs as children, each once, and waits for them. While they run, it returns an error that the
// handler must return, as with Sleep. When all have ended, it returns their results in order. With a *ChildrenError,
// the results of the successful children are still there. Every run must give the same list, but a job of an older
// Version keeps the children that it has. A child cannot have an ID or a unique key.
func Children[Result any](ctx context.Context, name string, jobs []AddJob) (results []Result, err error) {
	own, err := enterScope(ctx, "Children", name)
	if err != nil {
		return nil, err
	}
	defer func() { err = own.leave(err) }()
	if err := own.claim("Children", name); err != nil {
		return nil, err
	}
	ended, err := own.completeChildren(ctx, name, jobs)
	if err != nil {
		return nil, err
	}
	results = make([]Result, len(ended))
	failure := &ChildrenError{Step: name, Count: len(ended), ownStep: name}
	for at, child := range ended {
		if child.State != Done {
			if child.Error == "" {
				child.Error = "The child was " + string(child.State)
			}
			failure.Failed = append(failure.Failed, child)
		} else if err := decode(fmt.Sprint("the result of the child at position ", at), child.Result, &results[at]); err != nil {
			return nil, err
		}
	}
	if len(failure.Failed) > 0 {
		// Record that a retry of the job may delete this step's failure. A retry keeps the failure once a later step
		// relies on it. So every run still reaches the later steps.
		own.noteUndoable(name)
		return results, failure
	}
	return results, nil
}

// completeChildren adds the children that do not exist yet. It returns all children if they have ended, and otherwise
// the error that suspends the job.
func (c *stepCall) completeChildren(ctx context.Context, step string, jobs []AddJob) ([]ChildInfo, error) {
	a, what := c.attempt, fmt.Sprintf("the children %q", step)
	list, problem := childListOf(jobs)
	if problem != nil {
		return nil, problem.after("Cannot add " + what + ": ").asMistake()
	}
	// A list that differs from the saved one holds the job, because another worker's code may make the right list.
	advice := "Make the list from the job's data or from a step. If a release has changed it, raise the worker's `Version`"
	otherList := func(earlier string) error {
		return c.mistaken(invalid("Cannot wait for %s: an earlier attempt had %s. %s", what, earlier, advice))
	}
	earlier, waiting := a.recordOf(childListPrefix, step), wait{Kind: WaitChildren, Name: step}
	count, difference := len(jobs), ""
	switch {
	case earlier == nil:
	case earlier.Count != list.Count:
		count, difference = earlier.Count, fmt.Sprint(earlier.Count, ", and this one has ", list.Count)
	case !isSameList(earlier.List, list.List, jobs):
		difference = "another list, or another order"
	}
	// A changed list is an error, unless the worker's version was raised. Then an older job keeps the children that it
	// has.
	if difference != "" && a.version >= a.worker.version {
		return nil, otherList(difference)
	}
	if err := c.made("children", step); err != nil {
		return nil, err
	}
	if earlier != nil && a.isOpen(waiting) {
		return nil, c.addWait(waiting)
	}
	if count == 0 {
		return nil, nil
	}
	// An outage must not cost the job an attempt. So listing the children is retried until the queue's maxRun ends,
	// instead of only for the client's usual timeout.
	patient, cancel := context.WithDeadline(context.WithValue(withoutCallOptions{a.ctx}, runEndKey{}, time.Time{}), never())
	defer cancel()
	found, err := listChildren(patient, a.all.session.caller, a.key.Queue, a.key.ID, step).All()
	// This attempt may have lost its job without hearing of it yet. A job that has ended lists no children, and a retried
	// job lists them as open. The handler must not take such a list for their outcome, so an empty write checks the token.
	isEndSaved := a.recordOf(childrenEndPrefix, step) != nil
	if errors.Is(err, ErrJobNotFound) || err == nil && isEndSaved && (len(found) != count || hasOpenChild(found)) {
		if err := a.write(what, new(changeList).transactionOf(a.isRunning())); err != nil {
			return nil, err
		}
	}
	if err != nil {
		return nil, err
	}
	if difference != "" {
		// The list has changed, so the missing children of the earlier list cannot be added from it.
		if len(found) < count {
			advice = "Some children are missing, so keep the old list for the job's version"
			return nil, otherList(difference)
		}
		jobs = nil
	}
	isKnown := map[int]bool{}
	for _, child := range found {
		// An existing child beyond the end of this run's list shows that the list has shrunk. For a job begun by
		// release 0.5, which saved no count of the children, that is the only sign.
		if child.Position >= count {
			return nil, otherList(fmt.Sprint("more than these ", count))
		}
		isKnown[child.Position] = true
	}
	if !isEndSaved {
		if err := c.admit(step); err != nil {
			return nil, err
		}
	}
	if earlier == nil {
		c.mark(list)
		list.Joins = true
		var changes changeList
		changes.addObject(a.metaChange(childListPrefix+step, list))
		if err := a.write(what, changes.transactionOf(a.isRunning())); err != nil {
			return nil, err
		}
	}
	if isEndSaved {
		return found, nil
	}
	if err := a.addChildren(step, jobs, isKnown, a.all.transactions.traceOf(ctx)); err != nil {
		return nil, err
	}
	return nil, c.addWait(waiting)
}

func hasOpenChild(children []ChildInfo) bool {
	for _, child := range children {
		if !child.State.HasEnded() && child.State != "deleted" {
			return true
		}
	}
	return false
}

// childListOf validates the children, and returns a record with their count and hash. Later runs compare their list
// with it.
func childListOf(jobs []AddJob) (*record, *Error) {
	if len(jobs) > maxChildren {
		return nil, invalid("they are %d, so divide them into steps of at most %d", len(jobs), maxChildren)
	}
	for position, job := range jobs {
		if job.Options.ID != "" || job.Options.Unique != "" {
			return nil, invalid("the one at position %d has an ID or Unique, so leave it out", position)
		}
	}
	hash, err := hashOf(jobs, withSortedKeys)
	return &record{Ms: []int64{time.Now().UnixMilli()}, Count: len(jobs), List: listTag + hash}, err
}

// isSameList says whether the saved hash of the children matches this run's list. A hash from another language always
// matches, because each language writes JSON differently.
func isSameList(saved, own string, jobs []AddJob) bool {
	if strings.HasPrefix(saved, unsortedListTag) {
		hash, _ := hashOf(jobs, marshal)
		return saved == unsortedListTag+hash
	}
	return saved == own || !strings.HasPrefix(saved, listTag)
}

// hashOf returns a hash of the child jobs' queues, names and data, in order. textOf encodes the data.
func hashOf(jobs []AddJob, textOf func(any) ([]byte, *Error)) (string, *Error) {
	hash := sha256.New()
	for _, job := range jobs {
		data, err := textOf(job.Data)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(hash, "%q %q %s\n", job.Queue, job.Options.Name, data)
	}
	return fmt.Sprintf("%.16x", hash.Sum(nil)), nil
}

// withSortedKeys encodes data as JSON with sorted keys, so that the order of fields does not change a hash.
func withSortedKeys(data any) ([]byte, *Error) {
	text, problem := marshal(data)
	if problem != nil {
		return nil, problem
	}
	var plain any
	if problem := decode("the data of a child", text, &plain); problem != nil {
		return nil, problem
	}
	return marshal(plain)
}

// addChildren adds the step's child jobs in transactions, except those whose position is in isKnown.
func (a *attempt) addChildren(step string, jobs []AddJob, isKnown map[int]bool, trace trace) error {
	var adds changeList
	var positions []int
	atOnce := partsAtOnce
	for position, job := range jobs {
		// Parallel transactions may overtake each other, but the children of a group must keep their order.
		if job.Options.Group != "" {
			atOnce = 1
		}
		if isKnown[position] {
			continue
		}
		var add, parent object
		job.writeChange(&add, trace)
		a.isRunning().writeCondition(&parent)
		parent.string("step", step)
		parent.int("position", int64(position))
		add.child("parent", &parent)
		adds.addObject(&add)
		positions = append(positions, position)
	}
	if err := adds.err; err != nil {
		return err.after(fmt.Sprintf("Cannot add the children %q: ", step)).asMistake()
	}
	type part struct {
		from, to int
		err      error
	}
	for from := 0; from < len(positions); {
		var parts []*part
		for ; from < len(positions) && len(parts) < atOnce; from = parts[len(parts)-1].to {
			parts = append(parts, &part{from: from, to: adds.endOfPart(from, func(int) string { return "" })})
		}
		inParallel(parts, func(p *part) {
			what := fmt.Sprintf("the children %q (positions %d to %d)", step, positions[p.from], positions[p.to-1])
			p.err = a.write(what, adds.part(p.from, p.to).transactionOf(a.isRunning()))
		})
		for _, p := range parts {
			if p.err != nil {
				return p.err
			}
		}
	}
	return nil
}

func listChildren(ctx context.Context, c *caller, queue, id, step string) *Iterator[ChildInfo] {
	r := newRequest("GET", "/v1/jobs/*/*/children", queue, id).with("step", step)
	return newIterator[ChildInfo](ctx, c, r, "children", childrenPageSize)
}
