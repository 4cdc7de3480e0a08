// Shows how to test your own hooks with a real node.

package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"raft-sidecar.invalid/raftsidecar"
	"raft-sidecar.invalid/raftsidecar/sidecartest"
)

type Booking struct {
	User  string `json:"user"`
	Count int    `json:"count"`
}

func newSeats(secret string) (http.Handler, error) {
	seats := map[string]int{}
	return raftsidecar.NewHooks(raftsidecar.HooksOptions{
		Secret:  secret,
		Version: 2,
		Apply: func(_ context.Context, command raftsidecar.Command) (any, error) {
			var booking Booking
			if err := command.Decode(&booking); err != nil {
				return "invalid", nil // an error would stop the delivery of all commands
			}
			limit := 10
			if command.Version >= 2 {
				limit = 4
			}
			if booking.Count > limit {
				return "too many", nil
			}
			seats[booking.User] = booking.Count
			return "booked", nil
		},
		Digest: func(context.Context) (string, error) {
			text, err := json.Marshal(seats)
			return fmt.Sprintf("%x", sha256.Sum256(text)), err
		},
	})
}

func book(ctx context.Context, raft *raftsidecar.Client, booking Booking) (string, error) {
	applied, err := raftsidecar.Propose[string](ctx, raft, booking, raftsidecar.ProposeOptions{Version: 2})
	return applied.Result, err
}

func TestSeats(t *testing.T) {
	server := httptest.NewUnstartedServer(nil)
	t.Cleanup(server.Close)
	ctx, node := context.Background(), sidecartest.StartWithHooks(t, server.Listener.Addr().(*net.TCPAddr).Port, "/raft")
	server.Config.Handler = must(newSeats(node.Secret))
	server.Start()
	expect(t, must(book(ctx, node.Client, Booking{"ada", 4})), "booked")
	expect(t, must(book(ctx, node.Client, Booking{"bob", 5})), "too many")
}
