package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server/autopilot"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// ErrNeedsRepair is the stop reason of a member that autopilot stopped in order to replace it.
var ErrNeedsRepair = errors.New("the member's data is unusable")

// ErrOutdated is like ErrNeedsRepair, and wraps it, for a data directory that is not corrupt.
var ErrOutdated = fmt.Errorf("%w", ErrNeedsRepair)

// errDiverged is the reason why a member with readable but different data is not replaced.
var errDiverged = errors.New("a CORRUPT alarm names this member, but the majority may be the one " +
	"that is wrong: compare the copies as in \"Recover from data corruption\" in the manual")

// quorumTimeout limits the check whether the cluster has a quorum.
const quorumTimeout = 2 * time.Second

// assess returns the facts on which a replacement is based. table must have been read before the
// request that is being decided.
func (s *Server) assess(ctx context.Context, table store.MemberTable) autopilot.Cluster {
	c := autopilot.Cluster{
		ID: s.cluster, Table: table, State: s.store.Autopilot(),
		DatabaseBytes: s.store.PhysicalBytes(), Now: time.Now(),
		Interval: cmp.Or(s.cfg.Tuning.ReplaceInterval, autopilot.DefaultReplaceInterval),
	}
	within, cancel := context.WithTimeout(ctx, quorumTimeout+s.cfg.electionTimeout())
	defer cancel()
	if !s.HasLeader() || s.barrier(within, false) != nil {
		return c
	}
	_, progress, err := s.Progress(within)
	if err != nil {
		return c
	}
	reports := s.autopilotReports(ctx)
	for _, p := range progress {
		if !p.Active {
			continue
		}
		c.Active = append(c.Active, p.Member)
		if r, ok := reports[p.Member]; ok && r.Damage == "" {
			c.Healthy = append(c.Healthy, p.Member)
		}
	}
	if w := s.witness.Status(); w != nil && w.Engaged &&
		s.member.Leadership().Role == replica.Leader {
		c.EngagedBy = s.id
	}
	c.Now = time.Now()
	return c
}

// repairPoller polls the addresses of unreachable members, and has those replaced that have lost
// their data. Every member polls, so that a member without a quorum can still report why nothing is
// replaced. Of concurrent changes, only one meets its condition.
type repairPoller struct {
	*Server
	round int
}

func (p *repairPoller) step(ctx context.Context) {
	p.round++
	table := p.store.MemberTable()
	var polls sync.WaitGroup
	polled := []string{p.cfg.Name}
	for _, m := range table.Rows {
		at := autopilot.At(table, m)
		reachable := slices.ContainsFunc(at, func(m store.Member) bool {
			return m.ID == p.id || p.transport.PeerStatus(m.ID).Active()
		})
		if at[0].ID == m.ID && !reachable && len(m.PeerURLs) > 0 {
			name := cmp.Or(m.Name, m.ID.String())
			polled = append(polled, name)
			polls.Go(func() { p.setBlocked(name, p.poll(ctx, table, at)) })
		}
	}
	polls.Wait()
	p.pilot.mu.Lock()
	defer p.pilot.mu.Unlock()
	for name := range p.pilot.blocked {
		if !slices.Contains(polled, name) {
			delete(p.pilot.blocked, name)
		}
	}
}

// poll queries the address of the members in at. It returns the reason if a process there is
// waiting to be replaced, and cannot be.
func (p *repairPoller) poll(ctx context.Context, table store.MemberTable, at []store.Member) error {
	client := bootstrap.PeerClient{TLS: p.cfg.PeerTLS, Dialer: p.cfg.PeerDialer}
	url := at[0].PeerURLs[p.round%len(at[0].PeerURLs)]
	poll := autopilot.Poll{
		Cluster: p.cluster, Lineage: table.Lineage, ConfigIndex: table.ConfigIndex,
		Started: slices.ContainsFunc(at, autopilot.Started), History: p.histories.own(),
	}
	for _, m := range at {
		poll.Members = append(poll.Members, m.ID)
	}
	var request autopilot.Request
	// A machine that is switched off must not delay the next poll of the other addresses for long.
	prompt, cancel := context.WithTimeout(ctx, max(p.cfg.electionTimeout(), time.Second))
	defer cancel()
	if client.Post(prompt, url, autopilot.Path, poll, &request) != nil {
		return nil // the member is down
	}
	if p.histories.compare(at[0].ID, request.History); request.Unproven != "" {
		return errors.New(command.Shorten(request.Unproven))
	}
	if request.Instance == "" {
		return nil // the member is starting or running
	}
	grant, err := p.decide(ctx, table, at, request)
	switch {
	case errors.Is(err, autopilot.ErrFirstStart), errors.Is(err, group.ErrConfigChanged),
		errors.Is(err, group.ErrReconfiguring), errors.Is(err, autopilot.ErrAlive),
		ctx.Err() != nil:
		return nil // the next poll has a different result
	case err != nil:
		poll.Refusal = err.Error()
		err = fmt.Errorf("%s; %w", command.Shorten(request.Reason), err)
	}
	poll.Instance, poll.Grant = request.Instance, grant
	_ = client.Post(ctx, url, autopilot.Path, poll, &request) // the next poll repeats a lost grant
	return err
}

