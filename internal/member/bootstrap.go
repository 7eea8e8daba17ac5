package member

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/replica/group"
)

// Join describes a member that has been added to a running cluster but has no data yet. The member
// starts with an empty Raft log and no configuration, and receives its state from the leader.
type Join struct {
	// Cluster is the cluster ID, and ID is this member's ID.
	Cluster, ID uint64
	// Members is the member list reported by an existing member. It is used only until the
	// replicated member table arrives.
	Members []JoinMember
	// Etcd is set if the cluster uses etcd's peer protocol. The member then joins as a follower.
	Etcd bool
}

// JoinMember is an entry of the member list.
type JoinMember = bootstrap.Member

// Rows returns the members sorted by ID.
func (j *Join) Rows() []store.Member {
	var out []store.Member
	for _, m := range j.Members {
		out = append(out, store.Member{
			ID: group.MemberID(m.ID), Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs,
			IsLearner: m.IsLearner,
		})
	}
	slices.SortFunc(out, func(a, b store.Member) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// bootstrapJoin creates the empty state of a joining member.
func (s *Server) bootstrapJoin(have datadir.Identity) error {
	if err := s.dir.Reset(); err != nil {
		return err
	}
	rows := s.cfg.Join.Rows()
	if err := store.Create(s.storeOptions(), group.Position{}, rows); err != nil {
		return fmt.Errorf("failed to create empty database: %w", err)
	}
	s.cfg.Logger.Info("joining an existing cluster", "cluster-id", fmt.Sprintf("%x", have.Cluster),
		"member-id", have.Member.String(), "members", len(rows))
	return nil
}

// claimDisk assigns the data directory a disk ID if it has none, and reports whether the initial
// state must be created. If a first start was interrupted after the Raft log was created, the
// existing files are kept, because the member may already have voted or acknowledged entries.
func (s *Server) claimDisk(have *datadir.Identity) (fresh bool, err error) {
	if have.Disk == "" {
		have.Disk = newDiskID()
		if err := s.dir.Write(*have); err != nil {
			return false, err
		}
	}
	if have.Complete {
		return false, nil
	}
	begun, err := s.dir.HasLog()
	return !begun && err == nil, err
}

// bootstrap creates the initial state of a new cluster, which is identical on all members.
func (s *Server) bootstrap(cluster uint64, members []store.Member) error {
	if err := s.dir.Reset(); err != nil {
		return err
	}
	var err error
	if create := s.cfg.CreateDatabase; create != nil {
		err = create(s.dir.StatePath(), restore.FirstPosition(members), members)
	} else {
		err = store.Create(s.storeOptions(), restore.FirstPosition(members), members)
	}
	if err != nil {
		return fmt.Errorf("failed to create database: %w", err)
	}
	s.cfg.Logger.Info("bootstrapping a new cluster", "cluster-id", fmt.Sprintf("%x", cluster),
		"members", len(members))
	return nil
}

// newDiskID returns a random ID for a data directory.
func newDiskID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// ClusterIDOf returns the ID of a cluster that was bootstrapped with these members.
func ClusterIDOf(memberIDs []uint64) uint64 {
	var rows []store.Member
	for _, id := range slices.Sorted(slices.Values(memberIDs)) {
		rows = append(rows, store.Member{ID: group.MemberID(id)})
	}
	return membership.ClusterID(rows)
}
