package logical

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// catalogWait limits awaitCatalog from the start of the machine, because a logical cluster must
// also restart while the root has no quorum.
const catalogWait = 3 * time.Second

// gate decides whether a local member may take clients, given that the machine's entries may be
// outdated after a start. Its methods are safe for concurrent use.
type gate struct {
	env
	catalog *catalog
	runners *runnerSet

	opened time.Time
	// ready is closed by confirm.
	ready chan struct{}
	// unconfirmed is set while the machine has datadir.UnconfirmedFile.
	unconfirmed atomic.Bool
	// dismissed has the IDs of the clusters that a peer has reported as moved or deleted. It counts
	// until ready is closed, and afterward only for a sole member that should have peers.
	dismissed sync.Map
}

// load reads the state of the gate from disk.
func (g *gate) load() {
	if names, err := g.files.list(g.files.dir); err != nil ||
		slices.Contains(names, datadir.UnconfirmedFile) {
		g.unconfirmed.Store(true)
		g.log.Info("logical clusters admit no clients on this machine until the root is ready")
	}
}

// confirm records that the machine has received a current catalog.
func (g *gate) confirm() {
	defer close(g.ready)
	if !g.unconfirmed.Swap(false) {
		return
	}
	path := g.files.fs.PathJoin(g.files.dir, datadir.UnconfirmedFile)
	if err := g.files.remove(path); err != nil {
		g.log.Warn("logical clusters will wait for the root again after a restart", "error", err)
	}
}

// awaitCatalog delays a client of a cluster with a single member until the machine has the current
// catalog. That member elects itself, even from a disk that predates a move or a deletion.
func (g *gate) awaitCatalog(e *Entry) {
	left := catalogWait - time.Since(g.opened)
	if left > 0 && (len(e.Machines) == 1 || g.unconfirmed.Load()) {
		select {
		case <-g.ready:
		case <-time.After(left):
		case <-g.ctx.Done():
		}
	}
}

func (g *gate) isReady() bool { return wait.IsClosed(g.ready) }

// dismissals returns the versions of the entries whose clients a machine must not serve, by ID.
func (v *view) dismissals(machine string, sole bool) map[uint64]uint64 {
	versions := make(map[uint64]uint64)
	for id, e := range v.entries {
		if !e.isRolledBack() && (!e.live() || !e.isHeldBy(machine) || sole && e.isReplicated()) {
			versions[id] = e.Version
		}
	}
	return versions
}

// firstRevisions returns Entry.FirstRevision by ID, for a member that a recovery of the root has
// left behind. A machine outside of the recovered root has outdated entries too, and reports none.
func (g *gate) firstRevisions(left group.MemberID) map[uint64]uint64 {
	revisions := make(map[uint64]uint64)
	if root := g.roster.root(); root != nil && wasRecoveredWithout(root.Local.MemberTable(), left) {
		g.catalog.follow()
		for id, e := range g.catalog.view().entries {
			revisions[id] = uint64(e.FirstRevision)
		}
	}
	return revisions
}

func wasRecoveredWithout(root store.MemberTable, id group.MemberID) bool {
	_, listed := root.Lookup(id)
	return root.Lineage != "" && !listed
}

// mayBeReplaced reports whether the local member of a cluster could serve although the cluster
// continues elsewhere. A sole member elects itself, and so can those that a recovery left behind.
func (g *gate) mayBeReplaced(e *Entry) bool {
	return e.Active() &&
		(slices.Equal(e.Machines, []string{g.name}) || g.cfg.LeftBehind && e.isHeldBy(g.name))
}

// peersToConsult returns the peer URLs of the other machines, if a member here mayBeReplaced. The
// root's member in dataDir must not be open.
func (g *gate) peersToConsult(dataDir string) (urls []string) {
	if !slices.ContainsFunc(g.catalog.view().sorted, g.mayBeReplaced) {
		return nil
	}
	fs := g.files.fs
	rows, err := store.ReadMembers(store.Options{FS: fs, Dir: datadir.StatePath(fs, dataDir)})
	if err != nil { // the root's member reports it
		for name, peerURLs := range g.cfg.Root.InitialCluster {
			rows = append(rows, store.Member{Name: name, PeerURLs: peerURLs})
		}
	}
	for _, row := range rows {
		if row.Name != g.name {
			urls = append(urls, row.PeerURLs...)
		}
	}
	return urls
}

// catalogQuery is forwarder.queryCatalog.
type catalogQuery func(peerURL string, query forwardHeader) map[uint64]uint64

// dismissUnconfirmed leaves a machine that was left behind with only the clusters that a peer
// reports as unchanged. A peer that is too old to report a recovery may have recovered any of them.
func (g *gate) dismissUnconfirmed(peerURLs []string, query catalogQuery) {
	var reported sync.Map
	var hasOldPeer atomic.Bool
	var queries sync.WaitGroup
	for _, u := range peerURLs {
		queries.Go(func() {
			revisions, responds := g.consult(u, query)
			if responds && revisions == nil {
				hasOldPeer.Store(true)
			}
			for id := range revisions {
				reported.Store(id, true)
			}
		})
	}
	queries.Wait()
	for id, e := range g.catalog.view().entries {
		if _, known := reported.Load(id); g.mayBeReplaced(e) && (!known || hasOldPeer.Load()) {
			g.dismissed.Store(id, true)
			g.log.Warn("failed to determine whether the logical cluster has been recovered; this "+
				"machine's copy admits no clients", "cluster", e.Name)
		}
	}
}

// consult dismisses the members that a peer knows to be replaced, and returns its firstRevisions.
// That needs no quorum. The entries stay unchanged: the peer's root may have another history.
func (g *gate) consult(
	peerURL string, query catalogQuery,
) (revisions map[uint64]uint64, responds bool) {
	versions := query(peerURL, forwardHeader{Dismissals: true, Sole: !g.cfg.LeftBehind})
	responds = versions != nil
	if responds && g.cfg.LeftBehind {
		own, _ := datadir.ReadIdentity(g.files.fs, g.cfg.Root.DataDir) // no peer confirms ID 0
		revisions = query(peerURL, forwardHeader{LeftBehind: own.Member})
	}
	for id, e := range g.catalog.view().entries {
		replaced := versions[id] > e.Version || revisions[id] > uint64(e.FirstRevision)
		if !replaced || !g.mayBeReplaced(e) {
			continue
		}
		if _, known := g.dismissed.Swap(id, true); known {
			continue
		}
		g.log.Warn("a peer reports that the logical cluster has been moved, deleted or recovered; "+
			"this machine's copy admits no clients", "cluster", e.Name, "peer", peerURL)
		if in := g.runners.instance(id); in != nil && g.cfg.LeftBehind && !g.isReady() {
			in.node.StopClients() // no catalog will arrive to stop them
		}
	}
	return revisions, responds
}

// serving returns the local member of a cluster if it takes client connections, and otherwise nil.
// It also checks the entry, on which the runner may not have acted yet.
func (g *gate) serving(id uint64) *instance {
	_, dismissed := g.dismissed.Load(id)
	if g.unconfirmed.Load() || dismissed && !g.isReady() {
		return nil
	}
	in, e := g.runners.instance(id), g.catalog.view().entries[id]
	if in == nil || !in.serving.Load() || e.Phase != active || !e.isHeldBy(g.name) ||
		in.superseded(e) || g.catalog.isContested(id) ||
		dismissed && e.isReplicated() && len(in.MemberTable().Rows) == 1 {
		return nil
	}
	return in
}
