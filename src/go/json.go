// JSON in both directions. Requests are written as text, so that a value is encoded once, when its call is made.

package raftsidecar

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"time"
	"unicode/utf8"
)

// object builds a JSON object, and keeps the first error. Methods whose names begin with `maybe` leave out zero values.
type object struct {
	text []byte
	err  *Error
}

func (o *object) name(name string) {
	separator := byte(',')
	if len(o.text) == 0 {
		o.text, separator = make([]byte, 0, 128), '{'
	}
	o.text = append(append(append(o.text, separator, '"'), name...), '"', ':')
}

func (o *object) fail(err *Error) {
	if o.err == nil {
		o.err = err
	}
}

func (o *object) raw(name string, text []byte) {
	o.name(name)
	o.text = append(o.text, text...)
}

func (o *object) string(name, value string) {
	// The encoder would replace the bytes, so that two different names could become one.
	if !utf8.ValidString(value) {
		o.fail(invalid("Cannot send %q as `%s`: give valid UTF-8", value, name))
	}
	o.raw(name, quote(value))
}

func (o *object) int(name string, value int64) {
	o.name(name)
	o.text = strconv.AppendInt(o.text, value, 10)
}

func (o *object) bool(name string, value bool) {
	o.name(name)
	o.text = strconv.AppendBool(o.text, value)
}

func (o *object) value(name string, value any) {
	text, err := encode(value)
	o.fail(err)
	o.raw(name, text)
}

func (o *object) child(name string, child *object) {
	o.raw(name, o.absorb(child))
}

// absorb returns the text of a part, and takes over its error.
func (o *object) absorb(part *object) []byte {
	o.fail(part.err)
	return part.end()
}

func (o *object) list(name string, items [][]byte) {
	o.name(name)
	o.text = append(o.text, '[')
	for at, item := range items {
		if at > 0 {
			o.text = append(o.text, ',')
		}
		o.text = append(o.text, item...)
	}
	o.text = append(o.text, ']')
}

func (o *object) maybeString(name, value string) {
	if value != "" {
		o.string(name, value)
	}
}

func (o *object) maybeInt(name string, value int64) {
	if value != 0 {
		o.int(name, value)
	}
}

func (o *object) maybeTrue(name string, value bool) {
	if value {
		o.bool(name, true)
	}
}

func (o *object) maybeDuration(name string, value time.Duration) {
	if value == None {
		o.string(name, durationText(0))
	} else if value != 0 {
		o.string(name, durationText(value))
	}
}

// maybeDelay takes a negative delay for none, because a time from which it was calculated may have passed.
func (o *object) maybeDelay(name string, value time.Duration) {
	if value < 0 {
		value = None
	}
	o.maybeDuration(name, value)
}

func (o *object) maybeTime(name string, value time.Time) {
	if !value.IsZero() {
		o.string(name, timeText(value))
	}
}

func (o *object) end() []byte {
	if len(o.text) == 0 {
		return []byte("{}")
	}
	// A repeat must not write into the text of a request that is still on its way.
	return append(o.text[:len(o.text):len(o.text)], '}')
}

// durationText rounds up, so that nothing expires or starts early.
func durationText(duration time.Duration) string {
	milliseconds := duration.Milliseconds()
	if duration%time.Millisecond > 0 {
		milliseconds++
	}
	return strconv.FormatInt(milliseconds, 10) + "ms"
}

func timeText(at time.Time) string { return at.UTC().Format("2006-01-02T15:04:05.000Z") }

func quote(value string) []byte {
	for _, char := range []byte(value) {
		if char < ' ' || char > '~' || char == '"' || char == '\\' {
			text, _ := encode(value)
			return text
		}
	}
	return append(append(append(make([]byte, 0, len(value)+2), '"'), value...), '"')
}

// encode is like marshal, and refuses a value whose contents the JSON would lack.
func encode(value any) ([]byte, *Error) {
	text, failure := marshal(value)
	if !bytes.Contains(text, []byte("{}")) {
		return text, failure
	}
	if hidden := hiddenIn(reflect.ValueOf(value)); hidden != nil {
		const format = "Cannot send a value of the type %v, because it has no exported field, and would become {}: " +
			"use a map or a slice, or give the type a MarshalJSON"
		return nil, invalid(format, hidden)
	}
	return text, nil
}

// marshal returns one line. It does not escape HTML, which would make stored values longer.
func marshal(value any) (text []byte, failure *Error) {
	defer func() {
		if reason := recover(); reason != nil {
			failure = invalid("Cannot send a value of the type %T: its MarshalJSON panics: %v", value, reason)
		}
	}()
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		failure = invalid("Cannot send a value of the type %T as JSON: %v", value, err)
		failure.cause = err
		return nil, failure
	}
	return buffer.Bytes()[:buffer.Len()-1], nil
}

// decode reads a value of the application. A missing one leaves the target as it is.
func decode(what string, text []byte, target any) *Error {
	if len(text) == 0 {
		return nil
	}
	if raw, isRaw := target.(*json.RawMessage); isRaw {
		*raw = text
		return nil
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(target); err != nil {
		return &Error{Code: ErrWrongType, Message: fmt.Sprintf("Cannot read %s: %v", what, err), cause: err}
	}
	return nil
}

// parse reads an answer of the sidecar.
func parse(text []byte, target any, proposes bool) *Error {
	if err := json.Unmarshal(text, target); err != nil {
		return malformed(proposes, err)
	}
	return nil
}
