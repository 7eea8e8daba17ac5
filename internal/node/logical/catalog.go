package logical

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server"
	"github.com/kvorum/kvorum/replica"
)

const (
	// drainedRecord is the ID of the catalog's record that holds the drained machines, as a JSON
	// array. All other records are entries.
	drainedRecord = 0
	// catalogInterval is the delay before work on the catalog is repeated.
	catalogInterval = time.Second
)

// follower is a machine's copy of the catalog.
type follower struct {
	wake chan struct{}
	// changing serializes this machine's changes, which would otherwise reject each other. It is
	// acquired before mu.
	changing sync.Mutex

	mu     sync.Mutex
	stored map[uint64]stored
	// seen holds the records that have been processed, and versions their entries' versions.
	seen     map[uint64]string
	versions map[uint64]uint64
	drained  []string
	// problems maps a cluster's ID to the error that keeps its entry from being read or saved.
	problems sync.Map
}

func (m *Machine) loadEntries() error {
	all, unreadable, err := m.files.load()
	c := &m.catalog
	c.wake, c.stored = make(chan struct{}, 1), make(map[uint64]stored)
	c.seen, c.versions = make(map[uint64]string), make(map[uint64]uint64)
	for _, s := range all {
		c.stored[s.ID] = s
	}
	for id, err := range unreadable {
		m.log.Error("the entry of a logical cluster is corrupt; waiting for the catalog's copy",
			"error", err)
		c.problems.Store(id, err)
	}
	m.publishLocked()
	return err
}

func (m *Machine) publishLocked() {
	entries := make(map[uint64]*Entry, len(m.catalog.stored))
	for id, s := range m.catalog.stored {
		entries[id] = s.Entry
	}
	v := newView(entries, m.catalog.drained)
	m.view.Store(v)
	m.routed.closeMisrouted(v)
}

// CatalogChanged is the root's store.Options.CatalogChanged.
func (m *Machine) CatalogChanged() { signal(m.catalog.wake) }

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// runCatalog follows the catalog. Without logical clusters, it never wakes up.
func (m *Machine) runCatalog() {
	root, j, logged := m.root.Load(), janitor{Machine: m}, time.Time{}
	for chores := time.Now(); ; {
		_, ahead := m.follow()
		if time.Since(chores) >= catalogInterval {
			err := m.restoreEntries(ahead)
			if err == nil {
				err = m.followRename()
			}
			if root.Local.Leadership().Role != replica.Leader {
				j = janitor{Machine: m}
			} else if err == nil {
				err = j.step()
			}
			if err != nil && m.ctx.Err() == nil && time.Since(logged) >= time.Minute {
				logged = time.Now()
				m.log.Warn("failed to update the catalog of logical clusters; retrying",
					"error", err)
			}
			chores = time.Now()
		}
		var again <-chan time.Time
		if len(m.view.Load().entries) > 0 {
			again = time.After(catalogInterval)
		}
		select {
		case <-m.catalog.wake:
		case <-again:
		case <-m.ctx.Done():
			return
		}
	}
}

// follow takes over the catalog's new entries. It returns the catalog's version, and the entries of
// which this machine has a newer copy.
func (m *Machine) follow() (version uint64, ahead []*Entry) {
	c := &m.catalog
	c.mu.Lock()
	defer c.mu.Unlock()
	catalog := m.root.Load().State().Catalog()
	var changed []uint64
	for id, record := range catalog.Records {
		if c.seen[id] == record {
			continue
		}
		changed = append(changed, id)
		if err := m.takeLocked(id, record); err != nil {
			if _, logged := c.problems.Swap(id, err); !logged {
				m.log.Error("failed to process a record of the catalog of logical clusters",
					"error", err)
			}
			continue
		}
		c.seen[id] = record
		c.problems.Delete(id)
	}
	if len(changed) > 0 {
		m.publishLocked()
	}
	for _, id := range changed {
		if s, ok := c.stored[id]; ok && !s.pending {
			m.notifyRunner(s)
		}
	}
	for id, s := range c.stored {
		// A record that this release cannot read must not be overwritten.
		if s.Version > c.versions[id] && c.seen[id] == catalog.Records[id] {
			ahead = append(ahead, s.Entry)
		}
	}
	return catalog.Version, ahead
}

