package member

import (
	"context"
	"net"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/replica/transport"
)

// Policy holds the decisions of the program that runs the member, where they are needed before a
// Feature can be attached. The zero value suits a member that has its machine to itself.
type Policy struct {
	local.Policy
	// AdmissionID distinguishes the members that share a Config.Controller. 0 is admission.Root.
	AdmissionID uint64
	// AuditPrefix precedes the member's name in the audit log, to which several clusters may write.
	AuditPrefix string
	// Port and Dial, if set, replace Config.PeerListeners and Config.PeerDialer for replication.
	Port *transport.SharedPort
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// StoreFS, if set, wraps the file system of the database, and decides what happens when the
	// disk is full. A Raft log that finds the disk full then stops the member instead of waiting.
	StoreFS func(vfs.FS) vfs.FS
	// IsRehearsal, if set, can declare the cluster a rehearsal; see Server.Rehearsal.
	IsRehearsal func() bool
}
