// Decides whether a session can do without pings, and translates the sidecar's clock. Without pings, the sidecar takes
// the end of the connection for the death of this process. That is true only on one machine, with no proxy in between.

package raftsidecar

import (
	"os"
	"runtime"
	"time"
)

// A sidecar confirms a session for at most this time.
const lifetime = 7500 * time.Millisecond

// greeting is the first event of a session.
type greeting struct {
	ID         string
	Pings      bool
	NowMs      float64
	UnixMs     int64
	Host       string
	ClientPort int64
	SocketFile string
}

func (g greeting) isDirect(s *stream) bool {
	// A sidecar in WSL has the name of its Windows machine, but another clock.
	if runtime.GOOS == "windows" {
		return false
	}
	port := s.exchange.localPort.Load()
	if port == 0 && (g.SocketFile == "" || g.SocketFile != socketFileAt(s.exchange.node.socketPath)) {
		return false
	}
	header := s.response.Header
	host, err := os.Hostname()
	return err == nil && g.Host == host && g.ClientPort == port && header.Get("Via") == "" && header.Get("Server") == ""
}

// clockStart is when the sidecar's clock was at zero, or earlier. Package time hides the value of the monotonic clock,
// so the wall clock says when the greeting was sent. Otherwise the time for opening the stream would shorten every lock.
func (g greeting) clockStart(asked time.Time) time.Time {
	read := time.Now()
	// Both readings of the wall clock are rounded down.
	sent := read.Add(-time.Duration(read.UnixMilli()-g.UnixMs+1) * time.Millisecond)
	if sent.Before(asked) || !sent.Before(read) {
		sent = asked
	}
	return sent.Add(-milliseconds(g.NowMs))
}

// ownTime translates the time of an `alive` event. A time beyond the lifetime shows that the sidecar's clock has jumped
// ahead. On macOS, it counts the time for which the computer sleeps, and the monotonic clock of Go does not.
func (c *connection) ownTime(untilMs float64) time.Time {
	now := time.Now()
	left := c.clockStart.Add(milliseconds(untilMs)).Sub(now)
	if left > lifetime {
		c.clockStart, left = c.clockStart.Add(lifetime-left), lifetime
	}
	// The result counts from now, because the wall clock may have been set since the greeting.
	return now.Add(left)
}

func milliseconds(count float64) time.Duration {
	return time.Duration(count * float64(time.Millisecond))
}
