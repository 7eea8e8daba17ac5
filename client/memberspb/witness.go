package memberspb

import (
	"encoding/json"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// witnessField is a field that Kvorum adds to etcd's StatusResponse. It holds a Witness as JSON.
const witnessField protowire.Number = 120

// Witness is the status of a cluster's witness, as seen by one member.
type Witness struct {
	// ID is hexadecimal. It is empty unless the witness votes.
	ID string `json:"id,omitempty"`
	// Location is the directory or URL that the member uses. It never contains credentials.
	Location string `json:"location"`
	// State is healthy, unreachable, unwritable, missing, invalid or unknown for a witness that
	// votes. Otherwise it is pending, suspended or removed.
	State string `json:"state"`
	// Engaged is set while the leader commits writes with the witness's vote in place of a
	// member's. SingleCopy is set while acknowledged writes are on one disk only. Both are exact on
	// the leader, and a few seconds old on other members.
	Engaged    bool `json:"engaged"`
	SingleCopy bool `json:"single_copy"`
	// WaitsFor, if set, names the member without which this one cannot become the leader, because
	// it may have missed acknowledged writes.
	WaitsFor string `json:"waits_for,omitempty"`
	// LastContact is when the member last read or wrote the record.
	LastContact time.Time `json:"last_contact,omitzero"`
	// Problem states why the witness cannot break a tie. Note describes a harmless setting that is
	// probably unintended.
	Problem string `json:"problem,omitempty"`
	Note    string `json:"note,omitempty"`
}

// CountsTowardQuorum reports whether the witness votes and, as far as the member knows, can do so.
func (w *Witness) CountsTowardQuorum() bool {
	return w != nil && w.ID != "" && w.WaitsFor == "" && (w.Engaged || w.Problem == "")
}

// SetWitness attaches w to a status response.
func SetWitness(s *pb.StatusResponse, w Witness) {
	text, err := json.Marshal(w)
	if err != nil {
		return // only for times beyond the year 9999
	}
	wire.AddUnknown(s, witnessField, text)
}

// WitnessOf returns the status attached by SetWitness. ok is false if there is none.
func WitnessOf(s *pb.StatusResponse) (w Witness, ok bool) {
	text := wire.Unknown(s, witnessField)
	return w, text != nil && json.Unmarshal(text, &w) == nil
}
