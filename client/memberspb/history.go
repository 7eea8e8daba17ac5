package memberspb

import (
	"encoding/json"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// historyField is a field that Kvorum adds to etcd's StatusResponse. It holds History as JSON.
const historyField protowire.Number = 141

// History identifies the data of the responding member, and lists the peers with other data.
type History struct {
	// Encoded is the history of the member's Raft log; see docs/internals/formats/history.md.
	Encoded []byte `json:"encoded"`
	// Keys is the number of keys in the member's database.
	Keys      int        `json:"keys"`
	Conflicts []Conflict `json:"conflicts,omitempty"`
}

// Conflict is a peer with which the responding member does not replicate, because the two belong to
// separate installations, or diverged after a disk was reverted or copied.
type Conflict struct {
	// ID is the peer's member ID in hexadecimal.
	ID   string `json:"id"`
	Name string `json:"name"`
	// Encoded is the peer's history, or nil if the peer has not sent one.
	Encoded []byte `json:"encoded,omitempty"`
}

// SetHistory attaches a member's history to a status response.
func SetHistory(s *pb.StatusResponse, h History) {
	text, _ := json.Marshal(h) // cannot fail for strings and integers
	wire.AddUnknown(s, historyField, text)
}

// HistoryOf returns the value attached by SetHistory. ok is false for etcd, and for Kvorum releases
// up to 0.2.0.
func HistoryOf(s *pb.StatusResponse) (h History, ok bool) {
	err := json.Unmarshal(wire.Unknown(s, historyField), &h)
	return h, err == nil
}
