package handshake

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/raft/historyfile"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// Each member of a new cluster creates its initial state locally, either empty or from a backup. If
// the initial states differed, the same Raft log would produce permanently different keys. Members
// therefore exchange a summary of their initial state in the handshake, before any Raft message,
// and members that differ never form a cluster.

// ErrInitialStateMismatch is the stop reason of a member that was bootstrapped with different data
// than the rest of its cluster.
var ErrInitialStateMismatch = errors.New("members were bootstrapped with different data")

// firstIndex is the Raft index of the initial state.
const firstIndex group.Index = 1

// firstTerm is the Raft term of the initial state, in etcd too.
const firstTerm group.Term = 1

// restoredMark separates Handshaker.initial from Handshaker.restored in the handshake.
const restoredMark = " restored "

// clustersMark precedes initialState.clusters in the handshake.
const clustersMark = " clusters "

// initialState summarizes the data with which a member was bootstrapped.
type initialState struct {
	revision, keys int64
	hash           uint64 // rolling hash
	// running is set once the cluster has Raft entries beyond the initial state.
	running bool
	// clusters is not part of String, because the restore has stored it.
	clusters restore.ClustersPoint
}

// String returns the form that is stored and sent to peers. parseInitialState reads it.
func (b initialState) String() string {
	return fmt.Sprintf("%d %d %x %t", b.revision, b.keys, b.hash, b.running)
}

func parseInitialState(text string) (b initialState, ok bool) {
	n, err := fmt.Sscanf(text, "%d %d %x %t", &b.revision, &b.keys, &b.hash, &b.running)
	return b, err == nil && n == 4
}

func (b initialState) describe() string {
	if b.keys == 0 && b.revision <= 1 {
		return "empty"
	}
	return fmt.Sprintf("with %s at revision %d", textutil.Pluralize(b.keys, "key"), b.revision)
}

// contrast is like describe, but never repeats the description of other, which has different data.
func (b initialState) contrast(other initialState) string {
	if b.describe() == other.describe() {
		return b.describe() + ", but with different contents"
	}
	return b.describe()
}

// BeganWithKeys reports whether a member was bootstrapped with data, such as a restored backup.
func BeganWithKeys(id datadir.Identity) bool {
	b, _ := parseInitialState(id.InitialState)
	return b.keys > 0
}

// BeganEmpty reports whether a member was bootstrapped without data, and whether that is known.
func BeganEmpty(id datadir.Identity) (empty, known bool) {
	b, known := parseInitialState(id.InitialState)
	return b.describe() == "empty", known
}

// BeganBlank is like BeganEmpty, but also rules out users, leases and settings.
func BeganBlank(id datadir.Identity) bool {
	b, _ := parseInitialState(id.InitialState)
	return b == initialState{revision: 1, running: b.running}
}

// hasSameRoot reports whether two members began with the same database.
func (b initialState) hasSameRoot(other initialState) bool {
	return b.revision == other.revision && b.keys == other.keys && b.hash == other.hash
}

// compare decides which of two members must stop. It returns 0 if both may continue, a negative
// number if b must stop, and a positive number if other must stop. A running cluster always wins.
// Otherwise the member with less data stops, so that the one with the keys stays up to report the
// mismatch to the rest. If only the logical clusters differ, the member with the later point stops,
// because it has probably omitted --at.
func (b initialState) compare(other initialState) int {
	switch {
	case b.hasSameRoot(other) && b.clusters.Agrees(other.clusters):
		return 0
	case b.running && other.running:
		return 0 // too late; package integrity detects the divergence
	case b.running:
		return 1
	case other.running:
		return -1
	}
	return cmp.Or(cmp.Compare(b.revision, other.revision), cmp.Compare(b.keys, other.keys),
		cmp.Compare(b.hash, other.hash),
		cmp.Compare(other.clusters.UnixMilli, b.clusters.UnixMilli),
		cmp.Compare(b.clusters.Digest, other.clusters.Digest))
}

