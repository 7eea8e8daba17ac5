package memberspb

import (
	"encoding/json"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// transfersField is a field that Kvorum adds to etcd's StatusResponse. It holds a JSON array of
// SnapshotTransfer.
const transfersField protowire.Number = 148

// SnapshotTransfer is the progress of a snapshot that the responding member is sending.
type SnapshotTransfer struct {
	// To is the hexadecimal ID of the receiver.
	To string `json:"to"`
	// TotalBytes and RemainingSeconds are estimates.
	SentBytes        int64   `json:"sent_bytes"`
	TotalBytes       int64   `json:"total_bytes"`
	BytesPerSecond   int64   `json:"bytes_per_second"`
	RemainingSeconds float64 `json:"remaining_seconds"`
	// IdleSeconds is the time since the last data was sent. The other fields are from that time.
	IdleSeconds float64 `json:"idle_seconds"`
}

// SetSnapshotTransfers attaches the transfers in progress to a status response.
func SetSnapshotTransfers(s *pb.StatusResponse, transfers []SnapshotTransfer) {
	text, err := json.Marshal(transfers)
	if err != nil || len(transfers) == 0 { // only NaN and infinity cannot be encoded
		return
	}
	wire.AddUnknown(s, transfersField, text)
}

// SnapshotTransfersOf returns the transfers attached by SetSnapshotTransfers.
func SnapshotTransfersOf(s *pb.StatusResponse) (transfers []SnapshotTransfer) {
	if json.Unmarshal(wire.Unknown(s, transfersField), &transfers) != nil {
		return nil
	}
	return transfers
}
