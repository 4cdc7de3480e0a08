// Reads the usual forms of the most frequent answers without reflection, which would take a quarter of the client's
// time. Every other text goes to package json.

package raftsidecar

import (
	"bytes"
	"encoding/json"
	"time"
)

// cursor stops for good at the first thing that it does not expect.
type cursor struct {
	rest      []byte
	isUnusual bool
}

func (c *cursor) accept(text string) bool {
	if len(c.rest) < len(text) || string(c.rest[:len(text)]) != text {
		return false
	}
	c.rest = c.rest[len(text):]
	return true
}

func (c *cursor) expect(text string) { c.isUnusual = !c.accept(text) || c.isUnusual }

// numberAfter reads a whole number that is not negative.
func (c *cursor) numberAfter(text string) (number int64) {
	c.expect(text)
	digits := 0
	for ; digits < len(c.rest) && digits < 18 && c.rest[digits] >= '0' && c.rest[digits] <= '9'; digits++ {
		number = 10*number + int64(c.rest[digits]-'0')
	}
	c.rest, c.isUnusual = c.rest[digits:], c.isUnusual || digits == 0
	return number
}

// stringAfter reads a string without escapes.
func (c *cursor) stringAfter(text string) string {
	c.expect(text)
	c.expect(`"`)
	value, rest, isClosed := bytes.Cut(c.rest, []byte(`"`))
	c.rest, c.isUnusual = rest, c.isUnusual || !isClosed || bytes.IndexByte(value, '\\') >= 0
	return string(value)
}

// value returns the next value of a list or an object, in a text that is valid JSON.
func (c *cursor) value() []byte {
	depth, isInString := 0, false
	for at := 0; at < len(c.rest); at++ {
		switch char := c.rest[at]; {
		case char == '\\':
			at++
		case char == '"':
			isInString = !isInString
		case isInString:
		case char == '{' || char == '[':
			depth++
		case depth == 0 && (char == ',' || char == '}' || char == ']'):
			value := c.rest[:at:at]
			c.rest, c.isUnusual = c.rest[at:], c.isUnusual || at == 0
			return value
		case char == '}' || char == ']':
			depth--
		}
	}
	c.isUnusual = true
	return nil
}

func (c *cursor) endsWith(text string) bool {
	return c.accept(text) && len(c.rest) == 0 && !c.isUnusual
}

// parseResults reads the answer to a batch.
func parseResults(text []byte) (results []json.RawMessage, _ *Error) {
	c := cursor{rest: text}
	for hasMore := json.Valid(text) && c.accept(`{"results":[`); hasMore; hasMore = c.accept(",") && !c.isUnusual {
		results = append(results, c.value())
	}
	if results != nil && c.endsWith("]}") {
		return results, nil
	}
	var answer struct{ Results []json.RawMessage }
	err := parse(text, &answer, true)
	return answer.Results, err
}

// parseTransaction has a quick way for one add or one finish.
func parseTransaction(text []byte) (TransactionResult, *Error) {
	c, one := cursor{rest: text}, ChangeResult{}
	index := c.numberAfter(`{"succeeded":true,"index":`)
	if c.expect(`,"results":[{`); c.accept(`"id":`) {
		one.ID = c.stringAfter("")
		c.accept(`,"existed":false`)
	}
	if c.endsWith("}]}") {
		return TransactionResult{Succeeded: true, Index: index, Results: []ChangeResult{one}}, nil
	}
	var result TransactionResult
	err := parse(text, &result, true)
	return result, err
}

// assignment is the event `job` of a session.
type assignment struct {
	RawJob
	Waits       []wait
	LastAttempt bool
	// RunLeftMs is nil while the default of maxRun applies.
	RunLeftMs *int64
}

// parseJob has a quick way for a job without a name, a parent and meta.
func parseJob(text []byte) (*assignment, *Error) {
	c, job := cursor{rest: text}, &assignment{}
	job.Queue, job.ID = c.stringAfter(`{"queue":`), c.stringAfter(`,"id":`)
	job.Token, job.Attempt = c.numberAfter(`,"token":`), int(c.numberAfter(`,"attempt":`))
	if !c.accept(`,"group":null`) {
		job.Group = c.stringAfter(`,"group":`)
	}
	if c.accept(`,"addedAt":`) {
		addedAt, err := time.Parse(time.RFC3339, c.stringAfter(""))
		job.AddedAt, c.isUnusual = &addedAt, c.isUnusual || err != nil
	}
	if c.accept(`,"runLeftMs":`) {
		job.RunLeftMs = Ptr(c.numberAfter(""))
	}
	job.LastAttempt = c.accept(`,"lastAttempt":true`)
	if c.expect(`,"data":`); !c.isUnusual {
		if job.Data = c.value(); c.endsWith("}") {
			return job, nil
		}
	}
	job = &assignment{}
	return job, parse(text, job, false)
}
