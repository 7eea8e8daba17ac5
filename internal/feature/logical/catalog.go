package logical

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/clusterlist"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// drainedRecord is the ID of the catalog's record that holds the drainList, and
	// machinesRecord holds machineRecords. Records with higher IDs are entries.
	drainedRecord, machinesRecord = 0, clusterlist.LastReservedRecord
	// catalogInterval is the delay before work on the catalog is repeated.
	catalogInterval = time.Second
)

// catalog is a machine's copy of the catalog. Its methods are safe for concurrent use.
type catalog struct {
	env
	// published is called with each new view, and then received with each changed entry. Both are
	// called with mu held.
	published func(*view)
	received  func(stored)

	latest atomic.Pointer[view]
	// changing serializes this machine's changes, which would otherwise reject each other. It is
	// acquired before mu.
	changing sync.Mutex

	mu     sync.Mutex
	stored map[uint64]stored
	// unread maps a record's ID to the machine's copy of it, while that file has a read error that
	// may pass. It is not replaced meanwhile, because it may be newer than the catalog. The view
	// has the catalog's entry instead, but no local member runs.
	unread map[uint64]string
	// corrupt maps a cluster's ID to the file of its entry, while that file has an error that will
	// not pass. The catalog's entry replaces it, if there is one.
	corrupt map[uint64]string
	// seen holds the records that have been processed, and recorded their entries.
	seen     map[uint64]string
	recorded map[uint64]*Entry
	machines machineRecords
	// drains is the catalog's list, and ownDrains the newest one that this machine has seen.
	drains, ownDrains drainList
	// problems maps a cluster's ID to the error that keeps its entry from being read or saved.
	problems sync.Map
	// contested has the IDs of the newer entries that a merge may give up. Each value is the
	// problem if the merge has to wait, and otherwise "".
	contested sync.Map
}

// load reads the entries and the drained machines that the machine has on disk.
func (c *catalog) load() error {
	paths, err := c.files.entryPaths()
	paths[drainedRecord] = c.files.drainsPath()
	c.stored = make(map[uint64]stored)
	c.unread, c.corrupt = make(map[uint64]string), make(map[uint64]string)
	c.seen, c.recorded = make(map[uint64]string), make(map[uint64]*Entry)
	for id, path := range paths {
		if err := c.readLocked(id, path); err != nil {
			c.log.Error("failed to read the machine's copy of the catalog", "path", path,
				"error", err)
		}
	}
	c.publishLocked()
	return err
}

// unloadedEntryAdvice is the remedy if neither the catalog nor the machine has a usable entry.
const unloadedEntryAdvice = "repair the file, or delete it and restart the machine, after which " +
	"the logical cluster's clients reach the root unless you revoke their access"

// readLocked reads the machine's copy of a record, and updates unread, corrupt and problems.
func (c *catalog) readLocked(id uint64, path string) (err error) {
	if id == drainedRecord {
		err = c.files.loadDrains(&c.ownDrains)
	} else {
		var s stored
		if s, err = c.files.read(path); err == nil {
			c.stored[s.ID] = s
		}
	}
	delete(c.unread, id)
	delete(c.corrupt, id)
	switch {
	case err == nil:
		c.problems.Delete(id)
	case diskerr.IsTemporary(err):
		c.unread[id] = path
		err = fmt.Errorf("failed to read %s: %w; check the disk, and delete the file if it "+
			"remains unreadable", path, err)
		c.problems.Store(id, err)
	case id == drainedRecord:
		// The catalog need not have this record, so nothing might ever end the problem.
		c.problems.Delete(id)
	default:
		// That includes a file that has disappeared since the start. An operator may have moved it
		// away to put a good copy in its place, and the tenant must not reach the root meanwhile.
		c.corrupt[id] = path
		err = fmt.Errorf("failed to read %s: %w; unless the catalog replaces the file, %s", path,
			err, unloadedEntryAdvice)
		c.problems.Store(id, err)
	}
	return err
}

// unloadedLocked returns the unread and the corrupt files, by the ID of their record.
func (c *catalog) unloadedLocked() map[uint64]string {
	paths := maps.Clone(c.unread)
	maps.Copy(paths, c.corrupt)
	return paths
}

