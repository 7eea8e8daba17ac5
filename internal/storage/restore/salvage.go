package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
)

// Salvage is like Directory, for a member with a corrupt database, a corrupt Raft log, or both. It
// brings back the current values that are readable, and no history.
type Salvage struct {
	Directory
	// Founders, if set, are the initial members of a cluster that began empty. Its complete Raft
	// log then replaces a database that is missing or has losses.
	Founders []store.Member
	// Progress, if set, receives the number of bytes read and their total.
	Progress func(done, all int64)
}

// Load implements Source.
func (s Salvage) Load(ctx context.Context, opts store.Options) (*Loaded, error) {
	id, err := datadir.SalvageIdentity(opts.FS, s.Path, s.LogDir)
	if err = errors.Join(err, opts.FS.RemoveAll(opts.Dir)); err != nil {
		return nil, err
	}
	pair, err := datadir.FindPair(opts.FS, s.Path, id, s.LogDir)
	if err := cmp.Or(err, pair.CheckRead()); err != nil {
		return nil, err
	}
	found, log := new(store.SalvageResult), salvagedLog(logOptions(opts.FS, s.Path, pair.Identity))
	fromLog := s.Founders != nil && datadir.LacksDatabase(opts.FS, s.Path)
	if !fromLog {
		found, err = store.Salvage(ctx, datadir.StatePath(opts.FS, s.Path), opts, s.Progress)
		fromLog = s.Founders != nil && err == nil && (hasLosses(found) || found.OldMetadata)
	}
	if fromLog {
		found = &store.SalvageResult{Files: found.Files}
		if err = opts.FS.RemoveAll(opts.Dir); err == nil {
			err = store.Create(opts, FirstPosition(s.Founders), s.Founders)
		}
	}
	if err != nil {
		return nil, err
	}
	if hasLosses(found) && !found.OldMetadata {
		if err := log.rebuild(ctx, opts, found); err != nil {
			return nil, fmt.Errorf("failed to rebuild the database from the Raft log: %w", err)
		}
	}
	l := &Loaded{Cluster: id.Cluster, Salvaged: &restoreplan.Salvaged{Files: found.Files}}
	if l.Store, err = store.Open(opts); err != nil {
		return nil, err
	}
	if err = log.catchUp(ctx, l, found); err == nil && !fromLog {
		err = found.Finish(ctx, l.Store)
	} else if err == nil && hasLosses(found) { // the missing entries may enable authentication
		err = errors.New("the database is lost, and the Raft log has a gap: restore a backup")
	}
	if err != nil {
		return nil, errors.Join(err, l.Store.Close())
	}
	r := l.Salvaged
	if found.LaterAuth {
		r.Notes = append(r.Notes, "Users and roles come from a newer copy than the keys.")
	}
	r.Lost, r.Doubtful = quoteAll(found.Lost), quoteAll(found.Doubtful)
	r.Uncertain = found.Uncertain
	return l, nil
}

func hasLosses(found *store.SalvageResult) bool {
	return found.Uncertain > 0 || len(found.Lost) > 0
}

func quoteAll(keys []string) []string {
	quoted := make([]string, len(keys))
	for i, key := range keys {
		quoted[i] = strconv.Quote(key)
	}
	return quoted
}