// takeLocked processes one record. If only saving it fails, it takes effect nevertheless, so that a
// full disk does not keep an operator from moving clusters away.
func (m *Machine) takeLocked(id uint64, record string) error {
	c := &m.catalog
	if id == drainedRecord {
		c.drained = nil // the current view refers to the old array
		return json.Unmarshal([]byte(record), &c.drained)
	}
	e, err := decodeEntry([]byte(record))
	if err != nil || e.ID != id {
		return fmt.Errorf("invalid record of logical cluster %x: %v", id, err)
	}
	c.versions[id] = e.Version
	next := stored{Entry: e}
	if old, ok := c.stored[id]; ok {
		if e.Version < old.Version {
			return nil
		}
		// A restored catalog can be unaware that the creation has succeeded.
		if e.isRolledBack() && (old.Phase == active || old.Phase == deleted) {
			e = new(*old.Entry)
			e.Version = c.versions[id] + 1
		}
		if _, unsaved := c.problems.Load(id); !unsaved && !old.pending &&
			encode(old.Entry) == record {
			return nil
		}
		names, err := m.files.list(m.files.clusterDir(e))
		next = old.receive(e, len(names) > 0 || err != nil, time.Now())
	}
	c.stored[id] = next
	return m.files.save(next)
}

func encode(v any) string {
	data, _ := json.Marshal(v) // entries and names cannot fail
	return string(data)
}

// restoreEntries writes this machine's newer entries to the catalog. A root that is merely catching
// up has them once a quorum has confirmed its state.
func (m *Machine) restoreEntries(candidates []*Entry) error {
	for _, e := range candidates {
		err := m.changeRecord(m.ctx, func(*view) (uint64, any, error) {
			if _, ahead := m.follow(); !slices.Contains(ahead, e) {
				return 0, nil, nil
			}
			m.log.Warn("the catalog is older than this machine's copy; updating it",
				"cluster", e.Name)
			return e.ID, e, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// change replaces an entry with the result of edit, which is called again if the catalog changes in
// the meantime. edit returns a new Entry, or nil to change nothing.
func (m *Machine) change(ctx context.Context, edit func(*view) (*Entry, error)) (*Entry, error) {
	var e *Entry
	err := m.changeRecord(ctx, func(v *view) (_ uint64, _ any, err error) {
		if e, err = edit(v); e == nil || err != nil {
			return 0, nil, err
		}
		if e.Version = 1; v.entries[e.ID] != nil {
			e.Version = v.entries[e.ID].Version + 1
		}
		return e.ID, e, nil
	})
	return e, err
}

// changeRecord is like change for any record. edit sees all changes that completed before the call.
func (m *Machine) changeRecord(
	ctx context.Context, edit func(*view) (id uint64, record any, err error),
) error {
	root := m.root.Load()
	m.catalog.changing.Lock()
	defer m.catalog.changing.Unlock()
	for {
		if err := root.Local.Barrier(ctx); err != nil {
			return err
		}
		version, _ := m.follow()
		id, record, err := edit(m.view.Load())
		if record == nil || err != nil {
			return err
		}
		err = proposeCatalogChange(ctx, root, command.CatalogChange{
			IfVersion: version, ID: id, Record: []byte(encode(record)),
		})
		switch {
		case errors.Is(err, store.ErrCatalogFull):
			return rejected("%v: use another root cluster", err)
		case !errors.Is(err, store.ErrCatalogChanged):
			m.follow()
			return err
		}
	}
}

func proposeCatalogChange(ctx context.Context, root *server.Server, c command.CatalogChange) error {
	if root.Local.FeatureLevel() < command.CatalogLevel {
		return store.ErrFeatureLevel // an older release would apply it differently
	}
	req := new(pb.InternalRaftRequest)
	command.SetExtension(req, command.Extension{Catalog: &c})
	return root.Requests.Propose(ctx, req)
}