// LoadInitialState determines this member's initial state, if that is still possible. The store
// equals the initial state until it is flushed with later entries.
func (h *Handshaker) LoadInitialState(dir *datadir.Dir, have *datadir.Identity) error {
	if have.Etcd != (datadir.Etcd{}) {
		// Members migrated from etcd may differ until they have replayed their logs. A newly
		// bootstrapped member must not join them.
		h.initial = &initialState{revision: h.Local.Revision(), keys: int64(h.Store.Keys()),
			running: true}
		return h.loadRestoredState(dir, have)
	}
	position := h.Store.Position().Index
	if have.InitialState == "" && !have.Joined && position == firstIndex {
		if err := h.recordInitialState(dir, have); err != nil {
			return err
		}
	}
	began, ok := parseInitialState(have.InitialState)
	if !ok {
		return nil // the member joined later, or its directory predates this check
	}
	if !began.running && (position > firstIndex || logHasEntries(h.FS, dir)) {
		began.running = true
		// Saving the running flag spares the next start a scan of the Raft log. A failure, such as
		// a full disk, is harmless.
		next := *have
		if next.InitialState = began.String(); dir.Write(next) == nil {
			*have = next
		}
	}
	began.clusters = restore.ParseClustersPoint(have.ClustersPoint)
	h.initial = &began
	if !began.running && !h.Local.Policy.HasRandomID {
		h.startup.begin(h.Local.ID(), h.Local.Members())
	}
	return nil
}

// loadRestoredState is LoadInitialState for a directory of etcd. One that has applied no entry of a
// leader, as after "etcdutl snapshot restore", still has the initial state of its cluster.
func (h *Handshaker) loadRestoredState(dir *datadir.Dir, have *datadir.Identity) error {
	if h.Store.Position().Term == firstTerm {
		if err := h.recordInitialState(dir, have); err != nil {
			return err
		}
	}
	if began, ok := parseInitialState(have.InitialState); ok {
		saved, _ := historyfile.Read(h.FS, dir.LogPath()) // there is none before the cutover
		began.running, h.restored = saved.Last().Term > firstTerm, &began
	}
	return nil
}

func (h *Handshaker) recordInitialState(dir *datadir.Dir, have *datadir.Identity) error {
	have.InitialState = initialState{
		revision: h.Local.Revision(), keys: int64(h.Store.Keys()), hash: h.Store.Hash(),
	}.String()
	return dir.Write(*have)
}

// IsNewCluster reports whether the member had no Raft entries at startup, and did not join.
func (h *Handshaker) IsNewCluster() bool { return h.initial != nil && !h.initial.running }

// InitialRevision returns the revision of the initial state, or 0 if that is unknown.
func (h *Handshaker) InitialRevision() int64 {
	return cmp.Or(h.restored, h.initial, new(initialState)).revision
}

// InitialHash returns the rolling hash of the initial state, or 0 if that is unknown.
func (h *Handshaker) InitialHash() uint64 {
	return cmp.Or(h.restored, h.initial, new(initialState)).hash
}

// logHasEntries reports whether the Raft log has entries after the initial state.
func logHasEntries(fs vfs.FS, dir *datadir.Dir) bool {
	found := errors.New("found")
	err := raftlog.Inspect(fs, dir.LogPath(), func(r raftlog.Record) error {
		if r.Type == "entry" && r.Index > uint64(firstIndex) {
			return found
		}
		return nil
	})
	return errors.Is(err, found) // other errors are reported when the log is opened
}

// currentInitialState returns this member's initial state with an up-to-date running flag.
func (h *Handshaker) currentInitialState() (b initialState, known bool) {
	if h.initial == nil {
		return b, false
	}
	b = *h.initial
	b.running = b.running || h.Store.Position().Index > firstIndex
	return b, true
}

// currentRestoredState is like currentInitialState, for h.restored, which must not be nil.
func (h *Handshaker) currentRestoredState() initialState {
	b := *h.restored
	b.running = b.running || h.Store.Position().Term > firstTerm
	return b
}

// EncodeInitialState returns the initial state for the peer handshake, or "" if it is unknown.
func (h *Handshaker) EncodeInitialState() string {
	switch b, known := h.currentInitialState(); {
	case h.restored != nil:
		return b.String() + restoredMark + h.currentRestoredState().String()
	case known && b.clusters.String() != "":
		return b.String() + clustersMark + b.clusters.String()
	case known:
		return b.String()
	}
	return ""
}

