package store

import (
	"errors"
	"fmt"
	"strings"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// RehearsalLineage starts the lineage ID of a cluster that was restored as a rehearsal.
const RehearsalLineage = "rehearsal-"

// IsRehearsal reports whether the cluster was restored as a rehearsal.
func (t MemberTable) IsRehearsal() bool { return strings.HasPrefix(t.Lineage, RehearsalLineage) }

// ResetAsNewCluster durably turns the database into the initial database of a cluster with the
// given members, position and lineage ID. It keeps keys, leases, users, roles, quotas, the catalog
// and the feature level. It discards alarms, removed members, the witness, the downgrade status and
// the cluster version. If bump is positive, it advances the revision by that amount and compacts
// all earlier revisions, so that watchers of the old cluster notice the change. Afterwards, only
// Close may be called.
func (s *Store) ResetAsNewCluster(
	pos group.Position, members []Member, bump int64, lineage string,
) error {
	g, err := s.acquireOpen()
	if err != nil {
		return err
	}
	defer s.release(g)
	batch := g.db.NewBatch()
	defer batch.Close()
	w := g.state.Begin(batch)
	if bump > 0 {
		w.BumpRevision(bump)
		err = w.Compact(w.Revision())
	}
	end := []byte(metaRemoved[:len(metaRemoved)-1] + "0") // '0' follows '/' in ASCII
	err = errors.Join(
		err,
		batch.Set([]byte(metaPosition), pos.Encode()),
		writeMembers(batch, members),
		batch.DeleteRange([]byte(metaRemoved), end),
		deleteAll(batch, metaLineage, metaAlarms, metaDowngrade, metaClusterVersion, metaMigrated,
			metaWitness, metaAutopilot),
	)
	if err == nil && lineage != "" {
		err = batch.Set([]byte(metaLineage), []byte(lineage))
	}
	if err != nil {
		return errors.Join(fmt.Errorf("failed to reset the database for a new cluster: %w", err),
			w.Abort())
	}
	if err := w.Commit(); err != nil {
		return err
	}
	return errors.Join(s.opts.FS.RemoveAll(s.opts.metadataPath(g.name)), s.Flush())
}

func deleteAll(b pebbledb.Batch, keys ...string) (err error) {
	for _, key := range keys {
		err = errors.Join(err, b.Delete([]byte(key)))
	}
	return err
}
