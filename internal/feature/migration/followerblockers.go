package migration

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
)

// Blockers describes the problems that keep this member from cutting over, with their remedies.
func (m *Follower) Blockers() (all []string) {
	if err := m.v2Err.Load(); err != nil {
		all = append(all, (*err).Error())
	}
	peers := m.Peers()
	// While etcd runs, a member that is down is only being replaced.
	isDue := !m.cfg.Hold &&
		!slices.ContainsFunc(peers, func(p Peer) bool { return p.Reachable && p.Kind == Etcd })
	for _, p := range peers {
		switch {
		case !p.Reachable && isDue:
			all = append(all, fmt.Sprintf("member %s is not reachable at its peer URL: start it, "+
				"or open its peer port", m.nameOf(p.ID)))
		case !p.Reachable:
		case p.Kind == Kvorum && p.NativeErr != nil:
			all = append(all, fmt.Sprintf("member %s is not reachable with Kvorum's protocol "+
				"(%v): let gRPC over HTTP/2 pass through any proxy in front of its peer URL, and "+
				"run the same release of Kvorum on all members", p.ID, p.NativeErr))
		case p.Kind == Native && m.cfg.Hold:
			all = append(all, fmt.Sprintf("member %s has cut over, but this member runs with "+
				"--hold-upgrade: restart it without the flag to follow", p.ID))
		}
	}
	return all
}

// nameOf returns the name of a member, or its ID if it has not started yet.
func (m *Follower) nameOf(id group.MemberID) string {
	row, _ := m.cfg.Store.MemberTable().Lookup(id)
	return cmp.Or(row.Name, id.String())
}

// errV2Data is the reason why a member neither cuts over nor rewrites etcd's database. Only etcd's
// WAL and snapshot files hold v2 data, so either step would lose it.
var errV2Data = errors.New("the cluster holds data of the v2 API")

// recordV2Data updates v2Err.
func (m *Follower) recordV2Data(v2 etcddir.V2Data) {
	if err := v2.Check(); err != nil {
		m.v2Err.Store(new(fmt.Errorf("%w: %w", errV2Data, err)))
	} else {
		m.v2Err.Store(nil)
	}
}

// readV2Data returns the v2 data as of the store's position.
func (m *Follower) readV2Data() (etcddir.V2Data, error) {
	v, _ := m.cfg.Store.ClusterVersion()
	if v.Compare(store.Version{Major: 3, Minor: 6}) >= 0 { // the v2 API has been removed
		return etcddir.V2Data{}, nil
	}
	from, err := m.wal.Directory()
	if err != nil {
		return nil, err
	}
	defer from.Close()
	return from.V2Data(uint64(m.cfg.Store.Position().Index))
}
