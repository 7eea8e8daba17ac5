package fault

import (
	"fmt"
	"testing"

	"github.com/kvorum/kvorum/lab/faults"
)

// unusedMAC is a hardware address that no interface has.
const unusedMAC = "02:00:00:00:00:fe"

// bridged is a LAN built from network namespaces: one for each member and one for the bridges.
//
//	m1 [eth0 10.77.0.1] ---- v1 \
//	m2 [eth0 10.77.0.2] ---- v2 -- br0   br1: the other side of a partition
//	m3 [eth0 10.77.0.3] ---- v3 /
type bridged struct {
	*faults.Hosts
	size int
	// blocked holds the one-way partitions: blocked[from] lists the members that receive nothing
	// from member from.
	blocked map[int][]int
}

// newBridged creates a network and removes it when the test ends.
func newBridged(t *testing.T, size int) *bridged {
	t.Helper()
	h, err := faults.NewHosts(size)
	if err != nil {
		t.Skipf("SKIPPED: %v; NOT tested here: that a minority rejects requests, the majority "+
			"continues, and healing causes no disruption", err)
	}
	t.Cleanup(h.Close)
	l := &bridged{Hosts: h, size: size, blocked: map[int][]int{}}
	t.Cleanup(func() { _ = l.IP("netns delete " + l.hub()) })
	must(t, l.build())
	return l
}

func (l *bridged) hub() string            { return l.Name() + "hub" }
func (l *bridged) port(member int) string { return fmt.Sprintf("v%d", member+1) }

func (l *bridged) build() error {
	hub := "-n " + l.hub()
	if err := l.IP("netns add " + l.hub()); err != nil {
		return err
	}
	for _, bridge := range []string{"br0", "br1"} {
		if err := l.IP(hub+" link add "+bridge+" type bridge", hub+" link set "+bridge+
			" up"); err != nil {
			return err
		}
	}
	for m := range l.size {
		ns, port := l.Namespace(m), l.port(m)
		err := l.IP(hub+" link add "+port+" type veth peer name eth0 netns "+ns,
			hub+" link set "+port+" master br0 up",
			"-n "+ns+" addr add "+l.Address(m)+"/24 dev eth0",
			"-n "+ns+" link set eth0 up")
		if err != nil {
			return err
		}
	}
	return nil
}

// split moves members to the other side of a partition.
func (l *bridged) split(minority []int) error {
	for _, m := range minority {
		if err := l.IP("-n " + l.hub() + " link set " + l.port(m) + " master br1"); err != nil {
			return err
		}
	}
	return nil
}

// block drops all packets from one member to another by sending them to an unused hardware address.
// The opposite direction is unaffected.
func (l *bridged) block(from, to int) error {
	l.blocked[from] = append(l.blocked[from], to)
	return l.IP(fmt.Sprintf("-n %s neigh replace %s lladdr %s dev eth0 nud permanent",
		l.Namespace(from), l.Address(to), unusedMAC))
}

// heal undoes split and block.
func (l *bridged) heal() error {
	for m := range l.size {
		if err := l.IP("-n " + l.hub() + " link set " + l.port(m) + " master br0"); err != nil {
			return err
		}
	}
	for from, all := range l.blocked {
		for _, to := range all {
			if err := l.IP(fmt.Sprintf("-n %s neigh del %s dev eth0", l.Namespace(from),
				l.Address(to))); err != nil {
				return err
			}
		}
	}
	clear(l.blocked)
	return nil
}
