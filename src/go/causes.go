//go:build go1.21

// Contexts whose ends context.Cause explains.

package raftsidecar

import (
	"context"
	"time"
)

func withCancelCause(parent context.Context) (context.Context, func(cause error)) {
	return context.WithCancelCause(parent)
}

func withDeadlineCause(parent context.Context, deadline time.Time, cause error) (context.Context, context.CancelFunc) {
	return context.WithDeadlineCause(parent, deadline, cause)
}
