package store

import (
	"errors"
	"fmt"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/replica/group"
)

// Export is a consistent view of the whole database at one Raft entry, for converting it to another
// format. It does not block writes, but the data that it references stays on disk until Close. Its
// methods may be called repeatedly and, unless they fail, return the same data.
type Export struct {
	view *stateView
	// The other fields are read from view, because the store's own may already be newer.
	tables          *tables
	auth            *auth.State
	quotas          []Quota
	compactRevision int64
	pruned          bool // view has none of the revisions that the compaction has discarded
}

// Export returns a view of the current database. The caller must close it.
func (s *Store) Export() (*Export, error) {
	g, err := s.acquireOpen()
	if err != nil {
		return nil, err
	}
	// Read the pruning status before taking the snapshot, because pruning can only advance in
	// between.
	prunedAt, pruned := g.state.Pruned()
	s.release(g)
	v, err := s.View()
	if err != nil {
		return nil, err
	}
	e := &Export{view: v.(*stateView)}
	readErr := e.readMetadata()
	if err := e.view.check(readErr); err != nil {
		closeErr := e.Close()
		return nil, errors.Join(fmt.Errorf("failed to export the database: %w", err), closeErr)
	}
	// A compaction or a snapshot may have come in between. The status then does not describe the
	// view, and a wrong claim to be pruned would look like lost records to the importer.
	isStatusOfView := g == e.view.g && prunedAt == e.compactRevision
	e.pruned = pruned && isStatusOfView
	return e, nil
}

func (e *Export) readMetadata() (err error) {
	db := e.view.snap.Reader
	e.tables, err = readTables(db)
	if err != nil {
		return err
	}
	e.auth, err = readAuth(db)
	if err != nil {
		return err
	}
	quotas, err := readQuotas(db)
	if err != nil {
		return err
	}
	e.quotas = quotas.list()
	e.compactRevision, err = mvcc.Compacted(db)
	return err
}

// Position returns the last Raft entry that the view includes.
func (e *Export) Position() group.Position { return e.view.pos }

// Revision returns the latest revision.
func (e *Export) Revision() (int64, error) {
	revision, err := mvcc.Newest(e.view.snap.Reader)
	return revision, e.view.check(err)
}

// WriteTo writes the whole database as a snapshot stream, in the same format as Store.View.
func (e *Export) WriteTo(to io.Writer) (int64, error) { return e.view.WriteTo(to) }

// Members returns the members, sorted by ID.
func (e *Export) Members() []Member { return e.tables.members.list() }

// Alarms returns the active alarms.
func (e *Export) Alarms() []*pb.AlarmMember {
	return alarmsOf(e.tables.alarms.load(), pb.AlarmType_NONE)
}

// Auth returns the users and roles.
func (e *Export) Auth() *auth.State { return e.auth }

// FeatureLevel returns the feature level.
func (e *Export) FeatureLevel() uint64 { return e.tables.level.load() }

// Quotas returns the prefix quotas, sorted by prefix.
func (e *Export) Quotas() []Quota { return e.quotas }

// Catalog returns the catalog of logical clusters.
func (e *Export) Catalog() Catalog { return e.tables.catalog.load() }

// Autopilot returns the replicated state of autopilot.
func (e *Export) Autopilot() Autopilot { return e.tables.autopilot.load() }

// Compacted returns the compaction revision, and whether all compacted revisions have been pruned,
// so that Changes visits none of them.
func (e *Export) Compacted() (revision int64, pruned bool) { return e.compactRevision, e.pruned }

// Changes calls visit for every stored revision; see mvcc.Changes.
func (e *Export) Changes(visit func(mvcc.Change) error) error {
	return e.view.check(mvcc.Changes(e.view.snap.Reader, visit))
}

// EncodeChanges is a faster form of Changes; see mvcc.EncodeChanges.
func (e *Export) EncodeChanges(
	detail mvcc.Detail, encode func([]byte, mvcc.Change) []byte, visit func([]byte) error,
) error {
	readers := e.view.db.opts.readers()
	return e.view.check(mvcc.EncodeChanges(e.view.snap.Reader, detail, readers, encode, visit))
}

// EncodeChangesBytes estimates the memory of EncodeChanges, given that for one revision.
func EncodeChangesBytes(revisionBytes int64) int64 {
	return int64(Options{}.readers()) * (mvcc.MaxBatchBytes + revisionBytes)
}

// Leases calls visit for every lease, in ascending order of unsigned ID. Attached keys are not
// included: each key records its own lease.
func (e *Export) Leases(visit func(lease.Lease) error) error {
	return e.view.check(lease.Each(e.view.snap.Reader, visit))
}

// Close releases the view.
func (e *Export) Close() error { return e.view.Close() }
