// The errors of a node of release 0.8 or earlier lack Reason and Field. This file derives both from the error's
// message. No other code may decide by the text of a node's error.

package raftsidecar

import (
	"regexp"
	"strings"
)

var unknownFieldText = regexp.MustCompile(`unknown field "(\w*)` +
	"|`(waits/\\d+/messages)`: it schema is false|does not offer the query parameter `(\\w+)`")

// reasonInText derives an error's Reason and Field from its message, for a node of release 0.8 or earlier.
func reasonInText(problem *Error) (reason, field string) {
	if problem.has("not-found") && problem.Message == "There is nothing at this path." {
		return "unknown-path", ""
	}
	if !problem.isInvalid() {
		return "", ""
	}
	if found := unknownFieldText.FindStringSubmatch(problem.Message); found != nil {
		return "unknown-field", strings.Join(found[1:], "")
	}
	if strings.Contains(problem.Message, "`retryIn`") {
		return "wrong-value", "retryIn"
	}
	return "", ""
}
