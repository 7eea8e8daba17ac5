package bootstrap

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/group"
)

// PositionPath is the HTTP path on a peer address that serves the member's LogPosition as JSON.
const PositionPath = "/position"

const (
	// historiesParameter makes releases 0.6.0 and 0.7.0 include ClusterPosition.History.
	historiesParameter = "histories"
	// maxPositionBytes has space for the longest history of every logical cluster.
	maxPositionBytes = 16 << 20
)

// LogPosition describes how recent a running member's data is. kvorum recover compares the
// positions of the surviving members.
type LogPosition struct {
	Cluster uint64 `json:"cluster"`
	Member  uint64 `json:"member"`
	// Index and Term identify the last entry of the Raft log, whether or not it is committed.
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Revision is the last applied revision.
	Revision int64 `json:"revision"`
	// InitialRevision is the revision with which the member was bootstrapped, or 0 if unknown.
	InitialRevision int64 `json:"initialRevision,omitempty"`
	// InitialHash is the rolling hash at that point, or 0 if unknown.
	InitialHash uint64 `json:"initialHash,omitempty"`
	// Name is the name of the member.
	Name string `json:"name,omitempty"`
	// Corrupt is set if a CORRUPT alarm names the member.
	Corrupt bool `json:"corrupt,omitempty"`
	// Damaged is set if the member has found corruption in its database.
	Damaged bool `json:"damaged,omitempty"`
	// LogDamaged is the same for the Raft log.
	LogDamaged bool `json:"logDamaged,omitempty"`
	// ArchiveAhead is set if the archive has committed entries that the cluster has lost.
	ArchiveAhead bool `json:"archiveAhead,omitempty"`
	// History identifies the entries of the Raft log.
	History *history.History `json:"history,omitempty"`
	// Removed lists the former members, and Lineage identifies the last recovery.
	Removed []group.MemberID `json:"removed,omitempty"`
	Lineage string           `json:"lineage,omitempty"`
	// Witness is nil if the cluster has never had one. WitnessVotes is false while it is
	// suspended.
	Witness      *store.WitnessSetting `json:"witness,omitempty"`
	WitnessVotes bool                  `json:"witnessVotes,omitempty"`
	// Empty is set, instead of the fields above, by a starting member that has no data.
	Empty bool `json:"empty,omitempty"`
	// Clusters describes the logical clusters of which the machine has data, by ID.
	Clusters map[uint64]ClusterPosition `json:"clusters"`
}

// ClusterPosition is the LogPosition of a logical cluster's member. It is zero if the member has
// files, but does not run.
type ClusterPosition struct {
	Index    uint64 `json:"index"`
	Term     uint64 `json:"term"`
	Revision int64  `json:"revision"`
	// Quorum is set for a leader that a quorum has just confirmed.
	Quorum bool `json:"quorum,omitempty"`
	// ArchiveAhead and History are as in LogPosition.
	ArchiveAhead bool             `json:"archiveAhead,omitempty"`
	History      *history.History `json:"history,omitempty"`

	// Witness and WitnessVotes are as in LogPosition. A witness's record identifies members by ID,
	// so Member and the names of the Voters are set along with Witness.
	Witness      *store.WitnessSetting     `json:"witness,omitempty"`
	WitnessVotes bool                      `json:"witnessVotes,omitempty"`
	Member       group.MemberID            `json:"member,omitempty"`
	Voters       map[group.MemberID]string `json:"voters,omitempty"`
}

// ServeHTTP responds to a request for PositionPath.
func (p LogPosition) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(p)
}

// Position queries the member at an address. It takes at most ProbeTimeout.
func (a PeerClient) Position(ctx context.Context, at Address) (p LogPosition, err error) {
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	url := at.URL + PositionPath + "?" + historiesParameter
	status, _, err := get(ctx, a.client(at), url, maxPositionBytes, &p)
	if status == http.StatusNotFound {
		return p, fmt.Errorf("%w: the member runs etcd, which reports no log position",
			errors.ErrUnsupported)
	}
	if err == nil && (status != http.StatusOK || p.Member == 0) {
		err = fmt.Errorf(
			"no log position in the response (status %d): the member is still starting", status)
	}
	return p, err
}
