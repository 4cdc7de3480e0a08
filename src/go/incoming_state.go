// The body of a restore, checked against the header raft-length. A proxy or a middleware can shorten a body without an
// error. Restore may stop reading early, as json.Decoder does, and cannot be undone. So the state is received first.

package raftsidecar

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
)

// A larger state waits in a temporary file.
const maxStateInMemoryBytes = 32 << 20

// receiveState calls use with the state, unless its length is wrong.
func receiveState(r *http.Request, use func(state io.Reader) error) error {
	// A node of release 0.9 sends no length.
	if len(r.Header.Values("Raft-Length")) == 0 {
		if err := use(r.Body); err != nil {
			return err
		}
		_, err := io.Copy(io.Discard, r.Body)
		return err
	}
	length, err := strconv.ParseUint(r.Header.Get("Raft-Length"), 10, 53)
	if err != nil {
		return refusal(400, "The header raft-length is not a number of bytes")
	}
	var state io.ReadWriter = new(bytes.Buffer)
	if length > maxStateInMemoryBytes {
		// Many containers have no writable directory. The state then stays in memory.
		if file, err := os.CreateTemp("", "raft-snapshot-"); err == nil {
			// Without a name, a crash leaves no copy of the state. Windows removes only a closed file.
			if os.Remove(file.Name()) != nil {
				defer os.Remove(file.Name())
			}
			defer file.Close()
			state = file
		}
	}
	body := &countedBody{body: r.Body}
	_, err = io.Copy(state, io.LimitReader(body, int64(length)))
	// The rest is read and dropped, so that the sender can read the answer.
	io.Copy(io.Discard, body)
	if body.readBytes != length {
		const format = "Cannot restore the snapshot: %d bytes have arrived, but raft-length is %d. " +
			"Let no middleware or proxy read or change the body."
		return refusal(400, format, body.readBytes, length)
	}
	if file, isFile := state.(*os.File); isFile && err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err != nil {
		return fmt.Errorf("Cannot save the snapshot before Restore: %w. Set TMPDIR to a directory with room for it", err)
	}
	return use(state)
}

// countedBody ends at any error, such as that of a body that a middleware has closed. The count then shows the loss.
type countedBody struct {
	body      io.Reader
	readBytes uint64
}

func (c *countedBody) Read(part []byte) (int, error) {
	count, err := c.body.Read(part)
	c.readBytes += uint64(count)
	if err != nil {
		err = io.EOF
	}
	return count, err
}
