package recovery

import (
	"errors"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// State is the condition of a source.
type State string

// The states of a source. Only the first three have usable data.
const (
	Stopped    State = "stopped"
	Running    State = "running"
	Restorable State = "restorable"
	// Unreachable is a member that does not accept connections.
	Unreachable State = "unreachable"
	// Unusable is a source that is known to have no data of this cluster, or corrupt data.
	Unusable State = "unusable"
	// Unknown is a source that exists but could not be inspected. It may have the newest data.
	Unknown State = "unknown"
	// PassedOver is an old copy that only --from selects; see judgeOldCopy.
	PassedOver State = "passed-over"
)

// ArchiveName is the name of the archive among the sources.
const ArchiveName = "archive"

// Source is a member, the archive, or an old copy inside the data directory.
type Source struct {
	Report
	facts
}

// Report is what the operator is shown about a source.
type Report struct {
	Name string `json:"name"`
	ID   string `json:"member_id,omitempty"`
	// Location is a data directory, peer URLs, or the archive's location.
	Location string `json:"location"`
	State    State  `json:"state"`
	Problem  string `json:"problem,omitempty"`
	// Term and Index identify the last Raft log entry. Revision is the last applied revision; the
	// log of a stopped member usually holds later ones.
	Term     uint64 `json:"last_term"`
	Index    uint64 `json:"last_index"`
	Revision int64  `json:"revision"`
	// Time is the latest point in time in the archive.
	Time time.Time `json:"time,omitzero"`
}

// facts is what the choice among the sources also depends on.
type facts struct {
	voter, remote, hasQuorum, isArchive bool
	// cannotRestart is set if a running member has found corruption in its Raft log.
	cannotRestart bool
	history       *history.History // nil if unknown
	// recovered lists the members of a running cluster that stems from a recovery.
	recovered []memberops.Member
	// archiveAhead is bootstrap.LogPosition.ArchiveAhead.
	archiveAhead bool
	// ofOtherCluster is set if the source has another cluster ID.
	ofOtherCluster bool
	// replaced is set for a logical cluster's copy from before its last recovery.
	replaced bool
	// old is nil unless the source is an old copy.
	old *oldCopy
	// foreignLog is set for a directory whose separate Raft log is not its own, and lacksLogDisk
	// for one whose separate Raft log is missing without a trace.
	foreignLog, lacksLogDisk bool
	condition                condition
	// clusters is nil unless a running machine has reported its logical clusters.
	clusters map[uint64]bootstrap.ClusterPosition
	// These are known only for a data directory.
	starts       uint64
	witness      *store.WitnessSetting
	witnessVotes bool
	catalog      store.Catalog
	salvage      restore.Salvage
}

// condition is the reason why a copy that has data is used only on request.
type condition int

const (
	sound condition = iota
	// removed and alarmed have intact files, which --from selects. A CORRUPT alarm names the
	// latter.
	removed
	alarmed
	// corruptDatabase has an intact identity and Raft log. It requires --salvage.
	corruptDatabase
	// corruptLog has lost its Raft log, its identity or its database directory. It also requires
	// --salvage.
	corruptLog
)

func (s *Source) usable() bool {
	return s.State == Stopped || s.State == Running || s.State == Restorable
}

// hasData reports whether a recovery can use the source, at least on request.
func (s *Source) hasData() bool {
	return s.usable() || s.condition != sound || s.State == PassedOver
}

func (s *Source) fail(state State, err error) {
	s.State, s.Problem = state, textutil.OneLine(err.Error())
}

func (s *Source) markRemoved(name string) {
	s.condition = removed
	s.fail(Unusable, fmt.Errorf("the member was removed from the cluster; to use its data, pass "+
		"--from %s", name))
}

func (s *Source) markAlarmed() {
	s.condition = alarmed
	s.fail(Unknown, errors.New("a CORRUPT alarm names this member, so its data differs from that "+
		"of other members"))
}
