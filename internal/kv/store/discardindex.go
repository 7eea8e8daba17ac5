package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// discardIndexFile is an empty file in a database's directory. It makes the next Open rebuild the
// disk index. Without it, the only voter of a cluster, which stops if its database fails, would
// meet the same corruption at every start.
const discardIndexFile = "DISCARD-INDEX"

// ErrIndexDiscarded is wrapped, beside ErrDamaged, by a failure that the next Open repairs.
var ErrIndexDiscarded = errors.New("only the key index is affected, and a restart rebuilds it")

func (o Options) discardIndexPath(name string) string {
	return o.FS.PathJoin(o.join(name), discardIndexFile)
}

// isIndexDamage reports whether cause is corruption of the disk index of the named database, or of
// a table that holds nothing else.
func (o Options) isIndexDamage(db pebbledb.DB, name string, cause error) bool {
	file, named := errors.AsType[*fileError](cause)
	if !named {
		return errors.Is(cause, mvcc.ErrCorruptIndex)
	}
	t, live := findTable(o, db, name, file.path)
	return live && mvcc.IsDiskIndex(t.keys.First) && mvcc.IsDiskIndex(t.keys.Last)
}

// discardIndexIfDamaged creates discardIndexFile if the failure of g is in its disk index. It
// returns the error to report.
func (d *database) discardIndexIfDamaged(g *generation, cause error) error {
	// Offline commands must report corruption instead of repairing it.
	isMember := d.opts.OnCorruptOpen != nil
	if !isMember || !isDamage(cause) || !d.opts.isIndexDamage(g.db, g.name, cause) {
		return cause
	}
	err := disk.Replace(d.opts.FS, d.opts.discardIndexPath(g.name), new(bytes.Buffer))
	if err != nil {
		return errors.Join(cause, err)
	}
	return fmt.Errorf("%w; %w", cause, ErrIndexDiscarded)
}

// checkIndexKept fails for a database that has discardIndexFile.
func (o Options) checkIndexKept(name string) error {
	_, err := o.FS.Stat(o.discardIndexPath(name))
	switch {
	case diskerr.IsAbsent(err):
		return nil
	case err != nil:
		return err
	}
	return fmt.Errorf("%w: it has failed before this start", mvcc.ErrCorruptIndex)
}

// rebuildDiscardedIndex replaces a placeholder with a copy of the database's records. The copy is
// in a new directory, without discardIndexFile.
func (s *Store) rebuildDiscardedIndex() error {
	return s.Recheck(func(pos group.Position, own io.Reader) error {
		if err := s.Stage(pos, own); err != nil {
			return err
		}
		return s.Repair(pos, func(group.StateMachine) error { return nil })
	})
}
