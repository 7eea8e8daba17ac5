package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/recovery/inspect"
	"github.com/kvorum/kvorum/internal/storage/restore"
)

// addPeers queries the members whose data directories were not inspected.
func (s *Survey) addPeers(ctx context.Context, o Options) {
	if len(s.members) == 0 && o.FindCluster != nil {
		s.members = membersOf(o.FindCluster(ctx))
	}
	if len(s.members) == 0 {
		for _, name := range slices.Sorted(maps.Keys(o.Members)) {
			s.members = append(s.members, memberops.Member{Name: name, PeerURLs: o.Members[name]})
		}
	}
	slices.SortFunc(s.members, func(a, b memberops.Member) int {
		return cmp.Compare(a.Name, b.Name)
	})
	clusters := make([]string, len(s.members))
	sources := make([]*Source, len(s.members))
	var wait sync.WaitGroup
	directories := s.Sources
	for i, m := range s.members {
		for _, known := range directories {
			if known.is(m) {
				sources[i], known.voter = known, !m.Learner
			}
		}
		if sources[i] != nil {
			// A directory can be an old copy of a member that is running.
			wait.Go(func() { sources[i].hasQuorum = hasQuorum(ctx, o.Peers, m) })
			continue
		}
		sources[i] = &Source{
			Report: Report{
				Name: cmp.Or(m.Name, m.ID), ID: m.ID, Location: strings.Join(m.PeerURLs, ","),
				State: Unreachable,
			},
			facts: facts{voter: !m.Learner, remote: true},
		}
		s.Sources = append(s.Sources, sources[i])
		wait.Go(func() { clusters[i] = sources[i].query(ctx, o.Peers, m) })
	}
	wait.Wait()
	for i, id := range clusters {
		if id != "" && !s.sameCluster(id, sources[i]) {
			sources[i].hasQuorum = false
		}
	}
}

// is reports whether s belongs to a member. Neither flags nor an empty directory have an ID.
func (s *Source) is(m memberops.Member) bool {
	if s.ID == "" || m.ID == "" {
		return s.Name == m.Name
	}
	return s.ID == m.ID
}

// Reconsider checks the choice again once its data has been read. That data can name members that
// neither the flags nor a database did, and an archive that has grown meanwhile has a live writer.
func (s *Survey) Reconsider(ctx context.Context, l *restore.Loaded) error {
	o := s.options
	if o.Rehearsal {
		return nil
	}
	more := &Survey{ClusterID: s.ClusterID, members: inspect.MembersOf(l.Store.Members())}
	for _, known := range s.members {
		more.members = slices.DeleteFunc(more.members, func(m memberops.Member) bool {
			return slices.Equal(known.PeerURLs, m.PeerURLs)
		})
	}
	if len(more.members) > 0 {
		more.addPeers(ctx, o)
	}
	if slices.ContainsFunc(more.Sources, func(m *Source) bool { return m.State != Unreachable }) {
		s.members, s.Sources = append(s.members, more.members...),
			append(s.Sources, more.Sources...)
		if _, err := s.Choose(o.From); err != nil {
			return err
		}
	}
	for _, a := range s.Sources {
		grown := l.Time.After(a.Time) && uint64(l.Store.Position().Index) > a.Index
		if a.State == Restorable && grown && o.From == "" {
			return refuse(Undetermined, "the archive is still receiving writes, so the cluster "+
				"has a quorum that this machine cannot reach: check the network or, to recover "+
				"anyway, pass --from archive")
		}
	}
	return context.Cause(ctx)
}

func hasQuorum(ctx context.Context, peers bootstrap.PeerClient, m memberops.Member) bool {
	return slices.ContainsFunc(m.PeerURLs, func(u string) bool {
		return peers.HasQuorum(ctx, bootstrap.Address{URL: u})
	})
}

// query fills in the state of a member, and returns its cluster ID if it responds.
func (s *Source) query(
	ctx context.Context, peers bootstrap.PeerClient, m memberops.Member,
) (cluster string) {
	for _, u := range m.PeerURLs {
		p, err := peers.Position(ctx, bootstrap.Address{URL: u})
		if p.Clusters != nil { // they run even while the root's member waits
			s.clusters = p.Clusters
		}
		var op *net.OpError
		switch {
		case err == nil:
			s.State, s.Problem, s.ID = Running, "", memberops.ID(p.Member)
			s.Term, s.Index, s.Revision, s.history = p.Term, p.Index, p.Revision, p.History
			s.archiveAhead = p.ArchiveAhead
			if m.Name == "" { // the name of a new member may be only in the Raft log
				s.Name = cmp.Or(p.Name, s.Name)
			}
			if !s.remote { // a peer may belong to another cluster, whose witness must not be fenced
				s.witness, s.witnessVotes = p.Witness, p.WitnessVotes
			}
			s.cannotRestart = p.LogDamaged
			if p.Corrupt {
				s.markAlarmed()
			} else if p.Damaged {
				s.setCorrupt(errCorruptDatabase)
			} else if p.Index == 0 {
				s.fail(Unusable, errors.New("the member has not received any data yet"))
			}
			s.hasQuorum = hasQuorum(ctx, peers, m)
			if s.hasQuorum && p.Lineage != "" {
				found, _ := peers.Probe(ctx, bootstrap.Address{URL: u})
				s.recovered = membersOf(found.Cluster)
			}
			return fmt.Sprintf("%x", p.Cluster)
		case s.State == Unknown:
		case errors.As(err, &op) && op.Op == "dial", errors.Is(err, context.DeadlineExceeded):
			s.fail(Unreachable, cmp.Or(errors.Unwrap(err), err))
		default:
			s.fail(Unknown, err)
			if waiting := waitingMember(ctx, peers, u); waiting.Instance != "" {
				s.fail(Unusable, fmt.Errorf("waiting for autopilot: %s", waiting.Reason))
				return ""
			}
			if p.Empty {
				s.fail(Unusable, errors.New("the member is starting with an empty data directory"))
				return ""
			}
		}
	}
	s.hasQuorum = s.State == Unknown && hasQuorum(ctx, peers, m)
	return ""
}

// waitingMember returns the request of a member that has no usable data and waits to be replaced,
// or the zero value.
func waitingMember(
	ctx context.Context, peers bootstrap.PeerClient, url string,
) (r bootstrap.RepairRequest) {
	ctx, cancel := context.WithTimeout(ctx, bootstrap.ProbeTimeout)
	defer cancel()
	if peers.Post(ctx, url, bootstrap.PollPath, bootstrap.Poll{}, &r) != nil {
		return bootstrap.RepairRequest{}
	}
	return r
}
