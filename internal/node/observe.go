package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// observation holds the facts, and what executing a plan needs in addition.
type observation struct {
	lifecycle.Facts
	cluster *bootstrap.Cluster // nil if none has responded
	grant   bootstrap.Poll     // the poll behind Replacement.Granted
}

// observeDisk examines the data directory, after migrating etcd's files if there are any.
func (s *starter) observeDisk(last lifecycle.Failure) {
	c := &s.Server
	disk, id := lifecycle.ObserveDisk(c.FS, c.DataDir, c.LogDir, last)
	etcd, etcdErr := migration.FindEtcdData(c.FS, c.DataDir)
	repairs := c.Autopilot && !c.ForceNewCluster && !etcd && etcdErr == nil
	var err error
	switch {
	case last.Err != nil && !repairs:
		err = fmt.Errorf("%w: %w while its directory holds etcd's data, "+
			"or with --force-new-cluster", last.Err, lifecycle.ErrNotRepaired)
	case last.Err != nil, repairs && disk.State == lifecycle.Damaged:
		c.Logger.Warn("the member cannot run on its data directory", "error", disk.Err)
		if err = datadir.CheckUsable(c.FS, c.DataDir, c.LogDir); err != nil {
			err = usage.Errorf("%w: %w: correct that and restart the member "+
				"(it stopped because: %w)", lifecycle.ErrNotRepaired, err, disk.Err)
		}
		disk.Err = openError(c.DataDir, disk.Err)
	default:
		disk, err = s.prepareDisk(disk, repairs)
		if err == nil && disk.State == lifecycle.Empty && (etcdErr != nil || s.Entry.HadData) {
			err = fmt.Errorf("data directory %s: %w", c.DataDir,
				cmp.Or(etcdErr, datadir.ErrChanged))
		}
		err = openError(c.DataDir, err)
	}
	if err != nil {
		disk = lifecycle.Disk{State: lifecycle.Unusable, Err: err}
	}
	if disk.State == lifecycle.Usable && id.Name != "" && id.Name != c.Name {
		disk.Reason = fmt.Sprintf("the data directory last ran as member %s, but --name is %s: "+
			"the member was renamed, or disks were swapped", id.Name, c.Name)
	}
	s.disk, s.identity = disk, id
	if repairs && err == nil && disk.State != lifecycle.Usable {
		s.polls = s.servePolls()
	}
}

// prepareDisk selects the layout of a directory that needs no repair. Whatever else is wrong with
// it, member.Open reports.
func (s *starter) prepareDisk(disk lifecycle.Disk, repairs bool) (lifecycle.Disk, error) {
	c := &s.Server
	if err := s.checkBeforeMigration(); err != nil {
		return disk, err
	}
	if _, err := migration.PrepareDataDir(*c, s.MigrationMemory); err != nil {
		return disk, err
	}
	id, readErr := datadir.ReadIdentity(c.FS, c.DataDir)
	started := id.Complete || readErr != nil && !errors.Is(readErr, datadir.ErrForeign)
	etcd, etcdErr := migration.FindEtcdData(c.FS, c.DataDir)
	switch {
	case errors.As(readErr, new(*os.PathError)):
		// The member must not resume: if the error passed, member.Open could bootstrap a cluster.
		dir, err := datadir.Open(c.FS, c.DataDir) // its errors have remedies
		if err != nil {
			return disk, err
		}
		return disk, errors.Join(readErr, dir.Close())
	case disk.State == lifecycle.Removed && s.rejoins() && !c.ForceNewCluster:
	case c.ForceNewCluster, started, etcd:
		disk.State, disk.Reason, disk.Err = lifecycle.Usable, "", nil
		return disk, nil
	case etcdErr != nil:
		return disk, etcdErr
	case !repairs:
		disk.State, disk.Err = lifecycle.Empty, nil
		return disk, nil
	}
	dir, err := datadir.Open(c.FS, c.DataDir)
	if err != nil {
		return disk, err
	}
	// A replacement that cannot start would block all others.
	return disk, cmp.Or(dir.Close(), datadir.CheckUsable(c.FS, c.DataDir, c.LogDir))
}

