package logical

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/group"
)

// A restored or recovered root lacks the machines that have yet to join it, so absence does not
// show a removal. Only the root's list of removed member IDs does, which a restore clears.

// machineRecords has the root's last member on each machine that holds data, by name. The value is
// removedMachine once that member has been removed without a successor.
type machineRecords map[string]group.MemberID

const removedMachine group.MemberID = 0

// next returns the records that follow from the entries and the root's members. It does no I/O.
func (r machineRecords) next(
	v *view, rows []store.Member, removed []group.MemberID,
) machineRecords {
	known, next := make(machineRecords), make(machineRecords)
	for name, id := range r {
		known[name] = id
		if slices.Contains(removed, id) {
			known[name] = removedMachine
		}
	}
	for _, row := range rows {
		known[row.Name] = row.ID
	}
	for _, e := range v.sorted {
		for _, name := range slices.Concat(e.Machines, e.MovingFrom) {
			if id, found := known[name]; found && e.Phase != purged {
				next[name] = id
			}
		}
	}
	return next
}

func (r machineRecords) removed() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r)), func(name string) bool {
		return r[name] != removedMachine
	})
}

// gone returns the machines for which nothing waits any longer.
func (v *view) gone() []string { return slices.Concat(v.drained, v.removed) }

// recordMachines brings machinesRecord up to date.
func (c *catalog) recordMachines(ctx context.Context, root *local.Member) error {
	edit := func(v *view) (uint64, any, error) {
		table := root.MemberTable()
		c.mu.Lock()
		defer c.mu.Unlock()
		next := c.machines.next(v, table.Rows, table.RemovedIDs())
		if maps.Equal(next, c.machines) || root.FeatureLevel() < level.ClusterMachines {
			return 0, nil, nil
		}
		return machinesRecord, next, nil
	}
	if _, changed, _ := edit(c.view()); changed == nil { // without a round of consensus
		return nil
	}
	return c.changeRecord(ctx, edit)
}

// renamer updates the entries after the machine has restarted with another name. It belongs to
// runCatalog.
type renamer struct {
	env
	catalog *catalog
	// formerName is the name that follow replaces, or "".
	formerName string
}

func (f files) formerNamePath() string { return f.fs.PathJoin(f.dir, "FORMER_NAME") }

// load sets formerName. It keeps the name in a file until follow has finished,
// because the root's member overwrites its own record when it opens.
func (r *renamer) load(dataDir string) error {
	fs, path := r.files.fs, r.files.formerNamePath()
	if name, err := r.files.readFile(path); !errors.Is(err, os.ErrNotExist) {
		r.formerName = string(name)
		return err
	}
	id, err := datadir.ReadIdentity(fs, dataDir)
	if diskerr.IsTemporary(err) { // the root's member may succeed, and overwrite the name
		return err
	}
	if err != nil || id.Name == "" || id.Name == r.name || !r.files.hasData() {
		return nil // the root's member reports an unreadable identity
	}
	r.formerName = id.Name
	return disk.Replace(fs, path, strings.NewReader(id.Name))
}

// follow replaces the machine's former name in the entries, once the root has the new one.
func (r *renamer) follow(ctx context.Context) error {
	if r.formerName == "" || r.roster.root().Local.ServedFor() == 0 {
		return nil
	}
	for {
		e, err := r.catalog.change(ctx, func(v *view) (*Entry, error) {
			i := slices.IndexFunc(v.sorted, func(e *Entry) bool {
				return (e.Active() || e.Deleted()) && e.isHeldBy(r.formerName) &&
					!e.isHeldBy(r.name)
			})
			// Another machine may have taken the name.
			if i < 0 || r.roster.peerURLs()[r.formerName] != nil {
				return nil, nil
			}
			next := *v.sorted[i]
			next.Machines = exchange(next.Machines, r.formerName, r.name)
			next.MovingFrom = exchange(next.MovingFrom, r.formerName, r.name)
			return &next, nil
		})
		if err != nil {
			return err
		}
		if e == nil {
			r.formerName = ""
			return r.files.remove(r.files.formerNamePath())
		}
	}
}
