// The nodes that a client may call, its connections to them, and the one that it uses at the moment.

package raftsidecar

import (
	"context"
	"encoding/base64"
	"errors"
	"net"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"time"
)

const (
	defaultURL = "http://127.0.0.1:4001"
	// Further ordinary calls wait for a connection.
	maxConnections = 64
	// The sidecar closes an idle connection after 75 s, and a request must not meet that close.
	maxIdle = time.Minute
)

type node struct {
	address       string // without a password, for messages
	base          string
	socketPath    string // empty over TCP
	authorization string
	transport     http.RoundTripper
	isOwn         bool // whether the transport is that of this package
	connections   chan struct{}
}

type nodes struct {
	all     []*node
	current atomic.Int64
}

func newNodes(options Options) (*nodes, error) {
	addresses := addressesIn(append([]string{options.URL}, options.URLs...)...)
	if len(addresses) == 0 {
		addresses = addressesIn(os.Getenv("RAFT_SIDECAR_URL"))
	}
	if len(addresses) == 0 {
		addresses = []string{defaultURL}
	}
	if options.Token != "" && !isVisible(options.Token) {
		return nil, invalid("Cannot use this token: give only visible ASCII characters, without a line break")
	}
	result := &nodes{}
	for _, address := range addresses {
		one, err := newNode(address, options)
		if err != nil {
			return nil, err
		}
		result.all = append(result.all, one)
	}
	return result, nil
}

// addressesIn returns each address once. A comma within a password or the path of a socket separates nothing.
func addressesIn(texts ...string) (addresses []string) {
	const hostAndPort = `(?:[\w.-]+|\[[\da-fA-F:.]+\]):\d+`
	separator := regexp.MustCompile(`(?i)[,\s]+(https?://|unix:|` + hostAndPort + `/*(?:[,\s\x00]|$))`)
	separated := strings.Join(texts, "\x00")
	// A match may include the next separator, so one pass does not find all.
	for separator.MatchString(separated) {
		separated = separator.ReplaceAllString(separated, "\x00$1")
	}
	lacksScheme := regexp.MustCompile(`^` + hostAndPort + `$`)
	isKnown := map[string]bool{"": true}
	for _, address := range strings.Split(separated, "\x00") {
		address = strings.TrimRight(strings.Trim(address, ", \t\r\n"), "/")
		// API_LISTEN is written as host:port, so people give that to a client, too.
		if lacksScheme.MatchString(address) && !strings.HasPrefix(address, "unix:") {
			address = "http://" + address
		}
		if !isKnown[address] {
			isKnown[address], addresses = true, append(addresses, address)
		}
	}
	return addresses
}

func newNode(address string, options Options) (*node, error) {
	one := &node{address: address, transport: options.Transport, connections: make(chan struct{}, maxConnections)}
	dial := dialTCP
	if path := strings.TrimPrefix(address, "unix:"); path != address && path != "" {
		if options.Transport != nil {
			return nil, invalid("Cannot reach a unix socket with Transport: leave out one of them")
		}
		one.base, one.socketPath = "http://localhost", path
		dialer := &net.Dialer{Timeout: longestAttempt}
		dial = func(ctx context.Context, _, _ string) (net.Conn, error) { return dialer.DialContext(ctx, "unix", path) }
	} else {
		target, err := url.Parse(address)
		if err != nil || target.Scheme != "http" && target.Scheme != "https" || target.Hostname() == "" ||
			strings.Trim(target.Path, "/") != "" && options.Transport == nil || strings.Contains(target.Host, ",") {
			shown := regexp.MustCompile(`[^/]*@`).ReplaceAllString(address, "")
			const wanted = "give http://host:port or unix:/path for each node, in URL or RAFT_SIDECAR_URL"
			return nil, invalid("Cannot reach a sidecar at %q: %s", shown, wanted)
		}
		if user := target.User; user != nil {
			password, _ := user.Password()
			one.authorization = "Basic " + base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password))
		}
		one.base = target.Scheme + "://" + target.Host + strings.TrimRight(target.EscapedPath(), "/")
		one.address = one.base
	}
	token := options.Token
	// A password in the URL needs the same header.
	if token == "" && one.authorization == "" {
		token = tokenOfService()
	}
	if token != "" {
		one.authorization = "Bearer " + token
	}
	if one.isOwn = one.transport == nil; one.isOwn {
		one.transport = &http.Transport{
			DialContext:         dial,
			MaxIdleConnsPerHost: 2 * maxConnections,
			IdleConnTimeout:     maxIdle,
			TLSHandshakeTimeout: longestAttempt,
			DisableCompression:  true,
			ReadBufferSize:      32 << 10,
			WriteBufferSize:     32 << 10,
		}
	}
	return one, nil
}

// dialTCP replaces a connection that gets no answer within a second. The kernel would keep trying a Pod that has ended,
// also when the address already leads to a new one. The last try waits, because the network may only be slow.
func dialTCP(ctx context.Context, network, address string) (net.Conn, error) {
	for try := 0; try < 3; try++ {
		connection, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, network, address)
		if failure := net.Error(nil); !errors.As(err, &failure) || !failure.Timeout() {
			return connection, err
		}
	}
	return (&net.Dialer{Timeout: longestAttempt}).DialContext(ctx, network, address)
}

func isVisible(text string) bool {
	return strings.IndexFunc(text, func(char rune) bool { return char < '!' || char > '~' }) < 0
}

func (n *nodes) areSeveral() bool { return len(n.all) > 1 }

func (n *nodes) pick() *node { return n.all[n.current.Load()] }

// leave moves on to the next node. Calls that fail together move only once.
func (n *nodes) leave(failed *node) {
	if at := n.current.Load(); n.all[at] == failed {
		n.current.CompareAndSwap(at, (at+1)%int64(len(n.all)))
	}
}

func (n *nodes) closeIdleConnections() {
	for _, one := range n.all {
		if one.isOwn {
			one.transport.(*http.Transport).CloseIdleConnections()
		}
	}
}
