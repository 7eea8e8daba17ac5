// Package servecmd has the commands that configure or run a member, or recover its data directory.
// They belong together because a recovery can precede a start, in the same process.
//
// The gateway (proxy.go) forwards TCP connections to the members of a cluster, for clients that
// support only one address. It does not inspect traffic or run health checks: a member that fails
// to accept a connection is tried last for a while. Each connection is served by its own goroutine,
// and all of them have exited when Serve returns.
package servecmd
