// Checks that a request comes from the sidecar: Standard Webhooks, HMAC-SHA256 over ID.TIMESTAMP.CONTENT. The content is
// the body, or empty without one. A restored state is read as a stream, so there it is the value of `raft-position`.

package raftsidecar

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	signatureTolerance = 5 * time.Minute
	// While a secret is being replaced, there are two signatures. More than a few are never needed.
	maxSignatures = 16
)

// Several hooks sign the same content, so only the end of the id tells them apart. That of a batch has two indexes.
var idEnds = map[string]*regexp.Regexp{
	"apply":      regexp.MustCompile(`-(probe|\d+)-\d+$`),
	"position":   regexp.MustCompile(`-position(-\d+)+$`),
	"digest":     regexp.MustCompile(`-digest(-\d+)+$`),
	"snapshot":   regexp.MustCompile(`-snapshot(-\d+)+$`),
	"restore":    regexp.MustCompile(`-restore(-\d+)+$`),
	"leadership": regexp.MustCompile(`-leadership(-\d+)+$`),
}

type signatureCheck struct {
	// keys is empty when requests need no signature.
	keys [][]byte

	mutex sync.Mutex
	// snapshotIDs has the ids that have read or replaced the state, each with the time at which its signature expires.
	snapshotIDs map[string]time.Time
}

func keysOf(options HooksOptions) (keys [][]byte, _ error) {
	text := options.Secret
	if options.NoSecret {
		if text != "" {
			return nil, invalid("Cannot create the hooks with both Secret and NoSecret: set only one of them")
		}
		return nil, nil
	}
	if text == "" {
		text = secretOfEnvironment()
	}
	for _, secret := range strings.Fields(strings.ReplaceAll(text, ",", " ")) {
		key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimPrefix(secret, "whsec_"), "="))
		// The message must not show the secret.
		if err != nil || len(key) == 0 || !strings.HasPrefix(secret, "whsec_") {
			return nil, invalid("Cannot use the secret of the hooks: give whsec_ and base64")
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, invalid("Cannot create the hooks without a secret: set APP_SECRET to that of the node, " +
			"which begins with whsec_. To let any program read and replace the state, set NoSecret")
	}
	return keys, nil
}

func (s *signatureCheck) check(hook string, header http.Header, content []byte) error {
	if len(s.keys) == 0 {
		return nil
	}
	id, timestamp, signatures := header.Get("Webhook-Id"), header.Get("Webhook-Timestamp"), header.Get("Webhook-Signature")
	if id == "" || timestamp == "" || signatures == "" {
		return refusal(401, "The request is not signed: is APP_SECRET set for the sidecar?")
	}
	seconds, err := strconv.ParseUint(timestamp, 10, 40)
	signedAt := time.Unix(int64(seconds), 0)
	if err != nil || time.Since(signedAt).Abs() > signatureTolerance {
		return refusal(401, "The request was not signed within the last five minutes: are the clocks right?")
	}
	if !s.matches(id+"."+timestamp+".", content, signatures) {
		return refusal(401, "The signature does not match the secret")
	}
	if !idEnds[hook].MatchString(id) {
		return refusal(401, "The signature is for another hook")
	}
	if hook == "snapshot" {
		return s.useOnce(id, signedAt.Add(signatureTolerance))
	}
	// A node of the previous release retries a restore under the same id.
	if hook == "restore" {
		return s.useOnce(id+"."+timestamp, signedAt.Add(signatureTolerance))
	}
	return nil
}

func (s *signatureCheck) matches(head string, content []byte, signatures string) bool {
	for _, key := range s.keys {
		hash := hmac.New(sha256.New, key)
		hash.Write([]byte(head))
		hash.Write(content)
		wanted := "v1," + base64.StdEncoding.EncodeToString(hash.Sum(nil))
		for _, given := range strings.SplitN(signatures, " ", maxSignatures+1) {
			if hmac.Equal([]byte(given), []byte(wanted)) {
				return true
			}
		}
	}
	return false
}

// useOnce keeps the headers in a proxy's log from reading or replacing the state.
func (s *signatureCheck) useOnce(id string, expiry time.Time) error {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if _, isUsed := s.snapshotIDs[id]; isUsed {
		return refusal(401, "The signature has already been used")
	}
	for used, end := range s.snapshotIDs {
		if time.Now().After(end) {
			delete(s.snapshotIDs, used)
		}
	}
	s.snapshotIDs[id] = expiry
	return nil
}
