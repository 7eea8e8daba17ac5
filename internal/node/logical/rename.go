package logical

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/durable"
)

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
	if file, err := fs.Open(path); err == nil {
		defer file.Close()
		name, err := io.ReadAll(io.LimitReader(file, maxEntryFileBytes))
		r.formerName = string(name)
		return err
	}
	id, err := datadir.ReadIdentity(fs, dataDir)
	if err != nil || id.Name == "" || id.Name == r.name || !r.files.hasData() {
		return nil // the root's member reports an unreadable identity
	}
	r.formerName = id.Name
	return durable.Replace(fs, path, strings.NewReader(id.Name))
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
