package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// The interval between two observations doubles from the first to the second of these.
	minObserveInterval, maxObserveInterval = 100 * time.Millisecond, 300 * time.Millisecond
	// planLogInterval is the interval at which an unchanged wait is logged again. At most
	// maxLoggedWaits distinct ones are logged in that time.
	planLogInterval = time.Minute
	maxLoggedWaits  = 16
)

// starter takes a server or a pod through the steps of package lifecycle. This file executes the
// plans, and observe.go gathers the facts. It belongs to one goroutine.
type starter struct {
	joiner    // has a private copy of the configuration
	listeners *listeners
	machine   tenants
	began     time.Time

	// The directory is observed once. A volume that is mounted later requires a restart.
	disk     lifecycle.Disk
	identity datadir.Identity
	etcd     bool // the directory has the files of a removed etcd member

	polls    *pollServer       // nil unless the member can be replaced
	expect   *bootstrap.Expect // nil without --discover
	evidence evidenceSearch
	pods     podCache
	// roleUnknown is set while a pod only joins because Kubernetes has yet to report the first
	// ordinal. A later change of that ordinal must not let a waiting pod bootstrap a cluster.
	roleUnknown bool
	// resolved is set once the initial members have been looked up, and resolveErr if that failed.
	resolved   bool
	resolveErr error
	srv        bootstrap.SRVMembers // zero without --discovery-srv
	// sawUsed is set once a member list has shown a started member at this address, and
	// confirmedUsed once that of a quorum has.
	sawUsed, confirmedUsed bool

	// joining is the ID of the cluster that the member has failed to join since joiningSince.
	joining      uint64
	joiningSince time.Time
	logged       map[string]bool // the plans that were logged since loggedSince
	loggedSince  time.Time
}

// prepareMember returns the configuration with which to open the member. It may wait for other
// members until ctx is canceled.
func prepareMember(
	ctx context.Context, cfg Config, l *listeners, machine tenants, last lifecycle.Failure,
) (member.Config, error) {
	cfg.Server.InitialCluster = maps.Clone(cfg.Server.InitialCluster)
	s := &starter{joiner: joiner{&cfg}, listeners: l, machine: machine}
	s.Server.HasQuorum = s.hasQuorum
	if errors.Is(last.Err, handshake.ErrLeftBehind) {
		s.observeLeftDisk(last.Err)
	} else if s.etcd = s.observeRemovedEtcd(ctx); !s.etcd {
		s.observeDisk(last)
	}
	defer func() { s.polls.close() }()
	if s.polls != nil || s.disk.State == lifecycle.LeftBehind ||
		s.addsItself() && s.disk.State != lifecycle.Usable {
		s.serveHosted()
	}
	s.began = time.Now()
	backoff := wait.Backoff{Min: minObserveInterval, Max: maxObserveInterval}
	for {
		seen := s.observe(ctx)
		if ctx.Err() != nil { // an interrupted probe does not show that a peer is down
			return member.Config{}, ctx.Err()
		}
		plan := lifecycle.Decide(seen.Facts)
		s.report(plan)
		switch cfg, err := s.execute(ctx, plan, seen); {
		case err == nil:
			return s.withInitialSnapshot(ctx, cfg, seen.cluster), nil
		case !errors.Is(err, errObserveAgain):
			return cfg, err
		}
		backoff.Wait(ctx)
	}
}

// serveHosted reports to "kvorum recover" whether this member has files, and the logical clusters,
// which run while it waits.
func (s *starter) serveHosted() {
	empty := s.disk.State == lifecycle.Empty
	s.listeners.peerStartupMux(s.Server.Logger).HandleFunc("GET "+bootstrap.PositionPath,
		func(w http.ResponseWriter, r *http.Request) {
			bootstrap.LogPosition{Empty: empty, Clusters: s.machine.Positions()}.ServeHTTP(w, r)
		})
}

// errObserveAgain is returned by execute if the member cannot be opened yet.
var errObserveAgain = errors.New("the member cannot start yet")

// report logs a plan, and shows a wait to probes and to "kvorum status".
func (s *starter) report(plan lifecycle.Plan) {
	if time.Since(s.loggedSince) > planLogInterval {
		s.logged, s.loggedSince = map[string]bool{}, time.Now()
	}
	switch plan.Action {
	case lifecycle.Refuse:
		return // the caller reports the error
	case lifecycle.Wait:
		// An exit would stop the logical clusters and, in a pod, the restore command.
		if s.hasOtherData() {
			plan = lifecycle.Plan{
				Action: lifecycle.Wait, Remedy: "restart the member to use that data",
				Reason: "data was restored or mounted in the data directory " +
					"after the member started",
			}
		}
		s.listeners.serveProbes(etcdhttp.Waiting{Reason: plan.Reason, Remedy: plan.Remedy},
			s.Server.Logger)
		// The members of a new cluster never start at exactly the same time.
		early := s.disk.State == lifecycle.Empty && time.Since(s.began) < lifecycle.PollWindow
		if early && s.Server.Autopilot && !s.sawUsed || len(s.logged) >= maxLoggedWaits {
			return
		}
	}
	if !s.logged[plan.String()] {
		s.logged[plan.String()] = true
		plan.Log(s.Server.Logger)
	}
}