// observe gathers the facts. A member with usable data sends no request.
func (s *starter) observe(ctx context.Context) observation {
	o := observation{Facts: lifecycle.Facts{
		Disk: s.disk, Repairs: s.polls != nil, Alone: !s.HasPeers, Timeout: lifecycle.NoTimeout,
		Waited: time.Since(s.began),
	}}
	if s.disk.State == lifecycle.Usable || s.disk.State == lifecycle.Unusable {
		return o
	}
	var err error
	o.Founding.SetAside, err = datadir.FindSetAside(s.Server.FS, s.Server.DataDir)
	if err != nil && s.disk.State == lifecycle.Empty {
		o.Disk = lifecycle.Disk{State: lifecycle.Unusable, Err: err}
		return o
	}
	if o.Waited < minObserveInterval && (s.addsItself() || s.Entry.Discovery != nil) {
		s.listeners.serveProbes(waitsForCluster, s.Server.Logger) // even one round may be long
	}
	if s.Set != nil {
		o.Kind, o.Unwanted = lifecycle.Pod, s.observePods(ctx).Gone(s.Server.Name)
	} else if s.Entry.AutoJoin {
		o.Kind = lifecycle.Pod
	}
	switch rejoins := s.disk.State == lifecycle.Removed && s.rejoins(); {
	case s.disk.State == lifecycle.LeftBehind:
		s.observeRecovered(ctx, &o)
	case s.disk.State != lifecycle.Empty && !rejoins:
		if o.Waited >= lifecycle.PollWindow { // usually, a poll brings the grant before that
			cluster, _ := s.findCluster(ctx)
			s.observeSlot(ctx, &o, cluster)
		}
	case s.Entry.Source != nil:
		s.observeDiscovered(ctx, &o)
	case len(s.Entry.Join.At) > 0:
		cluster, err := s.findCluster(ctx)
		if o.Cluster.Err, o.Timeout = err, joinTimeout; err != nil && !isRetryable(err) {
			o.Timeout = 0
		} else if err != nil && o.Waited >= joinTimeout {
			o.Cluster.Err = fmt.Errorf("failed to join the cluster within %v: %w", joinTimeout, err)
		}
		s.observeSlot(ctx, &o, cluster)
		s.observeUnusedSlot(ctx, &o)
	default:
		s.observeListed(ctx, &o)
	}
	s.observeFirstRestore(&o)
	if o.Replacement.Claimed = s.isClaimed(); s.polls != nil {
		s.observeReplacement(ctx, &o)
	}
	return o
}

// waitsForCluster is the probe response of a member that has no plan yet.
var waitsForCluster = etcdhttp.Waiting{
	Reason: "the member is waiting to bootstrap or join a cluster and is not ready yet",
}

// observeListed observes the members of --initial-cluster, or of its equivalent from DNS or a
// discovery service.
func (s *starter) observeListed(ctx context.Context, o *observation) {
	if err := s.resolveInitialCluster(ctx); err != nil {
		o.Cluster = lifecycle.Cluster{Slot: lifecycle.Mismatch, Err: err}
		return
	}
	o.Alone, o.Founding.Allowed = len(s.Server.InitialCluster) < 2, !s.Entry.Existing
	if o.Founding.Allowed && o.Alone && !o.Repairs {
		if err := s.findFormerPeers(ctx); err != nil {
			o.Cluster = lifecycle.Cluster{Slot: lifecycle.Used, Err: err}
			return
		}
	}
	if o.Founding.Allowed {
		o.Founding.Evidence = s.observeEvidence(ctx, s.initialClusterID())
	}
	if o.Founding.Allowed && o.Repairs { // otherwise, a majority suffices, as in etcd
		s.polls.setEarlier(s.isClaimed() || o.Founding.Evidence != "")
		s.observeFounders(ctx, &o.Founding, s.Server.InitialCluster)
	}
	cluster, err := s.findCluster(ctx)
	if cluster == nil {
		if o.Founding.Allowed {
			o.Founding.Ambiguous = s.observeSRVAmbiguity(ctx)
		}
		if o.Timeout = 0; errors.Is(err, context.DeadlineExceeded) { // the members are up, but busy
			o.Timeout = cmp.Or(s.Entry.AskMax, queryTimeout)
		}
		o.Cluster.Err = fmt.Errorf("cannot fetch cluster info from peer urls: %w: to bootstrap a "+
			"new cluster, set --initial-cluster-state new; to join a running one, check that its "+
			"members are up and listed in %s (%w)", ErrNoCluster, s.membersSource(), err)
		return
	}
	if s.Entry.Existing {
		s.adoptPeerURLs(ctx, cluster)
	}
	if s.Entry.AutoJoin {
		s.observeAutoJoin(ctx, o, cluster)
		return
	}
	s.observeSlot(ctx, o, cluster)
	switch slot := o.Cluster.Slot; {
	case slot == lifecycle.Used && o.Repairs:
	case slot == lifecycle.Unused && s.isClaimed() && !hasInitialMembers(cluster):
		// The member is being replaced, so its flags may predate other changes.
	case !s.Entry.Existing:
		o.Cluster.Slot, o.Cluster.Err = s.founderSlot(ctx, cluster)
	case !s.Entry.ListsRemoved:
		if err := s.compareWith(ctx, cluster); err != nil {
			o.Cluster.Slot = lifecycle.Mismatch
			o.Cluster.Err = usage.Errorf("error validating peerURLs of cluster %x at %s: %w: %s",
				cluster.ID, cluster.At, err, s.howToJoin(cluster))
		}
	}
	if s.Entry.Existing { // otherwise, the checks have been made
		s.observeUnusedSlot(ctx, o)
	}
}

