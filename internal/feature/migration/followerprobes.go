package migration

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/feature/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/group"
)

// versionWaitTimeouts is the number of election timeouts for which an entry waits for etcd's exact
// version, if its result depends on it.
const versionWaitTimeouts = 10

// nativeTestTimeouts is the number of election timeouts that a test of Kvorum's protocol may take,
// and after which a successful one is repeated.
const nativeTestTimeouts = 5

// Peer describes another member as of the last probe.
type Peer struct {
	ID group.MemberID
	// PeerKind, Hold and Version are kept while the peer is unreachable.
	Kind      PeerKind
	Reachable bool
	// Hold is set if the peer prevents the cutover.
	Hold bool
	// Version is the exact version of an etcd member, or the one that a Kvorum member has seen.
	Version string
	// NativeErr is the reason why a Kvorum member is not reachable with Kvorum's protocol.
	// testedAt is the time of that test.
	NativeErr error
	testedAt  time.Time
}

// probes holds what the peers have reported at /version.
type probes struct {
	mu    sync.Mutex
	peers map[group.MemberID]*probedPeer
	// version is the etcd version by whose rules entries are applied, or "" if it is unknown.
	// learned is closed once it is known.
	version string
	learned chan struct{}
	// unsaved is set after a failure to record version, so that the next probe retries.
	unsaved atomic.Bool
}

type probedPeer struct {
	Peer
	urls    []string
	probing bool
}

func (p *probes) init(version string) {
	p.learned = make(chan struct{})
	p.setVersionLocked(version)
}

func (p *probes) setVersionLocked(version string) {
	if p.version == "" && version != "" {
		close(p.learned)
	}
	p.version = version
}

// Peers returns the other members, sorted by ID.
func (m *Follower) Peers() (all []Peer) {
	m.probes.mu.Lock()
	defer m.probes.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(m.probes.peers)) {
		all = append(all, m.probes.peers[id].Peer)
	}
	return all
}

// updatePeers passes the member table to the transport and the probes.
func (m *Follower) updatePeers() {
	table := m.cfg.Store.MemberTable()
	members := table.Rows
	if !m.isReady() { // the table of a joining member is empty or outdated
		members = slices.Concat(members, m.cfg.Seeds)
	}
	var removed []uint64
	for _, id := range table.RemovedIDs() {
		removed = append(removed, uint64(id))
	}
	urls, peers := map[uint64][]string{}, map[group.MemberID]*probedPeer{}
	m.probes.mu.Lock()
	for _, row := range members {
		if row.ID != m.cfg.ID && !table.Removed(row.ID) {
			p := cmp.Or(m.probes.peers[row.ID], &probedPeer{Peer: Peer{ID: row.ID}})
			p.urls, urls[uint64(row.ID)], peers[row.ID] = row.PeerURLs, row.PeerURLs, p
		}
	}
	m.probes.peers = peers
	m.probes.mu.Unlock()
	m.transport.SetPeers(urls, removed)
}

// probeAll starts a probe of every peer that has none in progress.
func (m *Follower) probeAll() {
	m.probes.mu.Lock()
	defer m.probes.mu.Unlock()
	for id, p := range m.probes.peers {
		if urls, before := p.urls, p.Peer; !p.probing {
			p.probing = true
			m.running.Go(func() { m.recordProbe(p, m.testNative(m.probe(id, urls), before, urls)) })
		}
	}
}

// probe requests a peer's version from the first of its URLs that responds.
func (m *Follower) probe(id group.MemberID, urls []string) Peer {
	for _, url := range urls {
		ctx, cancel := context.WithTimeout(m.ctx, m.electionTimeout())
		v, err := m.cfg.Client.Version(ctx, url)
		cancel()
		switch marker := v.Kvorum; {
		case err != nil:
		case marker == nil:
			return Peer{ID: id, Kind: Etcd, Reachable: true, Version: v.Server}
		case marker.Cluster != m.cfg.Cluster, marker.Member != uint64(id):
		case marker.CutOver:
			return Peer{ID: id, Kind: Native, Reachable: true}
		default:
			return Peer{
				ID: id, Kind: Kvorum, Reachable: true, Hold: marker.Hold, Version: marker.Etcd,
			}
		}
	}
	return Peer{ID: id}
}

// testNative adds to the result of a probe whether Kvorum's protocol reaches the peer.
func (m *Follower) testNative(found, before Peer, urls []string) Peer {
	if found.Kind != Kvorum || m.cfg.Native == nil {
		return found
	}
	if before.Kind == Kvorum && before.NativeErr == nil &&
		time.Since(before.testedAt) < nativeTestTimeouts*m.electionTimeout() {
		found.testedAt = before.testedAt
		return found
	}
	for _, url := range urls {
		ctx, cancel := context.WithTimeout(m.ctx, nativeTestTimeouts*m.electionTimeout())
		found.NativeErr = m.cfg.Native.Check(ctx, url, uint64(found.ID))
		if cancel(); found.NativeErr == nil {
			break
		}
	}
	found.testedAt = time.Now()
	return found
}

func (m *Follower) recordProbe(p *probedPeer, found Peer) {
	if found.Kind == Etcd && etcdapply.PredatesFollowing(found.Version) {
		m.cancel(fmt.Errorf("%w: member %s runs %w", etcddir.ErrUnsupported, found.ID,
			etcdapply.CheckRelease(found.Version)))
		return
	}
	// The version must be recorded before the cutover, which this event may allow.
	if found.Reachable {
		defer func() {
			_ = m.post(m.ctx, func(c *followerCore) {
				c.probed(found.ID, found.Kind, found.Hold)
				c.testedNative(found.ID, found.Kind == Kvorum && found.NativeErr == nil)
			})
		}()
	}
	// If the etcd members differ, the leader's version decides.
	_, err := store.ParseVersion(found.Version) // a pre-release does not identify the rules
	leads := found.Kind == Etcd && m.Leadership().Leader == found.ID
	m.probes.mu.Lock()
	learned := err == nil && found.Version != m.probes.version &&
		(m.probes.version == "" || leads)
	if learned {
		m.probes.setVersionLocked(found.Version)
	}
	if p.probing, p.Reachable = false, false; found.Reachable {
		p.Peer = found
	}
	m.probes.mu.Unlock()
	if !m.probes.unsaved.Swap(false) && !learned {
		return
	}
	if err := m.updateIdentity(func(e *datadir.Etcd) error {
		m.probes.mu.Lock()
		defer m.probes.mu.Unlock()
		e.Version = m.probes.version
		return nil
	}); err != nil {
		m.probes.unsaved.Store(true)
		m.cfg.Target.Logger.Warn("failed to record etcd's version", "error", err)
	}
}

// rules implements applier.rules. A version in the configuration takes precedence.
func (m *Follower) rules(wait bool) Rules {
	rules := m.cfg.Target.Rules
	if rules.Version != "" {
		return rules
	}
	if wait {
		select {
		case <-m.probes.learned:
		case <-time.After(versionWaitTimeouts * m.electionTimeout()):
		case <-m.ctx.Done():
		}
	}
	rules.Version = m.EtcdVersion()
	return rules
}

// EtcdVersion returns the release that the cluster's etcd members run or ran, or "" if it is
// unknown. A version in the configuration takes precedence.
func (m *Follower) EtcdVersion() string {
	m.probes.mu.Lock()
	defer m.probes.mu.Unlock()
	return cmp.Or(m.cfg.Target.Rules.Version, m.probes.version)
}
