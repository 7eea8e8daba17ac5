package logical

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/url"
	"strconv"
	"sync"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/audit"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/util/fdlimit"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/transport"
)

// A member of a logical cluster starts with smaller buffers than one that has a process to itself.
const (
	segmentBytes  = 2 << 20
	memTableBytes = 2 << 20
)

const (
	// maxJoins limits the members of a machine that catch up at the same time.
	maxJoins = 4
	// All archives of a machine may write one object at a time for each budgetPerArchiveObject of
	// its memory budget, within these limits.
	minArchiveObjects, maxArchiveObjects = 2, 8
	budgetPerArchiveObject               = 64 << 20
)

// resources holds what the members of a machine share.
type resources struct {
	root     *member.Config
	roster   *roster
	port     *transport.SharedPort
	archives *archive.Budget
	joins    chan struct{} // semaphore
	tables   sharedTables
}

func newResources(root *member.Config, machines *roster) *resources {
	objects := int64(maxArchiveObjects)
	if budget := root.MemoryBudgetBytes; budget > 0 {
		objects = min(max(budget/budgetPerArchiveObject, minArchiveObjects), objects)
	}
	return &resources{
		root: root, roster: machines, port: transport.NewSharedPort(),
		archives: archive.NewBudget(int(objects)), joins: make(chan struct{}, maxJoins),
	}
}

// memberConfig returns the configuration of a member that has data in dir. The member inherits the
// root's Tuning as a whole. The other fields are the machine's addresses and resources; each is
// named here, so that a new one is not shared with tenants by accident.
func (r *resources) memberConfig(e *Entry, dir string) member.Config {
	root, dialer := r.root, r.root.PeerDialer
	cfg := member.Config{
		Policy: member.Policy{
			Policy:      local.Policy{SharesMachine: true, HidesMachine: true, HasRandomID: true},
			AdmissionID: e.ID, AuditPrefix: e.Name + "/", IsRehearsal: r.roster.rehearsal,
			Port: r.port,
			Dial: func(ctx context.Context, address string) (net.Conn, error) {
				return dialMarked(ctx, dialer, address)
			},
		},
		// A tenant has no flags with which to end the rules that an imported snapshot carries.
		Compatibility: member.Compatibility{RaiseClusterVersion: true},
		Hooks: member.Hooks{
			PeerTLS: root.PeerTLS, PeerURLsOf: root.PeerURLsOf, ProcessMemory: root.ProcessMemory,
			TrackPeerTLS: root.TrackPeerTLS,
		},
		Name: root.Name, DataDir: dir, FS: root.FS, Logger: root.Logger.With("cluster", e.Name),
		// Like the root's member, it announces a change of the machine's address.
		InitialCluster: maps.Clone(root.InitialCluster), InitialClusterSet: root.InitialClusterSet,
		PeerURLsInferred: root.PeerURLsInferred, ListenPeerURLs: root.ListenPeerURLs,
		AdvertiseClientURLs: atPort(root.AdvertiseClientURLs, e.Port),

		Tuning: root.Tuning, Limits: root.Limits, Controller: root.Controller,
		Store: store.Options{MemTableBytes: memTableBytes, FlushesRarely: true},
	}
	limitLog(&cfg.Limits, r.spaceOf(e).QuotaBytes)
	// A token that is signed with the root's key would be valid in every cluster.
	cfg.AuthToken = ""
	if root.Archive != nil {
		cfg.Archive = new(*root.Archive)
		cfg.Archive.Store, cfg.Archive.Budget = r.archiveOf(e), r.archives
		cfg.Archive.SharedRetention = r.roster.retention
	}
	if root.Audit != nil {
		cfg.Audit = new(*root.Audit)
		cfg.Audit.Path = audit.Beside(cfg.Audit.Path, e.dirName())
	}
	return cfg
}

// limitLog keeps the Raft log small in relation to the quota. A snapshot of a small database
// serves a lagging member as well as a long log.
func limitLog(l *replica.Limits, quotaBytes int64) {
	l.SegmentBytes = segmentBytes
	if quotaBytes > 0 {
		keep := max(quotaBytes/8, segmentBytes)
		l.LogKeepBytes = min(cmp.Or(l.LogKeepBytes, replica.DefaultLogKeepBytes), keep)
		l.LogFlushBytes = min(cmp.Or(l.LogFlushBytes, replica.DefaultLogFlushBytes), 4*keep)
	}
}

// spaceOf returns a cluster's quota and retention. Those that it omits are the machine's.
func (r *resources) spaceOf(e *Entry) space.Limits {
	limits := r.root.Tuning.Space()
	if e.QuotaBytes != 0 {
		limits.QuotaBytes = e.QuotaBytes
	}
	if e.Compaction != 0 {
		limits.CompactionPeriod, limits.CompactionRevisions = e.Compaction, 0
	}
	return limits
}

// archiveOf returns the location of a cluster's continuous backup, or nil if there is none.
func (r *resources) archiveOf(e *Entry) archive.Store {
	if r.root.Archive == nil {
		return nil
	}
	return e.Archive(r.root.Archive.Store)
}

// atPort returns the network URLs among urls, with another port.
func atPort(urls []string, port int) (out []string) {
	seen := make(map[string]bool)
	for _, text := range urls {
		u, err := url.Parse(text)
		if err != nil || netutil.IsSocket(u) {
			continue
		}
		u.Host = net.JoinHostPort(u.Hostname(), strconv.Itoa(port))
		if !seen[u.String()] {
			seen[u.String()], out = true, append(out, u.String())
		}
	}
	return out
}

// sharedTables is the cache of open database files of all logical clusters. With one cache each,
// their limits would add up to more files than the process may open.
type sharedTables struct {
	mu     sync.Mutex
	cache  *pebbledb.FileCache // nil before the first get, and after close
	closed bool
}

func (t *sharedTables) get() *pebbledb.FileCache {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cache == nil && !t.closed {
		t.cache = pebbledb.NewFileCache(fdlimit.SharedTables())
	}
	return t.cache
}

// close frees the cache once the databases that use it are closed.
func (t *sharedTables) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cache != nil {
		t.cache.Release()
	}
	t.cache, t.closed = nil, true
}