// CheckInitialState rejects a peer that was bootstrapped with different data. It also stops this
// member if initialState.compare selects it as the one to stop.
func (h *Handshaker) CheckInitialState(from group.MemberID, encoded string) error {
	mine, known1 := h.currentInitialState()
	if _, restored, ok := strings.Cut(encoded, restoredMark); ok && h.restored != nil {
		mine, encoded = h.currentRestoredState(), restored
	}
	theirs, known2 := parseInitialState(encoded)
	if !known1 || !known2 {
		return nil
	}
	_, clusters, _ := strings.Cut(encoded, clustersMark)
	theirs.clusters = restore.ParseClustersPoint(clusters)
	verdict := mine.compare(theirs)
	if verdict == 0 {
		h.mismatched.Delete(from)
		return nil
	}
	h.mismatched.Store(from, true)
	name := from.String()
	if m, _ := h.Local.MemberTable().Lookup(from); m.Name != "" {
		name = m.Name
	}
	if verdict < 0 {
		err := fmt.Errorf("%w: %s", ErrInitialStateMismatch, h.mismatchRemedy(name, mine, theirs))
		h.Tasks.GoWhenStarted(func() { h.Local.Fail(err) })
	}
	return fmt.Errorf("%w: %s started %s, and %s started %s: see the log of the member that "+
		"stopped for the remedy",
		ErrInitialStateMismatch, h.Local.Name(), mine.describe(), name, theirs.contrast(mine))
}

// mismatchRemedy returns the explanation and remedy for the member that must stop.
func (h *Handshaker) mismatchRemedy(other string, mine, theirs initialState) string {
	differ := fmt.Sprintf("this member (%s) started %s, member %s started %s",
		h.Local.Name(), mine.describe(), other, theirs.contrast(mine))
	dir := h.DataDir
	switch {
	case mine.hasSameRoot(theirs):
		return fmt.Sprintf("this member (%s) has restored its logical clusters %s, and member %s "+
			"%s. Decide which is correct. On each member that differs, stop the member, run "+
			"\"kvorum set-aside DIR --all\" (this member's DIR is %s), and repeat the restore "+
			"with the correct --at or snapshot directory. If a majority differs, restore every "+
			"member with a new --initial-cluster-token", h.Local.Name(),
			describePoint(mine.clusters), other, describePoint(theirs.clusters), dir)
	case h.restored != nil:
		return fmt.Sprintf("%s. All members must be restored from the same snapshot file: "+
			"run \"kvorum set-aside %s\", restore the file of member %s on this member, "+
			"and start it again", differ, dir, other)
	case !theirs.running:
		return fmt.Sprintf("%s. Nothing has been written yet. Decide which restore point is "+
			"correct; it may be this member's. On each member that differs from it, stop the "+
			"member, run \"kvorum set-aside DIR\" (this member's DIR is %s), and run kvorum "+
			"restore with the same --rev or --at (or kvorum snapshot restore with the same FILE) "+
			"as on the correct members, but its own --name and --data-dir. Then start all "+
			"members. If the correct members used --initial-snapshot, set that flag to the same "+
			"file instead of running a restore command", differ, dir)
	case mine.describe() != "empty":
		return fmt.Sprintf("%s, and that cluster is already running without this member's keys. "+
			"Keep %s, which holds them. To build a cluster with these keys, "+
			"stop all members and restore the same backup on each, "+
			"after \"kvorum set-aside DIR\" and with a new --initial-cluster-token", differ, dir)
	}
	return fmt.Sprintf("%s, and that cluster is already running. If it was restored from a "+
		"backup, restore the same backup on this member, with --initial-snapshot if the other "+
		"members used it. Otherwise, run kvorum member remove %s "+
		"against that cluster, run \"kvorum set-aside %s\", and start this member with --join",
		differ, h.Local.ID(), dir)
}

func describePoint(p restore.ClustersPoint) string {
	if p.UnixMilli == 0 {
		return fmt.Sprintf("from the snapshots with the digest %x", p.Digest)
	}
	return "to " + time.UnixMilli(p.UnixMilli).UTC().Format(time.RFC3339Nano)
}
