// Package handshake decides which peers belong to a member's cluster. A Handshaker compares disk
// IDs, lineage, feature levels and initial states before the transport passes any Raft message.
// Histories records the peers that belong to another installation.
//
// The only long-running task delays the first election of a new cluster; see startupBarrier.
package handshake