func (s *starter) execute(
	ctx context.Context, plan lifecycle.Plan, seen observation,
) (cfg member.Config, err error) {
	// A member with data may still be useful: it can force a new cluster or serve stale reads.
	isNew := plan.Action == lifecycle.Bootstrap || plan.Action == lifecycle.Join
	// The member list can show the replacement of a lost member before autopilot's grant arrives.
	replacesLost := seen.Replacement.Claimed && seen.Cluster.Slot == lifecycle.Unused
	if isNew && !replacesLost && s.RootPasswordErr != nil {
		return cfg, s.RootPasswordErr
	}
	// An initial member that starts late only joins the cluster that the others have bootstrapped.
	if plan.Action == lifecycle.Bootstrap && !seen.Cluster.Quorum && s.Entry.BootstrapErr != nil {
		return cfg, s.Entry.BootstrapErr
	}
	if isNew && s.HasPeers && s.HTTP.Embedded && len(s.PeerListeners) == 0 {
		return cfg, errors.New("the configuration names other members, but they cannot reach " +
			"this one: set Config.PeerListeners")
	}
	switch plan.Action {
	case lifecycle.Resume:
		return s.Server, nil
	case lifecycle.Bootstrap:
		return s.bootstrapMember(ctx, seen)
	case lifecycle.Join:
		return s.join(ctx, seen.cluster)
	case lifecycle.Replace:
		return s.replace(ctx, plan, seen)
	case lifecycle.Refuse:
		return cfg, plan.Err
	}
	return cfg, errObserveAgain
}

// bootstrapMember configures an initial member. If the others run etcd, it follows them.
func (s *starter) bootstrapMember(ctx context.Context, seen observation) (member.Config, error) {
	if seen.cluster == nil || s.expect != nil {
		return s.Server, nil
	}
	slot, _ := bootstrap.FindSlot(seen.cluster, s.Server.Name, s.ownURLs())
	if slot.ID == 0 { // the others list this member under another name
		return s.Server, nil
	}
	etcd, err := s.usesEtcdProtocol(ctx, seen.cluster)
	if etcd {
		return s.asJoiner(seen.cluster, slot.ID, true), nil
	}
	return s.Server, err
}

// join obtains a membership. With --join or --discover, transient failures are retried for up to
// joinTimeout.
func (s *starter) join(ctx context.Context, cluster *bootstrap.Cluster) (member.Config, error) {
	cfg, err := s.claimMembership(ctx, cluster)
	switch {
	case err == nil || !isRetryable(err) || !s.addsItself():
		return cfg, bootstrapError(err)
	case s.joining == 0:
		s.joining, s.joiningSince = cluster.ID, time.Now()
	case time.Since(s.joiningSince) > joinTimeout:
		return cfg, fmt.Errorf("failed to join the cluster within %v: %w", joinTimeout, err)
	}
	s.report(lifecycle.Plan{
		Action: lifecycle.Wait, Routine: true,
		Reason: "failed to join the cluster; retrying: " + err.Error(),
	})
	return cfg, errObserveAgain
}

// replace obtains a new membership, and only then discards the old files.
func (s *starter) replace(
	ctx context.Context, plan lifecycle.Plan, seen observation,
) (cfg member.Config, err error) {
	old := oldFiles{s.Server, s.identity.Cluster, "removed-" + s.identity.Member.String(), s.etcd}
	if s.disk.State == lifecycle.LeftBehind { // never deleted automatically
		old.keptName = "conflict-" + s.identity.Member.String()
	}
	if poll := seen.grant; poll.Grant != nil {
		old.keptName = bootstrap.KeptName(poll.Grant.ID, poll.Lineage)
		if strings.ContainsAny(old.keptName, `/\.`) || poll.Grant.ID == 0 {
			return cfg, fmt.Errorf("%w: the cluster sent the invalid member ID and lineage %q",
				lifecycle.ErrNotRepaired, old.keptName)
		}
		id := uint64(poll.Grant.ID)
		cfg = s.asJoiner(&bootstrap.Cluster{ID: poll.Cluster, Members: poll.Grant.Members}, id,
			false)
		for _, m := range poll.Grant.Members {
			if m.ID == id { // the flags of a member that had data may lack its peer URLs
				cfg.InitialCluster = map[string][]string{cfg.Name: m.PeerURLs}
			}
		}
	} else if cfg, err = s.join(ctx, seen.cluster); err != nil {
		return cfg, err
	}
	// Started also covers an identity that has appeared, but is unreadable.
	if s.hasOtherData() || s.disk.State == lifecycle.Empty && datadir.Started(old.FS, old.DataDir) {
		return cfg, fmt.Errorf("%w: other data has appeared in %s since it started: restart it",
			lifecycle.ErrNotRepaired, old.DataDir)
	}
	if err := plan.Discard(old); err != nil {
		return cfg, fmt.Errorf("%w: %w", lifecycle.ErrNotRepaired, openError(old.DataDir, err))
	}
	return cfg, nil
}

// hasOtherData reports whether a mount or a restore has changed the directory since it was
// observed. A waiting member does not lock it.
func (s *starter) hasOtherData() bool {
	now, _ := datadir.ReadIdentity(s.Server.FS, s.Server.DataDir) // a damaged member may have none
	if now.Disk != "" {
		return now.Disk != s.identity.Disk
	}
	// A restored directory gets its disk ID at its first start.
	return now.Complete && now != s.identity && !s.etcd
}

// oldFiles implements lifecycle.Directory.
type oldFiles struct {
	member.Config
	cluster  uint64
	keptName string
	etcd     bool
}

func (o oldFiles) Erase() error { return datadir.Forget(o.FS, o.DataDir, o.cluster) }

func (o oldFiles) SetAside() (err error) {
	var kept string
	if o.etcd {
		kept, err = datadir.KeepEtcd(o.FS, o.DataDir, o.keptName)
	} else {
		kept, err = datadir.Keep(o.FS, o.DataDir, o.LogDir, o.keptName)
	}
	if kept != "" {
		o.Logger.Info("moved the old files aside", "old-files", kept)
	}
	return err
}
