package monitor

import (
	"context"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

// Machine describes the process of a root's member. It is zero in a logical cluster.
type Machine struct {
	Zone string
	// Setup is nil for a member without a node. The Inspector adds the peers.
	Setup *health.Setup
	// ObserveTLS, if not nil, checks the TLS files. It may block.
	ObserveTLS func() []health.Observation
	// TLSSafeguards, if not nil, returns the entries of health.Member.Safeguards that can change
	// without a restart.
	TLSSafeguards func() map[string]string
	// Expiries has the certificates of the "client" and the "peer" ports.
	Expiries map[string]*tlsconfig.Expiries
}

// Inspector gathers the facts of one member. Its methods are safe for concurrent use.
type Inspector struct {
	*Sources
	Meter *Meter
	// Observers report the conditions of the member's components. They must not block.
	Observers []func() []health.Observation
	// StatePath returns the directory of the database, and VerifyFiles calls datadir.Verify.
	StatePath   func() string
	VerifyFiles func() (datadir.Identity, error)
	// OldCopies calls datadir.OldCopies.
	OldCopies func() (paths []string, sizeBytes int64)
	// FoundDiskFull is space.Disk.HasFailedWithin.
	FoundDiskFull func(time.Duration) bool
	Machine       Machine
	// Safeguards is member.Config.Safeguards.
	Safeguards map[string]string

	selfTest selfTest
}

// Start is the Inspector's supervisor.Component.
func (in *Inspector) Start(tasks *supervisor.Supervisor) {
	in.goSampling(tasks, in.watchResources())
}

// SetStopping sets whether the other machines must not count on this one.
func (in *Inspector) SetStopping(stopping bool) { in.selfTest.stopping.Store(stopping) }

// Describe returns this member's facts without waiting for anything. The result is not Confirmed.
func (in *Inspector) Describe() health.Member {
	st, table := in.Local.Status(), in.Local.MemberTable()
	row, listed := table.Lookup(in.Local.ID())
	m := health.Member{
		ID: in.Local.ID().String(), Name: in.Local.Name(), Running: true, Disk: in.Local.Disk(),
		Version: in.Version,
		Learner: !listed || row.IsLearner, Joining: !listed || row.IsLearner && row.AutoPromote,
		Leads: st.Role == replica.Leader, HasLeader: st.Leader != 0,
		Logical:   in.Local.Policy.SharesMachine,
		Receiving: in.Meter.Receiving.Load() != 0, Joint: table.Config.IsJoint(),
		Conflicts: in.Histories.Conflicts(table), Audited: new(in.Audit != nil),
		Figures: health.Figures{
			APIVersion: local.APIVersion, Term: uint64(st.Term), Index: uint64(st.Committed),
			Applied: uint64(st.Applied), Revision: in.Local.Revision(),
			SizeBytes: in.Store.SizeBytes(), Features: in.features(),
		},
	}
	in.describe(&m)
	m.Scrubbed, m.Zone = in.Integrity.Scrubbed(), in.Machine.Zone
	m.CommitStalled = in.Meter.commits.isStalled(uint64(st.Committed))
	m.Observe(in.observeStalls()...)
	if in.Machine.Setup != nil {
		m.Setup = new(*in.Machine.Setup)
	}
	if !wait.IsClosed(in.Local.Ready()) {
		m.Starting = true
	}
	for _, row := range table.Rows {
		if m.Setup != nil && row.ID != in.Local.ID() && len(row.PeerURLs) > 0 {
			m.Setup.Peers = append(m.Setup.Peers, row.PeerURLs[0])
		}
		if !row.IsLearner {
			m.Voters = append(m.Voters, row.ID.String())
		}
	}
	for _, id := range in.disconnected() {
		m.Disconnected = append(m.Disconnected, fmt.Sprintf("%x", id))
	}
	m.Links = in.Meter.Network.problems()
	for _, observe := range in.Observers {
		m.Observe(observe()...)
	}
	return m
}

// observeStalls reports a Raft log or a database that hangs.
func (in *Inspector) observeStalls() []health.Observation {
	r := in.Local.Replica()
	if r == nil {
		return nil
	}
	// A write that waits for space is pending too, but its disk works.
	if in.FoundDiskFull(health.StallLimit) {
		return []health.Observation{{Code: health.DiskFull, Severity: health.Error}}
	}
	// An entry is applied only once it is in the log, so a stalled log explains both.
	if pending := r.PendingWrite(); pending >= health.StallLimit {
		return []health.Observation{{
			Code: health.DiskStalled, Detail: pending.Round(time.Second).String(),
		}}
	}
	if stall := in.Local.DatabaseStall(); stall >= health.StallLimit {
		return []health.Observation{{
			Code:   health.ApplyStalled,
			Detail: fmt.Sprintf("it has applied no write for %v", stall.Round(time.Second)),
		}}
	}
	return nil
}

// TestBeforeStop is like SelfTest, but also reads the record of the witness, if there is one.
func (in *Inspector) TestBeforeStop(ctx context.Context) health.Member {
	within, cancel := context.WithTimeout(ctx, peerrpc.ReportTimeout/2)
	defer cancel()
	var err error
	if in.Witness != nil {
		err = in.Witness.VerifyRecord(within)
	}
	m := in.SelfTest(ctx)
	if err != nil {
		m.Observe(health.Observation{Code: health.WitnessUnusable, Detail: err.Error()})
	}
	return m
}
