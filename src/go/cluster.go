// The current state of the cluster. These calls are not repeated.

package raftsidecar

import (
	"context"
	"encoding/json"
)

// Leader is the node that leads.
type Leader struct {
	ID   string `json:"id"`
	Term int64  `json:"term"`
	// Self says that it is the node that has answered, and that a quorum has recently confirmed it.
	Self         bool   `json:"self"`
	AppURL       string `json:"appUrl"`
	FencingToken int64  `json:"fencingToken"`
}

// Leader returns ErrNoLeader when the node knows none.
func (c *Client) Leader(ctx context.Context) (leader Leader, _ error) {
	err := c.caller.askNow(ctx, "/v1/leader", nowTimeout, &leader)
	return leader, err.orNil()
}

// IsLeader says whether the node that answers leads.
func (c *Client) IsLeader(ctx context.Context) (bool, error) {
	var leader Leader
	err := c.caller.askNow(ctx, "/v1/leader", nowTimeout, &leader)
	if err.has(ErrNoLeader) {
		return false, nil
	}
	return leader.Self, err.orNil()
}

// Status returns the answer of GET /v1/status.
func (c *Client) Status(ctx context.Context) (status json.RawMessage, _ error) {
	err := c.caller.askNow(ctx, "/v1/status", nowTimeout, &status)
	return status, err.orNil()
}
