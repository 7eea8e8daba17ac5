// Package daemon runs a member as the main task of a process. Run sets up logging, opens the member
// (package node) and waits until it stops. The package also manages process-wide settings: garbage
// collection, timer slack, signals and systemd notification. Only commands use it, never a program
// that embeds a member.
//
// Run starts one goroutine to manage memory, which exits before it returns. It starts another to
// open the member and, with --stop-with-stdin, one that reads standard input. In a container, one
// more serves health probes.
package daemon
