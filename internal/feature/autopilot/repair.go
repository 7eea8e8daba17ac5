package autopilot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/replica/group"
)

// errDiverged is the reason why a member with readable but different data is not replaced.
var errDiverged = errors.New("a CORRUPT alarm names this member, but the majority may be the one " +
	"that is wrong: compare the copies; see docs/operations/recovery/corrupt-alarm.md")

// quorumTimeout limits the check whether the cluster has a quorum.
const quorumTimeout = 2 * time.Second

// assess returns the facts on which a replacement is based. table must have been read before the
// request that is being decided.
func (p *Pilot) assess(ctx context.Context, table store.MemberTable) Cluster {
	c := Cluster{
		ID: p.clusterID, Table: table, State: p.store().Autopilot(),
		DatabaseBytes: p.store().PhysicalBytes(), Now: time.Now(),
		Interval: cmp.Or(p.cfg.ReplaceInterval, DefaultReplaceInterval),
	}
	within, cancel := context.WithTimeout(ctx, quorumTimeout+p.cfg.ElectionTimeout())
	defer cancel()
	progress, err := p.member.QuorumProgress(within)
	if err != nil {
		return c
	}
	reports := p.reports(ctx)
	for _, peer := range progress {
		if !peer.Active {
			continue
		}
		c.Active = append(c.Active, peer.Member)
		if r, ok := reports[peer.Member]; ok && r.Damage == "" {
			c.Healthy = append(c.Healthy, peer.Member)
		}
	}
	if p.member.UsesWitness() {
		c.EngagedBy = p.id
	}
	c.Now = time.Now()
	return c
}

// repairPoller polls the addresses of unreachable members, and has those replaced that have lost
// their data. Every member polls, so that a member without a quorum can still report why nothing is
// replaced. Of concurrent changes, only one meets its condition.
type repairPoller struct {
	*Pilot
	round int
}

func (p *repairPoller) step(ctx context.Context) {
	p.round++
	table := p.store().MemberTable()
	var polls sync.WaitGroup
	polled := []string{p.cfg.Name}
	for _, m := range table.Rows {
		at := At(table, m)
		reachable := slices.ContainsFunc(at, func(m store.Member) bool {
			return m.ID == p.id || p.member.Local.Connected(m.ID)
		})
		if at[0].ID == m.ID && !reachable && len(m.PeerURLs) > 0 {
			name := cmp.Or(m.Name, m.ID.String())
			polled = append(polled, name)
			polls.Go(func() { p.setBlocked(name, p.poll(ctx, table, at)) })
		}
	}
	polls.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.blocked, func(name, _ string) bool { return !slices.Contains(polled, name) })
}

// poll queries the address of the members in at. It returns the reason if a process there is
// waiting to be replaced, and cannot be.
func (p *repairPoller) poll(ctx context.Context, table store.MemberTable, at []store.Member) error {
	url := at[0].PeerURLs[p.round%len(at[0].PeerURLs)]
	poll := bootstrap.Poll{
		Cluster: p.clusterID, Lineage: table.Lineage, ConfigIndex: table.ConfigIndex,
		Started: slices.ContainsFunc(at, membership.Started),
		History: p.member.Handshaker.Histories.Own(),
	}
	for _, m := range at {
		poll.Members = append(poll.Members, m.ID)
	}
	var request bootstrap.RepairRequest
	client := bootstrap.PeerClient{TLS: p.cfg.PeerTLS, Dialer: p.cfg.PeerDialer}
	// A machine that is switched off must not delay the next poll of the other addresses for long.
	prompt, cancel := context.WithTimeout(ctx, max(p.cfg.ElectionTimeout(), time.Second))
	defer cancel()
	if client.Post(prompt, url, bootstrap.PollPath, poll, &request) != nil {
		return nil // the member is down
	}
	p.member.Handshaker.Histories.Compare(at[0].ID, request.History)
	if request.Unproven != "" {
		return errors.New(command.Shorten(request.Unproven))
	}
	if request.Instance == "" {
		return nil // the member is starting or running
	}
	grant, err := p.decide(ctx, table, at, request)
	switch {
	case errors.Is(err, ErrFirstStart), errors.Is(err, group.ErrConfigChanged),
		errors.Is(err, group.ErrReconfiguring), errors.Is(err, ErrAlive),
		ctx.Err() != nil:
		return nil // the next poll has a different result
	case err != nil:
		poll.Refusal, poll.NoQuorum = err.Error(), errors.Is(err, ErrNoQuorum)
		err = fmt.Errorf("%s; %w", command.Shorten(request.Reason), err)
	}
	poll.Instance, poll.Grant = request.Instance, grant
	// The next poll repeats a lost grant.
	_ = client.Post(ctx, url, bootstrap.PollPath, poll, &request)
	return err
}

// decide adds the learner that replaces the members in at, unless it exists already.
func (p *repairPoller) decide(
	ctx context.Context, table store.MemberTable, at []store.Member,
	request bootstrap.RepairRequest,
) (*bootstrap.Grant, error) {
	cluster := p.assess(ctx, table)
	if now := p.store().MemberTable(); !slices.EqualFunc(now.Rows, table.Rows,
		func(a, b store.Member) bool { return a.ID == b.ID && a.Disk == b.Disk }) {
		return nil, group.ErrConfigChanged
	}
	newID := membership.ID(at[0].PeerURLs, strconv.FormatInt(cluster.Now.UnixNano(), 10))
	id, change, err := cluster.Plan(at, request, newID)
	if err == nil && change != nil {
		table, err = p.member.Cluster.Manager.Change(ctx, *change)
	}
	if err != nil {
		return nil, err
	}
	grant := &bootstrap.Grant{ID: id}
	for _, m := range table.Rows {
		grant.Members = append(grant.Members, bootstrap.Member{
			ID: uint64(m.ID), Name: m.PublishedName(), PeerURLs: m.PeerURLs,
			ClientURLs: m.ClientURLs, IsLearner: m.IsLearner,
		})
	}
	return grant, nil
}

// HandlePoll receives a poll that reached this running member. The poll reveals a data directory
// that was restored from before an earlier replacement: the cluster has another ID at this address.
// The peers may all have new IDs too, so no handshake would report that.
func (p *Pilot) HandlePoll(poll bootstrap.Poll) bootstrap.RepairRequest {
	table, own := p.store().MemberTable(), p.member.Handshaker.Histories.Own()
	if own != nil && poll.History != nil && own.Conflicts(*poll.History) {
		return bootstrap.RepairRequest{History: own}
	}
	if p.cfg.Autopilot && !p.isReady() && poll.Started && poll.Cluster == p.clusterID &&
		poll.Lineage == table.Lineage && table.ConfigIndex != 0 &&
		poll.ConfigIndex > table.ConfigIndex && !slices.Contains(poll.Members, p.id) {
		p.member.Local.Fail(fmt.Errorf("%w: %s is an old copy from member %s, which has since "+
			"been replaced", member.ErrOutdated, p.cfg.DataDir, p.id))
	}
	return bootstrap.RepairRequest{}
}
