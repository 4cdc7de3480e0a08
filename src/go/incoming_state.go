// The body of a restore, checked against the header raft-length. A proxy or a middleware can shorten a body without an
// error. Restore may stop reading early, as json.Decoder does, and cannot be undone. So it gets only a checked state.

package raftsidecar

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"strconv"
)

// A larger state is streamed, because the sidecar's timeout would otherwise apply to the whole of Restore.
const maxStateInMemoryBytes = 32 << 20

// receiveState calls use with the state, unless its length is known to be wrong. If that shows only while use reads
// the state, it gets an error instead of the end.
func receiveState(r *http.Request, use func(state io.Reader) error) error {
	length, err := strconv.ParseUint(r.Header.Get("Raft-Length"), 10, 53)
	if err != nil {
		return refusal(400, "The header raft-length is not a number of bytes")
	}
	body := bufio.NewReader(&countedBody{body: r.Body, length: length})
	// Package http enforces Content-Length. The first byte shows whether a middleware has consumed the body.
	if length > maxStateInMemoryBytes && r.ContentLength == int64(length) {
		if _, err := body.Peek(1); err != nil {
			return err
		}
		return useWhole(body, use)
	}
	state, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	return use(bytes.NewReader(state))
}

// useWhole reads what use has left, so that the sidecar can read the answer.
func useWhole(body io.Reader, use func(state io.Reader) error) error {
	if err := use(body); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, body)
	return err
}

// countedBody ends with a refusal unless it has had exactly length bytes.
type countedBody struct {
	body      io.Reader
	length    uint64
	readBytes uint64
}

func (c *countedBody) Read(part []byte) (int, error) {
	count, err := c.body.Read(part)
	c.readBytes += uint64(count)
	if err == nil && c.readBytes <= c.length {
		return count, nil
	}
	rest, _ := io.Copy(io.Discard, c.body)
	if c.readBytes += uint64(rest); c.readBytes == c.length {
		return count, io.EOF
	}
	const format = "Cannot restore the snapshot: %d bytes have arrived, but raft-length is %d. " +
		"Let no middleware or proxy read or change the body."
	return 0, refusal(400, format, c.readBytes, c.length)
}
