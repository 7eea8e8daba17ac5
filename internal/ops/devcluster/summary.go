package devcluster

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/ops/updir"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// ClientURLs returns the client URLs of the nodes as a comma-separated list.
func ClientURLs(nodes []NodeState) string {
	var urls []string
	for _, n := range nodes {
		urls = append(urls, n.Client)
	}
	return strings.Join(urls, ",")
}

// Summary returns the startup message, which lists the members' addresses and example commands.
// program is the name by which kvorum was invoked.
func Summary(dir string, nodes []NodeState, program string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\nA %d-node cluster is ready. Its data is in %s.\n\n", len(nodes), dir)
	var t terminal.Table
	t.Add("  NODE", "CLIENTS", "PEERS")
	for _, n := range nodes {
		if n.State == string(procs.Running) {
			t.Add("  "+n.Name, n.Client, n.Peer)
		} else {
			t.Add("  "+n.Name, n.State, "")
		}
	}
	t.Print(&b)
	first, last := nodes[0], nodes[len(nodes)-1]
	endpoints, where := "", ""
	if dir != updir.DefaultDir {
		endpoints = " --endpoints " + ClientURLs(nodes)
		where = " --dir " + dir
	}
	fmt.Fprintf(&b, "\nWeb console: %s/console/\n", first.Client)
	fmt.Fprintf(&b, "\n"+
		"From a second terminal, write to one member and read from another:\n")
	fmt.Fprintf(&b, "  curl -X PUT %s/kv/greeting -d hello\n", first.Client)
	fmt.Fprintf(&b, "  curl %s/kv/greeting\n", last.Client)
	fmt.Fprintf(&b, "  etcdctl --endpoints=%s get greeting\n", ClientURLs(nodes))
	fmt.Fprintf(&b, "  %s put greeting hi%s\n", program, endpoints)
	fmt.Fprintf(&b, "  %s status%s\n", program, endpoints)
	fmt.Fprintf(&b, "Kill a member and restart it:\n")
	fmt.Fprintf(&b, "  %s up kill %s%s\n", program, last.Name, where)
	fmt.Fprintf(&b, "  %s up start %s%s\n", program, last.Name, where)
	fmt.Fprintf(&b, "Press Ctrl-C to stop all members. Run \"%s up%s\" to restart the cluster.\n\n",
		program, where)
	return b.String()
}

// PrintStates prints the nodes' states as a table.
func PrintStates(out io.Writer, states []NodeState) {
	var t terminal.Table
	t.Add("NODE", "STATE", "PID", "CLIENTS", "PEERS")
	for _, s := range states {
		pid := "-"
		if s.PID != 0 {
			pid = fmt.Sprint(s.PID)
		}
		t.Add(s.Name, s.State, pid, s.Client, s.Peer)
	}
	t.Print(out)
	for _, s := range states {
		var faults []string
		for _, to := range slices.Sorted(maps.Keys(s.Links)) {
			faults = append(faults, to+" ("+s.Links[to]+")")
		}
		if len(faults) > 0 {
			fmt.Fprintf(out, "Faulty links from %s: %s\n", s.Name, strings.Join(faults, ", "))
		}
	}
}