// observeSlot looks this member up in a cluster, which may be nil.
func (s *starter) observeSlot(ctx context.Context, o *observation, cluster *bootstrap.Cluster) {
	if cluster == nil {
		return
	}
	slot, err := bootstrap.FindSlot(cluster, s.Server.Name, s.ownURLs())
	c := lifecycle.Cluster{
		Slot: lifecycle.Mismatch, Err: bootstrapError(err), Quorum: cluster.Quorum,
	}
	switch {
	case s.joining != 0 && s.joining != cluster.ID:
		c.Err = fmt.Errorf("discovered two running clusters, %x and %x at %s: "+
			"correct --join or --discover", s.joining, cluster.ID, cluster.At)
	case errors.Is(err, ErrBootstrapped):
		c.Slot, s.sawUsed, s.confirmedUsed = lifecycle.Used, true, s.confirmedUsed || c.Quorum
	case err != nil:
	case slot.ID != 0:
		c.Slot = lifecycle.Unused
	case s.confirmedUsed && !s.rejoins() && s.disk.State == lifecycle.Empty:
		c.Err = member.ErrRemoved // by an operator, whose next step is to add the member again
	default:
		c.Slot = lifecycle.Unlisted
	}
	if s.disk.State == lifecycle.Removed {
		position, err := s.peerClient().Position(ctx, cluster.Address())
		isEtcd := errors.Is(err, errors.ErrUnsupported) // it reports only its current members
		c.History, c.Quorum = position.History, c.Quorum && (err == nil || isEtcd)
		c.Dismissed = slices.Contains(position.Removed, s.identity.Member) ||
			isEtcd && !slices.ContainsFunc(cluster.Members, func(m bootstrap.Member) bool {
				return m.ID == uint64(s.identity.Member)
			})
		c.Foreign = cluster.ID != s.identity.Cluster
	}
	o.cluster, o.Cluster = cluster, c
}

// isClaimed implements lifecycle.Replacement.Claimed.
func (s *starter) isClaimed() bool {
	return s.sawUsed && s.disk.State == lifecycle.Empty ||
		s.polls != nil && s.polls.claimed.Err() != nil
}

// observeReplacement adds what autopilot's polls have reported.
func (s *starter) observeReplacement(ctx context.Context, o *observation) {
	r, poll := &o.Replacement, s.polls.decision()
	s.polls.setEarlier(r.Claimed || o.Founding.Evidence != "")
	// A leftover of the cluster from before a recovery keeps polling the old addresses.
	leftover := poll.NoQuorum && o.Cluster.Quorum && o.Cluster.Slot != lifecycle.Used
	switch {
	case poll.Grant != nil:
		o.grant, r.Granted = poll, true
		o.Cluster = lifecycle.Cluster{Slot: lifecycle.Unused, Quorum: true, History: poll.History}
	case poll.Refusal != "" && !leftover:
		r.Refusal = command.Shorten(poll.Refusal)
		if !poll.NoQuorum && s.disk.State == lifecycle.Reverted {
			o.Cluster.Slot, o.Cluster.Quorum = lifecycle.Used, true
		}
	case o.Waited >= 2*lifecycle.PollWindow:
		for _, u := range s.ownURLs() {
			found, err := s.peerClient().Probe(ctx, bootstrap.Address{URL: u})
			if err == nil && found.Cluster != nil {
				r.Duplicate = u
			}
		}
		r.SelfService = s.Entry.AutoJoin && o.Cluster.Slot == lifecycle.Used &&
			s.isEtcdVoter(ctx, o.cluster)
	}
}
