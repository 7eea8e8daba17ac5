package memberspb

import (
	"encoding/json"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// migrationField is a field that Kvorum adds to etcd's StatusResponse. It holds Migration as JSON.
const migrationField protowire.Number = 110

// The phases of a member's migration from etcd, in order.
const (
	// PhaseFollowing means that the member uses etcd's peer protocol and keeps etcd's files up to
	// date. Starting etcd on its data directory rolls it back.
	PhaseFollowing = "following"
	// PhaseCuttingOver means that the member has left etcd's protocol, and that no Kvorum leader
	// has completed the migration yet.
	PhaseCuttingOver = "cutting-over"
	// PhaseComplete means that a Kvorum leader has completed the migration.
	PhaseComplete = "complete"
)

// The values of MigrationMember.Runs.
const (
	RunsEtcd    = "etcd"
	RunsKvorum  = "kvorum"
	RunsUnknown = "unknown" // the member is unreachable
)

// Migration is the progress of a migration from etcd, as reported by one member.
type Migration struct {
	// Phase is PhaseFollowing, PhaseCuttingOver or PhaseComplete.
	Phase string `json:"phase"`
	// Held is set if the member runs with --hold-upgrade, which delays the cutover.
	Held bool `json:"held"`
	// Blockers describes the problems that keep the member from cutting over, with their remedies.
	Blockers []string `json:"blockers,omitempty"`
	// Members lists all members, sorted by ID. It is set only in PhaseFollowing.
	Members []MigrationMember `json:"members,omitempty"`
}

// MigrationMember describes the server that a member runs.
type MigrationMember struct {
	// ID is the member ID in hexadecimal.
	ID   string `json:"id"`
	Name string `json:"name"`
	// Runs is RunsEtcd, RunsKvorum or RunsUnknown.
	Runs string `json:"runs"`
	// Version is etcd's version if Runs is RunsEtcd.
	Version string `json:"version,omitempty"`
}

// SetMigration attaches the progress of a migration to a status response.
func SetMigration(s *pb.StatusResponse, m Migration) {
	text, _ := json.Marshal(m) // cannot fail for strings and booleans
	wire.AddUnknown(s, migrationField, text)
}

// MigrationOf returns the value attached by SetMigration. ok is false for etcd, and for a Kvorum
// member that never belonged to an etcd cluster.
func MigrationOf(s *pb.StatusResponse) (m Migration, ok bool) {
	err := json.Unmarshal(wire.Unknown(s, migrationField), &m)
	return m, err == nil
}
