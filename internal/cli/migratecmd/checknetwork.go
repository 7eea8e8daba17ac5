package migratecmd

import (
	"context"

	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

// checkNetwork probes the peers of members[self] from this machine, and returns the problems. They
// are warnings, because the member may run in another network namespace than the command.
func checkNetwork(
	ctx context.Context, p netutil.Prober, members []*Member, self int,
) (f migration.Findings) {
	const check = "network"
	for i, m := range members {
		if i == self || m.status == nil { // the check "health" reports a member that is down
			continue
		}
		switch r := p.Probe(ctx, m.peerURLs...); {
		case r.Outcome == netutil.ConnectFailed:
			// One direction is enough for etcd, so such a cluster can look healthy.
			f.Add(check, migration.Warning, "member %s is running, but a new connection to its "+
				"peer port failed: %v: open the port, because Kvorum connects in both directions",
				m.Name, r.Err)
		case r.Outcome == netutil.LargePacketsLost:
			f.Add(check, migration.Warning, "large packets to member %s are lost: correct the MTU",
				m.Name)
		case r.Clock.Exceeds(netutil.MaxClockSkew):
			f.Add(check, migration.Warning, "the clock of member %s is %s the local one: check "+
				"the time synchronization", m.Name, netutil.DescribeOffset(r.Clock.Estimate))
		}
	}
	return f
}
