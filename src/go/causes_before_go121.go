//go:build !go1.21

// Replaces causes.go for releases of Go that lack its functions. Only Reason explains the end of a context there.

package raftsidecar

import (
	"context"
	"time"
)

func withCancelCause(parent context.Context) (context.Context, func(cause error)) {
	ctx, cancel := context.WithCancel(parent)
	return ctx, func(error) { cancel() }
}

func withDeadlineCause(parent context.Context, deadline time.Time, _ error) (context.Context, context.CancelFunc) {
	return context.WithDeadline(parent, deadline)
}