// decide adds the learner that replaces the members in at, unless it exists already.
func (p *repairPoller) decide(
	ctx context.Context, table store.MemberTable, at []store.Member, request autopilot.Request,
) (*autopilot.Grant, error) {
	cluster := p.assess(ctx, table)
	if now := p.store.MemberTable(); !slices.EqualFunc(now.Rows, table.Rows,
		func(a, b store.Member) bool { return a.ID == b.ID && a.Disk == b.Disk }) {
		return nil, group.ErrConfigChanged
	}
	newID := membership.ID(at[0].PeerURLs, strconv.FormatInt(cluster.Now.UnixNano(), 10))
	id, change, err := cluster.Plan(at, request, newID)
	if err == nil && change != nil {
		table, err = p.memberManager().Change(ctx, *change)
	}
	if err != nil {
		return nil, err
	}
	grant := &autopilot.Grant{ID: id}
	for _, m := range table.Rows {
		grant.Members = append(grant.Members, bootstrap.Member{
			ID: uint64(m.ID), Name: m.PublishedName(), PeerURLs: m.PeerURLs,
			ClientURLs: m.ClientURLs, IsLearner: m.IsLearner,
		})
	}
	return grant, nil
}

// HandleAutopilotPoll receives a poll that reached this running member. The poll reveals a data
// directory that was restored from before an earlier replacement: the cluster has another ID at
// this address. The peers may all have new IDs too, so no handshake would report that.
func (s *Server) HandleAutopilotPoll(poll autopilot.Poll) autopilot.Request {
	table, own := s.store.MemberTable(), s.histories.own()
	if own != nil && poll.History != nil && own.Conflicts(*poll.History) {
		return autopilot.Request{History: own}
	}
	if s.cfg.Autopilot && !s.isReady() && poll.Started && poll.Cluster == s.cluster &&
		poll.Lineage == table.Lineage && table.ConfigIndex != 0 &&
		poll.ConfigIndex > table.ConfigIndex && !slices.Contains(poll.Members, s.id) {
		s.fail(fmt.Errorf("%w: %s is an old copy from member %s, which has since been replaced",
			ErrOutdated, s.cfg.DataDir, s.id))
	}
	return autopilot.Request{}
}

// ownFiles watches this member's data directory. It belongs to one goroutine.
type ownFiles struct {
	*Server
	// recorded is the feature level at which the cluster got this member's location, or 0.
	recorded uint64
}

func (f *ownFiles) step(ctx context.Context) {
	table := f.store.MemberTable()
	own, found := table.Lookup(f.id)
	if !found || !f.isReady() {
		return
	}
	if last := f.store.Autopilot().Last; last.Old == f.id && table.Config.Contains(last.New) {
		// The process was interrupted between the grant and the move of its files.
		f.stopForRepair(ctx, "the cluster is already replacing this member")
		return
	}
	if damage := f.damage(); damage != "" {
		// Until the others can take over, the open files may be the last copy of the data.
		if err := f.assess(ctx, table).MayReplace(own); err != nil {
			f.setBlocked(f.cfg.Name, fmt.Errorf("%s; the member keeps running, so that you can "+
				"save a snapshot; %w", damage, err))
		} else if f.damage() != "" {
			f.stopForRepair(ctx, damage)
		}
		return
	}
	if f.store.AlarmActive(pb.AlarmType_CORRUPT, f.id) {
		f.setBlocked(f.cfg.Name, errDiverged)
		return
	}
	f.setBlocked(f.cfg.Name, nil)
	if own.AutoPromote || table.Config.IsJoint() {
		return
	}
	if level := f.store.FeatureLevel(); level > f.recorded && f.record(ctx, level) == nil {
		f.recorded = level
		if err := f.adoptAutopilot(true); err != nil {
			f.cfg.Logger.Warn("autopilot will be off after a recovery", "error", err)
		}
	}
}

func (f *ownFiles) stopForRepair(ctx context.Context, reason string) {
	ctx, cancel := context.WithTimeout(ctx, f.cfg.electionTimeout())
	defer cancel()
	_ = f.HandOver(ctx) // otherwise the others elect a leader
	cause := ErrNeedsRepair
	if id, err := datadir.Verify(f.cfg.FS, f.cfg.DataDir, f.cfg.LogDir); err == nil &&
		id.Disk != f.disk {
		cause = ErrOutdated // for example, a volume was mounted over the directory
	}
	f.fail(fmt.Errorf("%w: %s", cause, reason))
}

// record publishes the location of this member's files, and completes the record of the replacement
// that added this member.
func (f *ownFiles) record(ctx context.Context, level uint64) error {
	location := autopilot.Locate(f.cfg.DataDir, f.cfg.LogDir)
	if location.Member = f.id; level < 2 { // release 0.2.0 would not store the sources
		location.DataSource, location.LogSource = "", ""
	}
	state := f.store.Autopilot()
	was, known := state.Location(f.id)
	if was == location {
		return nil
	}
	change := command.Autopilot{Location: &location}
	if !known && state.Last.New == f.id {
		reason := "there were no old files to keep"
		name := autopilot.KeptName(f.id, f.store.MemberTable().Lineage)
		all, err := datadir.ListKept(f.cfg.FS, f.cfg.DataDir, f.cfg.LogDir)
		if i := slices.IndexFunc(all, func(k datadir.Kept) bool { return k.Name == name }); i >= 0 {
			reason = "the old files are kept in " + strings.Join(all[i].Paths, " and ")
		} else if err != nil {
			reason = "failed to list the old files: " + err.Error()
		}
		change.Action = command.NewAction(command.ActionRejoin, time.Now(),
			fmt.Sprintf("member %s (%s) has replaced member %s", f.cfg.Name, f.id, state.Last.Old),
			"it has caught up with the leader; "+reason)
	}
	return f.act(ctx, &pb.InternalRaftRequest{}, change)
}
