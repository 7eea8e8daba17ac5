package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// srvTimeout limits the SRV lookup for --discovery-srv.
const srvTimeout = 30 * time.Second

// observeDiscovered observes the addresses of --discover. Unless there may be an earlier cluster,
// it also takes one step toward an agreement on the initial members.
func (s *starter) observeDiscovered(ctx context.Context, o *observation) {
	f := &o.Founding
	f.Allowed = s.disk.State == lifecycle.Empty &&
		(s.Set == nil || s.Set.Ordinal()-s.observePods(ctx).First() < s.Entry.Expect ||
			s.expect != nil && s.expect.MayBootstrap()) // even if the first ordinal has changed
	if err := s.serveCandidate(f.Allowed); err != nil {
		o.Cluster = lifecycle.Cluster{Slot: lifecycle.Mismatch, Err: bootstrapError(err)}
		return
	}
	at, err := s.Entry.Source.Lookup(ctx)
	found, failed := s.peerClient().ProbeAll(ctx, at)
	if err != nil {
		failed = slices.Insert(failed, 0, err)
	}
	running := slices.ContainsFunc(found, func(r bootstrap.ProbeResult) bool {
		return r.Cluster != nil
	})
	if f.Allowed {
		f.Evidence = s.observeEvidence(ctx, 0)
	}
	if f.Allowed && o.Repairs && !running {
		s.observeOtherPods(ctx, f, found)
	}
	if f.Allowed && !running && (cmp.Or(f.SetAside, f.Evidence, f.Silent) != "" || s.isClaimed()) {
		return
	}
	out, pending, err := s.expect.Step(found, failed)
	switch {
	case err != nil:
		o.Cluster = lifecycle.Cluster{Slot: lifecycle.Mismatch, Err: bootstrapError(err)}
	case pending != "":
		f.Pending, o.Cluster.Err = pending, errors.New(pending)
	case out.Begin == nil:
		s.observeSlot(ctx, o, out.Running)
		s.observeUnusedSlot(ctx, o)
	default:
		s.Server.InitialCluster = out.Begin
		f.Evidence = s.observeEvidence(ctx, s.initialClusterID())
		if s.observeSlot(ctx, o, out.Running); o.Cluster.Slot == lifecycle.Unused {
			o.Cluster.Slot, o.Cluster.Err = s.founderSlot(ctx, out.Running)
		}
	}
}

// serveCandidate makes this member visible to the others that use --discover.
func (s *starter) serveCandidate(founder bool) (err error) {
	if s.expect != nil {
		if s.roleUnknown && s.pods.err == nil {
			if founder {
				err = s.expect.AllowBootstrap()
			}
			s.roleUnknown = err != nil
		}
		return err
	}
	s.roleUnknown = !founder && s.pods.err != nil
	token := s.Server.InitialClusterToken
	s.expect, err = bootstrap.NewExpect(bootstrap.ExpectConfig{
		Name: s.Server.Name, PeerURLs: s.ownURLs(), Token: token, Count: s.Entry.Expect,
		FS: s.Server.FS, Dir: datadir.Home(s.Server.FS, s.Server.DataDir),
		ClusterID: func(m bootstrap.Members) uint64 { return member.ClusterID(m, token) },
		OnlyJoins: !founder, HasData: s.disk.Holdings.Intact,
	})
	if err == nil {
		s.listeners.peerStartupMux(s.Server.Logger).Handle("GET "+bootstrap.CandidatePath, s.expect)
	}
	return err
}

// resolveInitialCluster looks up the initial members once, if the flags do not list them.
func (s *starter) resolveInitialCluster(ctx context.Context) error {
	if s.resolved {
		return s.resolveErr
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if s.polls != nil { // the discovery service of an existing cluster may be long gone
		defer context.AfterFunc(s.polls.claimed, cancel)()
	}
	switch s.resolved = true; {
	case s.Entry.Discovery != nil:
		s.resolveErr = s.resolveByDiscovery(ctx)
	case s.Entry.SRV != nil:
		s.resolveErr = s.resolveBySRV(ctx)
	}
	return s.resolveErr
}

// resolveByDiscovery sets the initial cluster to the members that have registered with the
// discovery service.
func (e joiner) resolveByDiscovery(ctx context.Context) error {
	d := e.Entry.Discovery
	cfg := d.Client
	if d.Secure {
		generated, err := d.Options.Client()
		if err != nil {
			return usage.Errorf("--discovery-cert, --discovery-key and --discovery-cacert: %w", err)
		}
		cfg.TLS = generated()
	}
	keys, err := client.Open(cfg)
	if err != nil {
		return usage.Errorf("--discovery-endpoints: %w", err)
	}
	defer keys.Close()
	own := e.Server.InitialCluster[e.Server.Name]
	members, err := bootstrap.Registry{
		Keys: keys, Token: d.Token, Name: e.Server.Name, PeerURLs: own,
		ID:    member.MemberID(own, d.Token),
		Parse: netutil.ParseCluster, RequestTimeout: d.RequestTimeout, Logger: e.Server.Logger,
	}.Find(ctx)
	if err != nil {
		return bootstrapError(fmt.Errorf("failed to discover members through "+
			"--discovery-endpoints %s: %w",
			strings.Join(cfg.Endpoints, ","), err))
	}
	e.Server.Logger.Info("discovered the initial members through the discovery service",
		"discovery-token", d.Token, "initial-cluster", members.String())
	e.Server.InitialCluster = members
	return nil
}

// resolveBySRV sets the initial cluster to the members in the DNS SRV records.
func (s *starter) resolveBySRV(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, srvTimeout)
	defer cancel()
	found, err := s.Entry.SRV.Find(ctx, s.Server.Logger)
	if err != nil {
		return fmt.Errorf("failed to discover members through --discovery-srv %s: %w",
			s.Entry.SRV.Domain, err)
	}
	s.Server.Logger.Info("discovered the initial members through DNS SRV records", "domain",
		s.Entry.SRV.Domain, "initial-cluster", found.Members.String())
	s.srv = found
	s.Server.InitialCluster, s.Server.NamesUnknown = found.Members, true
	return nil
}

// observeSRVAmbiguity returns lifecycle.Founding.Ambiguous. A connection is enough to detect
// another member on this host, which serves no request while it waits for this one.
func (s *starter) observeSRVAmbiguity(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, bootstrap.ProbeTimeout)
	defer cancel()
	for _, neighbor := range s.srv.Neighbors {
		_, port, _ := net.SplitHostPort(neighbor)
		if s.listeners.hasPort(port) { // this member listens there without advertising it
			continue
		}
		conn, err := s.peerClient().Prober().Dial(ctx, neighbor)
		if err == nil {
			_ = conn.Close()
			return ""
		}
	}
	return s.srv.Ambiguity
}
