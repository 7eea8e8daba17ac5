package lifecycle

import (
	"math"
	"time"

	"github.com/kvorum/kvorum/internal/raft/history"
)

// Facts is all that a starting member has observed.
type Facts struct {
	Kind Kind
	// Repairs is set if a member that has lost its data is replaced automatically.
	Repairs bool
	// Unwanted is set if the StatefulSet or the catalog places no member here.
	Unwanted bool
	// Alone is set if the configuration refers to no other member.
	Alone bool
	// HostsTenants is set, after LeftBehind, if logical clusters still depend on this process.
	HostsTenants bool
	// Superseded is the reason why a tenant's copy can never be part of its cluster again: an
	// operator has recovered another copy, or a quorum has continued without this member.
	Superseded string

	Disk        Disk
	Cluster     Cluster
	Founding    Founding
	Replacement Replacement

	// Waited is the time since the first observation of this start. Timeout limits the wait of a
	// member that can only join, and finds no cluster.
	Waited, Timeout time.Duration
}

// NoTimeout is the Facts.Timeout of a member that waits indefinitely.
const NoTimeout = time.Duration(math.MaxInt64)

// Kind identifies what determines whether a member should exist.
type Kind int

// The kinds of members.
const (
	Server Kind = iota // an operator
	Pod                // an orchestrator, such as the replica count of a StatefulSet
	Tenant             // the catalog of logical clusters
)

// Cluster describes the running cluster, as reported by a member with a quorum if there is one.
type Cluster struct {
	Slot Slot
	// Err explains the slots NotFound, Used and Mismatch, and includes a remedy.
	Err error
	// Quorum is set if a quorum has confirmed the report.
	Quorum bool
	// Foreign is set if the data directory has another cluster ID.
	Foreign bool
	// Dismissed is set if the cluster's own state records the end of this membership: it has
	// applied the member's removal, or stems from the recovery in which an operator gave it up.
	// A tenant's member that was dropped before it received any data needs no such record, because
	// it has nothing to lose.
	// After LeftBehind, an operator must also have added a member at this address.
	Dismissed bool
	// History is nil if it is unknown.
	History *history.History
}

// Slot is the result of looking up the starting member in the cluster's member list.
type Slot int

// The values of Slot.
const (
	NotFound Slot = iota // no running cluster has responded
	Unlisted             // the cluster has no member at this address
	Unused               // a member has been added at this address, and has never started
	Initial              // like Unused, in the cluster that this member would bootstrap
	Used                 // a member has run at this address
	Mismatch             // the cluster contradicts this member's configuration
)

// Founding holds the facts that only a bootstrap depends on.
type Founding struct {
	// Allowed is set if the configuration or a peer makes this member an initial member.
	Allowed bool
	// Evidence describes a trace of an earlier cluster, or a location that could not be searched.
	Evidence string
	// SetAside is the location of data that an operator has set aside.
	SetAside string
	// Snapshot is set if a bootstrap would restore --initial-snapshot.
	Snapshot bool
	// Earlier names the peers that have a sign of an earlier cluster, and Silent those that have
	// not responded, and may hold data.
	Earlier, Silent string
	// Lossy names those among Silent that are running behind a link that loses large packets.
	Lossy string
	// Ambiguous is the reason why the list of the initial members may count one of them twice.
	Ambiguous string
	// Pending is the reason why the initial members have not been agreed on yet.
	Pending string
}

// Replacement is the progress of an automatic replacement.
type Replacement struct {
	// Claimed is set once any peer has reported that a member has run at this address.
	Claimed bool
	// Granted is set if a quorum accepts a new member in the place of this one.
	Granted bool
	// Refusal is the reason why it does not.
	Refusal string
	// Duplicate is a peer URL of this member at which another process runs.
	Duplicate string
	// SelfService is set if the member may remove its predecessor itself. No autopilot can grant a
	// replacement in a cluster that still uses etcd's protocol.
	SelfService bool
}
