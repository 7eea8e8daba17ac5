package memberspb

import (
	"encoding/json"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// featuresField is a field that Kvorum adds to etcd's StatusResponse. It holds Features as JSON.
const featuresField protowire.Number = 102

// Features is the feature level of a cluster, as reported by one member. The level rises once all
// members support a higher one and none holds it. Older releases cannot be used after that.
type Features struct {
	// Level is the cluster's feature level.
	Level uint64 `json:"level"`
	// Supported is the highest level that the member's release supports.
	Supported uint64 `json:"supported"`
	// Hold is set if the member runs with --hold-upgrade.
	Hold bool `json:"hold,omitempty"`
}

// SetFeatures attaches the feature level to a status response.
func SetFeatures(s *pb.StatusResponse, f Features) {
	text, _ := json.Marshal(f) // cannot fail for integers and booleans
	wire.AddUnknown(s, featuresField, text)
}

// FeaturesOf returns the value attached by SetFeatures. ok is false for etcd and for Kvorum
// releases that have no feature level.
func FeaturesOf(s *pb.StatusResponse) (f Features, ok bool) {
	err := json.Unmarshal(wire.Unknown(s, featuresField), &f)
	return f, err == nil
}
