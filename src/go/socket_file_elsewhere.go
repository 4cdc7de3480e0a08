//go:build !unix

package raftsidecar

// socketFileAt identifies no file on a system without inodes, so a session pings there.
func socketFileAt(string) string { return "" }
