package store

import (
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

const (
	// metaFormat is the key of one byte: formatVersion plus the feature level.
	metaFormat = "mformat"
	// formatVersion is the version of the database format at feature level 0.
	formatVersion = 1
)

// ErrMembershipChanged is returned for a command.Upgrade that is based on an outdated membership.
var ErrMembershipChanged = errors.New("the membership changed while the feature level was raised")

// FeatureLevel returns the cluster's feature level as of this member's applied index. The level
// never decreases, and it rises only after every member has reported support for it. FeatureLevel
// is one atomic load, and is safe for concurrent use.
func (d *database) FeatureLevel() uint64 { return d.level.Load() }

// featureLevelRow holds the feature level. It is stored as part of the format version, so a release
// that does not support the level rejects the database and its snapshots.
type featureLevelRow struct{ cell[uint64] }

func formatRecord(featureLevel uint64) []byte { return []byte{formatVersion + byte(featureLevel)} }

func (r *featureLevelRow) write(b pebbledb.Batch) error {
	return b.Set([]byte(metaFormat), formatRecord(r.load()))
}

func (r *featureLevelRow) read(db pebbledb.Reader) error {
	format, closer, err := db.Get([]byte(metaFormat))
	if err != nil {
		return fmt.Errorf("%w: cannot read the format record: %w", ErrDamaged, err)
	}
	defer closer.Close()
	const newest = formatVersion + level.Max
	isSupported := len(format) == 1 && formatVersion <= format[0] && format[0] <= newest
	if !isSupported {
		return fmt.Errorf("%w: found format %v, but this binary supports formats up to %d: "+
			"run the newer Kvorum version that wrote it", ErrNewerFormat, format, newest)
	}
	r.value = new(uint64(format[0] - formatVersion))
	return nil
}

// upgrade raises the feature level. It needs no authorization, because clients cannot send it.
func (a *applier) upgrade(u command.Upgrade) error {
	switch {
	case u.Level <= a.level.load():
		// Several members may propose the same upgrade.
		return nil
	case u.ConfigIndex != a.members.load().ConfigIndex:
		// A member that the proposer has not checked may have joined.
		return ErrMembershipChanged
	case u.Level > level.Max:
		// The other members accept the upgrade, so a rejection would make this one diverge.
		return fatal(fmt.Errorf("%w: the cluster is at feature level %d, but this binary supports "+
			"only level %d: run the Kvorum version that the other members run", ErrNewerFormat,
			u.Level, level.Max))
	}
	a.level.set(u.Level)
	a.Roll([]byte(metaFormat), formatRecord(u.Level))
	return nil
}

// publishLevel makes a raised feature level visible. Unless the store is deterministic, it also
// starts a flush, so that an older release rejects the data directory at startup rather than while
// it replays the Raft log.
func (d *database) publishLevel(g *generation) {
	d.level.Store(g.tables().level.load())
	if d.opts.Deterministic {
		return // the flush would race with the next entries
	}
	if _, err := g.db.AsyncFlush(); err != nil {
		d.opts.Logger.Warn("failed to flush the database after the feature level rose",
			"error", err)
	}
}
