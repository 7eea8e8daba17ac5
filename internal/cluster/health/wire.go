package health

import (
	"encoding/json"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// RequestKey is the gRPC metadata with which a Status request asks for an Extension. Its value is a
// Request. etcd ignores it.
const RequestKey = "kvorum-health"

// Request selects the field of an Extension.
type Request string

// The requests. RequestMemberStop and RequestStop are like RequestMember and RequestFacts, but
// also test the witnesses. RequestBundle requires the root role.
const (
	RequestMember     Request = "member"
	RequestMemberStop Request = "member-stop"
	RequestFacts      Request = "facts"
	RequestStop       Request = "stop"
	RequestBundle     Request = "bundle"
)

// RequestPreflight, followed by a member ID, runs that member's startup checks. Extension.Member
// then has only the failures. It is nil for etcd and for a logical cluster.
const RequestPreflight Request = "preflight:"

// RequestBackupCheck is like RequestPreflight, but tests the member's access to the backup. It
// requires the root role.
const RequestBackupCheck Request = "backup-check:"

// WaitingHeader is set on the response to /health while a member has not started.
const WaitingHeader = "Kvorum-Waiting"

// extensionField holds an Extension as JSON. Package memberspb reserves the number.
const extensionField protowire.Number = 150

// Extension is the part that this package adds to a StatusResponse or a LogicalCluster.
type Extension struct {
	// Member describes the responding member, and Facts everything that it can reach.
	Member *Member `json:",omitempty"`
	Facts  *Facts  `json:",omitempty"`
	// Bundle has the diagnostics of the members that have responded, by ID.
	Bundle   map[string]json.RawMessage `json:",omitempty"`
	Findings Findings                   `json:",omitempty"`
}

// Attach adds e to a message.
func Attach(to proto.Message, e Extension) {
	text, err := json.Marshal(e)
	if err != nil {
		return // only for times beyond the year 9999
	}
	wire.AddUnknown(to, extensionField, text)
}

// Attached returns what Attach has added, or the zero value.
func Attached(to proto.Message) (e Extension) {
	if json.Unmarshal(wire.Unknown(to, extensionField), &e) != nil {
		return Extension{}
	}
	return e
}
