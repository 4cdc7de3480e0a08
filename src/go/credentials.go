// The secrets that systemd hands to a service, as with `LoadCredential=API_TOKEN:…`.

package raftsidecar

import (
	"os"
	"path/filepath"
	"strings"
)

// tokenOfService is empty without the credential. A node with tokens then says that the token is missing.
func tokenOfService() string {
	// A credential of this name may be meant for another API, and must not make every request invalid.
	if token := credential("API_TOKEN"); len(token) >= 16 && len(token) <= 512 && isVisible(token) {
		return token
	}
	return ""
}

// secretOfEnvironment accepts only the form of a sidecar's secret, because frameworks also use the name APP_SECRET.
func secretOfEnvironment() string {
	for _, text := range []string{strings.TrimSpace(os.Getenv("APP_SECRET")), credential("APP_SECRET")} {
		if strings.HasPrefix(text, "whsec_") {
			return text
		}
	}
	return ""
}

// credential is empty when the process has none of this name. Like the node, it ignores a byte order mark.
func credential(name string) string {
	directory := os.Getenv("CREDENTIALS_DIRECTORY")
	if directory == "" {
		return ""
	}
	content, _ := os.ReadFile(filepath.Join(directory, name))
	return strings.TrimSpace(strings.TrimPrefix(string(content), "\uFEFF"))
}
