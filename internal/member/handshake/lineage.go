package handshake

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// ErrLeftBehind is the stop reason of a member whose cluster was re-created without it by
// --force-new-cluster.
var ErrLeftBehind = errors.New("the cluster was re-created without this member")

// ErrRehearsalOnOriginal is the stop reason of a rehearsal that runs at its original's address.
var ErrRehearsalOnOriginal = errors.New("this rehearsal runs at the address of a real member")

// configAndLineage returns the configuration index and lineage ID that this member sends in the
// peer handshake.
func (h *Handshaker) configAndLineage() (group.Index, string) {
	table := h.Local.MemberTable()
	return table.ConfigIndex, table.Lineage
}

// checkLineage rejects a peer that --force-new-cluster has split from this member, which shows in a
// different lineage ID. The two Raft logs have diverged, and either could overwrite the other. A
// member without data matches any lineage ID.
func (h *Handshaker) checkLineage(t store.MemberTable, g transport.Greeting) error {
	switch {
	case g.Lineage == t.Lineage || g.Knows == 0 || t.ConfigIndex == 0:
		return nil
	case isSoughtAsOriginal(t, g):
		err := fmt.Errorf("%w, where clients would lose their writes: start it with other listen "+
			"and advertised URLs or, if %s was that member's own data directory, replace the "+
			"member as if its disk had failed", ErrRehearsalOnOriginal, h.DataDir)
		h.Tasks.GoWhenStarted(func() { h.Local.Fail(err) })
		return fmt.Errorf("member %s was recovered as a rehearsal, and stops", h.Local.ID())
	case t.IsRehearsal() != (store.MemberTable{Lineage: g.Lineage}).IsRehearsal():
		// A rehearsal replaces nothing, so it must not stop a real member.
		return fmt.Errorf("only one of the members %s and %s was restored as a rehearsal: "+
			"restore it again like the others", h.Local.ID(), g.From)
	case t.Lineage == "":
		return fmt.Errorf("member %s started a new cluster with --force-new-cluster, and this "+
			"member is not part of it", g.From)
	}
	at := "ANY-MEMBER"
	if len(h.AdvertiseClientURLs) > 0 {
		at = h.AdvertiseClientURLs[0]
	}
	return fmt.Errorf("%w: member %s was not part of a recovery or of --force-new-cluster, and "+
		"may have writes that the new cluster lacks: to rejoin, set its data aside (see "+
		"\"kvorum set-aside --help\"), and start it with --join %s",
		transport.ErrLeftBehind, g.From, at)
}

// isSoughtAsOriginal reports whether a member of the real cluster has connected to a rehearsal. The
// real cluster knows only the original's address. A peer that the rehearsal lists was instead
// restored along with it, but without --rehearsal.
func isSoughtAsOriginal(t store.MemberTable, g transport.Greeting) bool {
	_, listed := t.Lookup(g.From)
	return t.IsRehearsal() && !listed && !strings.HasPrefix(g.Lineage, store.RehearsalLineage)
}

// joinedFormerCluster reports whether an unknown peer without data was added before a recovery.
// Only the leader's table can show that. Even that can be briefly outdated, so the peer does not
// stop at the first report.
func (h *Handshaker) joinedFormerCluster(t store.MemberTable, g transport.Greeting) bool {
	return !g.Again && g.Knows == 0 && t.Lineage != "" && !t.IsRehearsal() &&
		h.Local.ServedFor() > 0 && h.Local.Leadership().Role == replica.Leader
}

// leftBehindState tracks reports that the cluster was re-created without this member. It is safe
// for concurrent use.
type leftBehindState struct {
	mu sync.Mutex
	// since is the time of the first report received without a leader. A report received while
	// there is a leader resets it.
	since    time.Time
	reported bool // whether a report has been received before
}

// leftBehindTimeouts is a number of election timeouts. A member that has served for less time stops
// as soon as a peer reports that the cluster was re-created without it. Any other member stops
// after it has had no leader for that long.
const leftBehindTimeouts = 10

// report records a left-behind report. It returns whether the member must stop, and whether this is
// the first report and should be logged.
//
// A member that has just started stops at once: together with other returning members it could
// revive the old cluster. A member that has served for a long time may be in the right cluster,
// because the operator may have forced a member that was only partitioned. It stops only after a
// long time without a leader.
func (b *leftBehindState) report(
	served time.Duration, hasLeader bool, now time.Time, electionTimeout time.Duration,
) (stop, first bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	first, b.reported = !b.reported, true
	switch {
	case served < leftBehindTimeouts*electionTimeout:
		return true, first
	case hasLeader:
		b.since = time.Time{}
	case b.since.IsZero():
		b.since = now
	}
	return !b.since.IsZero() && now.Sub(b.since) >= leftBehindTimeouts*electionTimeout, first
}

// leftBehind handles a peer's report that it re-created the cluster without this member.
func (h *Handshaker) leftBehind(by group.MemberID, err error) {
	state, served := &h.behind, h.Local.ServedFor()
	empty := h.Local.MemberTable().ConfigIndex == 0
	if empty { // it cannot revive the old cluster, and a leader may yet apply its addition
		state, served = &h.behindEmpty, math.MaxInt64
	}
	h.Tasks.GoWhenStarted(func() {
		stop, first := state.report(served, h.Local.HasLeader(), time.Now(),
			h.Local.ElectionTimeout())
		if stop {
			h.Local.Fail(fmt.Errorf("%w, according to member %s: %w", ErrLeftBehind, by, err))
		} else if first && !empty {
			h.Local.Logger.Warn("another member started a separate cluster with "+
				"--force-new-cluster; this member keeps running while it has a leader. Decide "+
				"which cluster to keep and stop the other; to keep this one, remove that member "+
				"with kvorum member remove", "member-id", by.String())
		}
	})
}
