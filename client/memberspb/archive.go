package memberspb

import (
	"encoding/json"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// archiveField is a field that Kvorum adds to etcd's StatusResponse. It holds an Archive encoded as
// JSON. Clients that do not know the field ignore it.
const archiveField protowire.Number = 100

// Archive is the status of a cluster's continuous backup, as seen by one member.
type Archive struct {
	// Writes reports whether this member is the one writing the archive.
	Writes bool `json:"writes"`
	// To is the latest restorable point in time, or zero if the current data has none or Unread is
	// set.
	To time.Time `json:"restorable_to,omitzero"`
	// Unread is set until the member has read the archive for the first time since its start.
	Unread bool `json:"unread,omitempty"`
	// LagSeconds is the age of the oldest change that has not been archived.
	LagSeconds float64 `json:"lag_seconds"`
	// Tried is the time of the last successful restore test.
	Tried time.Time `json:"tried,omitzero"`
	// Problem describes the current failure, if any.
	Problem string `json:"problem,omitempty"`
}

// SetArchive attaches a to a status response.
func SetArchive(s *pb.StatusResponse, a Archive) {
	text, err := json.Marshal(a)
	if err != nil {
		return // only for times beyond the year 9999
	}
	wire.AddUnknown(s, archiveField, text)
}

// ArchiveOf returns the status attached by SetArchive. ok is false if there is none.
func ArchiveOf(s *pb.StatusResponse) (a Archive, ok bool) {
	text := wire.Unknown(s, archiveField)
	return a, text != nil && json.Unmarshal(text, &a) == nil
}
