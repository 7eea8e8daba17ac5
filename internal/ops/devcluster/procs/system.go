package procs

import (
	"fmt"
	"strings"
)

// readyMarker is a substring of the line that a member logs when it is ready. Operators'
// scripts wait for the same text.
const readyMarker = "ready to serve client requests"

// System is a server program that takes etcd's flags.
type System struct {
	// Name is used in reports, directory names and log file names.
	Name string
	// Command is the executable with the arguments that come before the flags.
	Command []string
	// Extra are additional flags for this system only.
	Extra []string
}

// Etcd returns the system whose executable is an etcd server.
func Etcd(binary string) System { return System{Name: "etcd", Command: []string{binary}} }

// Kvorum returns the system whose executable is kvorum.
func Kvorum(binary string) System {
	return System{Name: "kvorum", Command: []string{binary, "serve"}}
}

// peersFlag renders the value of --initial-cluster.
func peersFlag(members []*Member) string {
	parts := make([]string, 0, len(members))
	for _, m := range members {
		parts = append(parts, fmt.Sprintf("%s=http://%s", m.Name, m.Peer))
	}
	return strings.Join(parts, ",")
}

// flags renders the command line of one member, without the executable.
func (s System) flags(m *Member, initialCluster, token, state string) []string {
	args := append([]string{}, s.Command[1:]...)
	args = append(args,
		"--name="+m.Name,
		"--data-dir="+m.Dir,
		"--listen-client-urls=http://"+m.Client,
		"--advertise-client-urls=http://"+m.Client,
		"--listen-peer-urls=http://"+m.Peer,
		"--initial-advertise-peer-urls=http://"+m.Peer,
		"--initial-cluster="+initialCluster,
		"--initial-cluster-token="+token,
		"--initial-cluster-state="+state,
	)
	return append(args, s.Extra...)
}
