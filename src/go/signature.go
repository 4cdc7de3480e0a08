// Checks that a request comes from the sidecar: Standard Webhooks, HMAC-SHA256 over ID.TIMESTAMP.CONTENT. The content is
// the body, or empty without one. A restored state is read as a stream, so there it is the value of `raft-position`.

package raftsidecar

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	signatureTolerance = 5 * time.Minute
	// While a secret is being replaced, there are two signatures. More than a few are never needed.
	maxSignatures = 16
)

var errMissingSecret = errors.New("The sidecar signs its requests, but the hooks have no secret, " +
	"so they accept requests from any program. Give this application the APP_SECRET of its sidecar.")

// secrets is empty when requests need no signature.
type secrets [][]byte

func secretsOf(text string) (keys secrets, _ error) {
	for _, secret := range strings.Fields(strings.ReplaceAll(text, ",", " ")) {
		key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimPrefix(secret, "whsec_"), "="))
		// The message must not show the secret.
		if err != nil || len(key) == 0 || !strings.HasPrefix(secret, "whsec_") {
			return nil, invalid("Cannot use the secret of the hooks: give whsec_ and base64")
		}
		keys = append(keys, key)
	}
	if text != "" && len(keys) == 0 {
		return nil, invalid("Cannot use a blank secret for the hooks: give whsec_ and base64")
	}
	return keys, nil
}

func (s secrets) check(header http.Header, content []byte) error {
	if len(s) == 0 {
		return nil
	}
	id, timestamp, signatures := header.Get("Webhook-Id"), header.Get("Webhook-Timestamp"), header.Get("Webhook-Signature")
	if id == "" || timestamp == "" || signatures == "" {
		return refusal(401, "The request is not signed: is APP_SECRET set for the sidecar?")
	}
	seconds, err := strconv.ParseUint(timestamp, 10, 40)
	if err != nil || time.Since(time.Unix(int64(seconds), 0)).Abs() > signatureTolerance {
		return refusal(401, "The request was not signed within the last five minutes: are the clocks right?")
	}
	for _, key := range s {
		hash := hmac.New(sha256.New, key)
		hash.Write([]byte(id + "." + timestamp + "."))
		hash.Write(content)
		wanted := "v1," + base64.StdEncoding.EncodeToString(hash.Sum(nil))
		for _, given := range strings.SplitN(signatures, " ", maxSignatures+1) {
			if hmac.Equal([]byte(given), []byte(wanted)) {
				return nil
			}
		}
	}
	return refusal(401, "The signature does not match the secret")
}