// rereadLocked retries the unloaded files, and returns the IDs of those that have been read.
// The gate has not examined their entries, so the root's member must have caught up.
func (c *catalog) rereadLocked() (ids []uint64) {
	for id, path := range c.unloadedLocked() {
		_ = c.readLocked(id, path) // problems has the error
		if c.unread[id] != "" || c.corrupt[id] != "" {
			continue
		}
		ids = append(ids, id)
		if _, isEntry := c.stored[id]; isEntry {
			// Clients wait until the catalog agrees with the entry.
			c.contested.LoadOrStore(id, "")
		}
	}
	return ids
}

// hasUnloaded reports whether follow has files to retry.
func (c *catalog) hasUnloaded() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.unloadedLocked()) > 0
}

// replay passes the loaded entries to received.
func (c *catalog) replay() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.stored {
		if !s.pending {
			c.received(s)
		}
	}
}

func (c *catalog) view() *view { return c.latest.Load() }

func (c *catalog) publishLocked() {
	entries := make(map[uint64]*Entry, len(c.stored))
	for id, s := range c.stored {
		entries[id] = s.Entry
	}
	unknownEntry := ""
	for id, path := range c.unloadedLocked() {
		if e := c.recorded[id]; e != nil {
			entries[id] = e // its names and port are taken, and its clients are not the root's
		} else if id > machinesRecord {
			unknownEntry = max(unknownEntry, path) // any one, but always the same
		}
	}
	v := newView(entries, c.drains.Machines)
	v.unknownEntry = unknownEntry
	v.removed, v.ownDrains = c.machines.removed(), c.ownDrains.Version
	c.latest.Store(v)
	c.published(v)
}

// follow takes over the catalog's new entries. It returns the catalog's version, and the entries of
// which this machine has a newer copy.
func (c *catalog) follow() (version uint64, ahead []*Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var reread []uint64
	if wait.IsClosed(c.roster.root().Ready()) {
		reread = c.rereadLocked()
	}
	catalog := c.roster.root().State().Catalog()
	changed := c.changedLocked(catalog.Records)
	for _, id := range changed {
		record := catalog.Records[id]
		if err := c.takeLocked(id, record); errors.Is(err, errUnread) {
			continue // readLocked has reported the cause
		} else if err != nil {
			if _, logged := c.problems.Swap(id, err); !logged {
				c.log.Error("failed to process a record of the catalog of logical clusters",
					"error", err)
			}
			continue
		}
		c.seen[id] = record
		c.problems.Delete(id)
	}
	for _, id := range reread {
		if !slices.Contains(changed, id) {
			changed = append(changed, id)
		}
	}
	if len(changed) > 0 {
		c.publishLocked()
	}
	for _, id := range changed {
		if s, ok := c.stored[id]; ok && !s.pending {
			c.received(s)
		}
	}
	for id, s := range c.stored {
		if c.recorded[id] != nil && s.Version <= c.recorded[id].Version {
			c.contested.Delete(id)
		} else if c.seen[id] == catalog.Records[id] { // an unreadable record must not be replaced
			ahead = append(ahead, s.Entry)
		}
	}
	return catalog.Version, ahead
}

// changedLocked returns the IDs of the records that have not been processed. Those of active
// clusters come last, so that a crash does not leave a cluster active next to its successor.
func (c *catalog) changedLocked(records map[uint64]string) []uint64 {
	var first, last []uint64
	for id, record := range records {
		if c.seen[id] == record {
			continue
		}
		if e, err := decodeEntry([]byte(record)); err == nil && e.Active() {
			last = append(last, id)
		} else {
			first = append(first, id)
		}
	}
	slices.Sort(first)
	slices.Sort(last)
	return append(first, last...)
}

// errUnread means that a record has to wait until the machine's copy of it has been read.
var errUnread = errors.New("the machine's copy of the record is unread")

// takeLocked processes one record. If only saving it fails, it takes effect nevertheless, so that a
// full disk does not keep an operator from moving clusters away.
func (c *catalog) takeLocked(id uint64, record string) error {
	_, unread := c.unread[id]
	if id == drainedRecord {
		switch err := c.drains.decode([]byte(record)); {
		case err != nil:
			return err
		case unread:
			return errUnread
		case c.drains.Version < c.ownDrains.Version &&
			!slices.Equal(c.drains.Machines, c.ownDrains.Machines):
			return nil // restoreDrains decides
		}
		return c.keepDrainsLocked()
	}
	if id == machinesRecord {
		c.machines = nil
		return json.Unmarshal([]byte(record), &c.machines)
	}
	e, err := decodeEntry([]byte(record))
	if err != nil || e.ID != id {
		return fmt.Errorf("invalid record of logical cluster %x: %v", id, err)
	}
	c.recorded[id] = e
	if unread {
		return errUnread
	}
	next := stored{Entry: e}
	if old, ok := c.stored[id]; ok {
		switch old.receptionOf(e) {
		case ignoreRecord:
			return nil
		case outrankRecord:
			e = new(*old.Entry)
			e.Version = c.recorded[id].Version + 1
		}
		if _, unsaved := c.problems.Load(id); !unsaved && !old.pending &&
			encode(old.Entry) == record {
			return nil
		}
		names, err := c.files.list(c.files.clusterDir(e))
		next = old.receive(e, len(names) > 0 || err != nil, time.Now())
	}
	c.stored[id] = next
	delete(c.corrupt, id)
	return c.files.save(next)
}

