package bootstrap

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// PollPath is the HTTP path on a peer address that receives a Poll and returns a RepairRequest.
	PollPath = "/autopilot"
	// PollInterval is the interval at which members poll the addresses of unreachable members.
	PollInterval = 250 * time.Millisecond
)

// Poll is the message that a running member sends to the address of an unreachable member. The zero
// value only fetches the RepairRequest.
type Poll struct {
	// Cluster, Lineage and ConfigIndex describe the sender's member table.
	Cluster     uint64      `json:"cluster,omitempty"`
	Lineage     string      `json:"lineage,omitempty"`
	ConfigIndex group.Index `json:"configIndex,omitempty"`
	// Members lists the members that are registered at the polled address. Started is set if one of
	// them has run before, so that an empty data directory there means lost data.
	Members []group.MemberID `json:"members,omitempty"`
	Started bool             `json:"started,omitempty"`
	// History is the sender's history. It is nil if it has none yet.
	History *history.History `json:"history,omitempty"`

	// Instance is that of the RepairRequest to which Grant or Refusal responds.
	Instance string `json:"instance,omitempty"`
	Grant    *Grant `json:"grant,omitempty"`
	Refusal  string `json:"refusal,omitempty"`
	// NoQuorum is set with a Refusal that no quorum stands behind.
	NoQuorum bool `json:"noQuorum,omitempty"`
}

// Grant allows a waiting member to join as the learner with the given ID.
type Grant struct {
	ID      group.MemberID `json:"id"`
	Members []Member       `json:"members"`
}

// RepairRequest describes a process that has no usable data.
type RepairRequest struct {
	// Instance is a random ID of this wait. It is empty in the response of a running member.
	Instance string `json:"instance,omitempty"`
	Name     string `json:"name,omitempty"`
	// Empty is set if there are no files. Reason describes the damage or the empty directory.
	Empty  bool   `json:"empty,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Earlier is set with Empty while the process has, or has not ruled out, evidence of an earlier
	// cluster. Its empty directory then does not show that the cluster is new.
	Earlier bool `json:"earlier,omitempty"`
	// Cluster and Member are from the directory's identity, or 0 if that is unreadable.
	Cluster  uint64           `json:"cluster,omitempty"`
	Member   group.MemberID   `json:"member,omitempty"`
	Location command.Location `json:"location,omitzero"`
	// FreeBytes is the free disk space, or -1 if unknown.
	FreeBytes int64 `json:"freeBytes,omitempty"`
	// Kept is the number of earlier replacements whose files are still in the data directory.
	Kept int `json:"kept,omitempty"`

	// Unproven is set instead of all other fields if Holdings.Check rejects the Poll's history.
	// History is then that of the process, if it is readable.
	Unproven string           `json:"unproven,omitempty"`
	History  *history.History `json:"history,omitempty"`
}

// KeptName returns the name of the directory that keeps the files which the member id replaced.
// With the lineage, the name proves in which cluster the replacement took place.
func KeptName(id group.MemberID, lineage string) string {
	if lineage == "" {
		return id.String()
	}
	return id.String() + "-" + lineage
}

// PollHandler serves PollPath.
func PollHandler(handle func(Poll) RepairRequest) http.Handler {
	return JSONHandler(func(_ context.Context, poll Poll) RepairRequest {
		return handle(poll)
	})
}

// JSONHandler serves the requests of PeerClient.Post.
func JSONHandler[Q, R any](handle func(context.Context, Q) R) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request Q
		body := http.MaxBytesReader(w, r.Body, MaxResponseBytes)
		if err := json.NewDecoder(body).Decode(&request); err != nil {
			http.Error(w, "invalid request: "+err.Error(), http.StatusBadRequest)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(handle(r.Context(), request))
	})
}
