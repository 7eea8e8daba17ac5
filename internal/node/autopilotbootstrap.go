package node

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/server/autopilot"
)

// initialProbeInterval is the delay between two rounds of probes of the initial members.
const initialProbeInterval = 100 * time.Millisecond

// evidence is what one initial member shows about the cluster.
type evidence int

const (
	// noEvidence: the member is down, or its member list may be outdated.
	noEvidence evidence = iota
	// memberIsNew: the member has no data, or its cluster has never been used.
	memberIsNew
	// neverStarted: a quorum confirms that no member has run at this member's address.
	neverStarted
	// startedBefore: a member has run at this member's address.
	startedBefore
)

// awaitInitialMembers delays the bootstrap of a cluster until every initial member has shown that
// the cluster is new. A member that is down may hold the only copy of the data, and a majority of
// wiped members would outvote it (invariant R45).
func (e joiner) awaitInitialMembers(ctx context.Context, l *listeners) error {
	began := time.Now()
	for logged := ""; ; {
		var unknown []string
		for _, name := range e.otherInitialMembers() {
			found := noEvidence
			for _, u := range e.Server.InitialCluster[name] {
				found = max(found, e.probeInitialMember(ctx, u))
			}
			switch found {
			case startedBefore:
				return ErrBootstrapped
			case neverStarted:
				return nil
			case noEvidence:
				unknown = append(unknown, name)
			}
		}
		if len(unknown) == 0 {
			return nil
		}
		l.serveProbes(waitsForCluster, e.Server.Logger)
		if text := strings.Join(unknown, ","); text != logged && ctx.Err() == nil &&
			time.Since(began) > pollWindow {
			logged = text
			e.Server.Logger.Warn("autopilot is waiting for all initial members before it "+
				"bootstraps a cluster, because a member that is down or has no quorum may hold "+
				"the data of an existing one", "waits-for", text, "advice", "start them; to "+
				"bootstrap a new cluster without them, start this member once without --autopilot")
		}
		select {
		case <-time.After(initialProbeInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (e joiner) probeInitialMember(ctx context.Context, url string) evidence {
	client, at := e.peerClient(), bootstrap.Address{URL: url}
	var other autopilot.Request
	if client.Post(ctx, url, autopilot.Path, autopilot.Poll{}, &other) == nil && other.Empty {
		if other.Earlier {
			return noEvidence
		}
		return memberIsNew
	}
	started := func(m bootstrap.Member) bool { return len(m.ClientURLs) > 0 }
	startedHere := func(m bootstrap.Member) bool { return started(m) && m.IsAt(e.ownURLs()) }
	// The member list is read again after the check for a quorum, which brings it up to date.
	for confirmed := false; ; confirmed = true {
		found, err := client.Probe(ctx, at)
		switch {
		case err != nil || found.Cluster == nil:
			return noEvidence
		case slices.ContainsFunc(found.Cluster.Members, startedHere):
			return startedBefore
		case confirmed:
			return neverStarted
		case !slices.ContainsFunc(found.Cluster.Members, started):
			return memberIsNew
		case !client.HasQuorum(ctx, at):
			return noEvidence
		}
	}
}