func encode(v any) string {
	data, _ := json.Marshal(v) // entries and names cannot fail
	return string(data)
}

// change replaces an entry with the result of edit, which is called again if the catalog changes in
// the meantime. edit returns a new Entry, or nil to change nothing.
func (c *catalog) change(ctx context.Context, edit func(*view) (*Entry, error)) (*Entry, error) {
	var e *Entry
	err := c.changeRecord(ctx, func(v *view) (_ uint64, _ any, err error) {
		e, err = edit(v)
		if e == nil || err != nil {
			return 0, nil, err
		}
		if d, ahead := c.divergenceOf(e.ID); ahead && !d.isFastForward() {
			return 0, nil, rejected("this machine's copy of logical cluster %s comes from another "+
				"root: retry, or send the request to another machine", e.Name)
		}
		old, root := cmp.Or(v.entries[e.ID], new(Entry)), c.roster.root().Local
		e.Version = old.Version + 1
		if root.FeatureLevel() >= level.ClusterMachines {
			e.recordDecision(old, fmt.Sprintf("%x/%s", root.ClusterID(),
				root.MemberTable().Lineage))
		}
		return e.ID, e, checkChange(v, e)
	})
	return e, err
}

// changeRecord is like change for any record. edit sees all changes that completed before the call.
func (c *catalog) changeRecord(
	ctx context.Context, edit func(*view) (id uint64, record any, err error),
) error {
	c.changing.Lock()
	defer c.changing.Unlock()
	for {
		if err := c.roster.root().Local.Barrier(ctx); err != nil {
			return err
		}
		version, _ := c.follow()
		id, record, err := edit(c.view())
		if record == nil || err != nil {
			return err
		}
		err = c.propose(ctx, command.CatalogChange{
			IfVersion: version, ID: id, Record: []byte(encode(record)),
		})
		switch {
		case errors.Is(err, store.ErrCatalogFull):
			return rejected("%v: use another root cluster", err)
		case !errors.Is(err, store.ErrCatalogChanged):
			c.follow()
			return err
		}
	}
}

// advance replaces an entry and logs why, unless the entry has changed in the meantime.
func (c *catalog) advance(from, to *Entry, why string) error {
	e, err := c.change(c.ctx, func(v *view) (*Entry, error) {
		starts := to.isCopying() && !from.isCopying()
		if v.entries[from.ID].Version != from.Version || starts && !v.mayStartCopying(time.Now()) {
			return nil, nil
		}
		return to, nil
	})
	if e != nil && err == nil && why != "" {
		c.log.Info(why, "cluster", e.Name, "from", from.Machines, "to", e.Machines)
	}
	return err
}

// confirmEntry returns the reason why e may be outdated, or "". A machine that has lost its disk
// sees the entries of past creations while the root catches up.
func (c *catalog) confirmEntry(ctx context.Context, e *Entry) string {
	if err := c.roster.root().Local.Barrier(ctx); err != nil {
		return "the root has no quorum: " + err.Error()
	}
	if c.follow(); c.view().entries[e.ID].Version != e.Version {
		return "the catalog has changed" // follow has woken the runner
	}
	return ""
}

// propose returns once a change is applied. After an error that is not one of package store's, the
// change may still take effect.
func (c *catalog) propose(ctx context.Context, change command.CatalogChange) error {
	if c.roster.root().Local.FeatureLevel() < level.Catalog {
		return store.ErrFeatureLevel // an older release would apply it differently
	}
	req := new(pb.InternalRaftRequest)
	command.SetExtension(req, command.Extension{Catalog: &change})
	return c.roster.root().Requests.Propose(ctx, req)
}
