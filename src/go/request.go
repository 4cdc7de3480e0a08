// A request to the sidecar, before it has a node and a time-out.

package raftsidecar

import (
	"net/url"
	"strings"
)

type request struct {
	method, path string
	query        url.Values
	headers      map[string]string
	body         []byte
	contentType  string // JSON by default
	key          string // the idempotency key
	// node is set for a request that only one node can answer.
	node *node
	// isRead: the context may ask for a local read.
	isRead bool
	// isUrgent: it does not wait for one of the connections of ordinary calls.
	isUrgent bool
	// isLong: a repeat would begin a long search again, so one attempt gets all the time.
	isLong bool
	// hasNoTimeout: the route takes no `timeout`.
	hasNoTimeout bool
	// err says why the request cannot be sent.
	err *Error
}

// newRequest escapes each name, and puts it in place of the next * of the path.
func newRequest(method, path string, names ...string) *request {
	r := &request{method: method, isRead: method == "GET"}
	for _, name := range names {
		// An empty part would name another route.
		if name == "" {
			r.err = invalid("Cannot call %s %s with an empty name or id: give one", method, r.path+path)
		}
		before, after, _ := strings.Cut(path, "*")
		r.path, path = r.path+before+url.PathEscape(name), after
	}
	r.path += path
	return r
}

// with sets a parameter, unless the value is empty.
func (r *request) with(name, value string) *request {
	if value != "" {
		if r.query == nil {
			r.query = url.Values{}
		}
		r.query.Set(name, value)
	}
	return r
}

func (r *request) withHeader(name, value string) *request {
	if value != "" {
		if r.headers == nil {
			r.headers = map[string]string{}
		}
		r.headers[name] = value
	}
	if !isVisible(value) {
		r.err = invalid("Cannot send %q as %s: give only visible ASCII characters", value, name)
	}
	return r
}

func (r *request) withObject(body *object) *request {
	if r.body = body.end(); r.err == nil {
		r.err = body.err
	}
	return r
}

// withKey sets a key that the application has chosen, unless it is empty.
func (r *request) withKey(key string, maxLength int) *request {
	if !isVisible(key) || len(key) > maxLength {
		r.err = invalid("Cannot use %q as an idempotency key: give 1 to %d visible ASCII characters, without spaces", key, maxLength)
	}
	// A key that begins like a quoted string would be parsed as one, so it is quoted.
	if r.key = key; strings.HasPrefix(key, `"`) {
		r.key = string(quote(key))
	}
	return r
}

const maxKeyLength = 255

func (r *request) proposes() bool { return r.method != "GET" && !r.isRead }
