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
// given members, position and lineage ID. It keeps keys, leases, users, roles, quotas, the catalog,
// the revocation lists, the feature level and the imitated release of etcd; see
// Version.afterRestore. It discards alarms, removed members, the witness, the downgrade status, the
// migration marker and the state of autopilot. If bump is positive, it advances the revision by
// that amount and compacts all earlier revisions, so that watchers of the old cluster notice the
// change. Afterwards, only Close may be called.
func (s *Store) ResetAsNewCluster(
	pos group.Position, members []Member, bump int64, lineage string,
) error {
	g, err := s.acquireOpen()
	if err != nil {
		return err
	}
	defer s.release(g)
	version := g.tables().version.load().afterRestore(s.Auth().Enabled())
	batch := g.db.NewBatch()
	defer batch.Close()
	w := g.state.Begin(batch)
	abort := func(cause error) error {
		resetErr := fmt.Errorf("failed to reset the database for a new cluster: %w", cause)
		return errors.Join(resetErr, w.Abort())
	}
	if bump > 0 {
		w.BumpRevision(bump)
		if err := w.Compact(w.Revision()); err != nil {
			return abort(err)
		}
	}
	if err := deleteOldCluster(batch); err != nil {
		return abort(err)
	}
	if err := writeNewCluster(batch, pos, members, version, lineage); err != nil {
		return abort(err)
	}
	if err := w.Commit(); err != nil {
		return err
	}
	// The copy of the metadata has the old members, with whom this one must never vote again.
	if err := s.opts.FS.RemoveAll(s.opts.metadataPath(g.name)); err != nil {
		return err
	}
	return s.Flush() // no Raft log has these changes
}

// deleteOldCluster deletes the records that a new cluster does not inherit.
func deleteOldCluster(b pebbledb.Batch) error {
	removed := withPrefix(metaRemoved)
	if err := b.DeleteRange(removed.Lower, removed.Upper); err != nil {
		return err
	}
	for _, key := range []string{
		metaLineage, metaAlarms, metaDowngrade, metaClusterVersion, metaMigrated, metaWitness,
		metaAutopilot,
	} {
		if err := b.Delete([]byte(key)); err != nil {
			return err
		}
	}
	return nil
}

// writeNewCluster writes the records of a new cluster. An undecided version and an empty lineage ID
// have no record.
func writeNewCluster(
	b pebbledb.Batch, pos group.Position, members []Member, version Version, lineage string,
) error {
	if err := b.Set([]byte(metaPosition), pos.Encode()); err != nil {
		return err
	}
	if err := writeMembers(b, members); err != nil {
		return err
	}
	if version.Major != 0 {
		if err := b.Set([]byte(metaClusterVersion), []byte(version.String())); err != nil {
			return err
		}
	}
	if lineage == "" {
		return nil
	}
	return b.Set([]byte(metaLineage), []byte(lineage))
}
