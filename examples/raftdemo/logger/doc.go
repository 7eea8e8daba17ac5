// Command logger is raft-demo's decoupled logger: a member without a vote in one or many
// groups, which carries out no request and writes each command down, in an archive that
// restores any state of the group.
//
// writes.go is the state machine that a group sees: the last write of each key, of which
// the base states of the archive are made. recording.go gives the commands of an interval
// back out of the archive, and lets go of them. export.go is the file that raft-demo's
// tools read. serve.go answers those who want commands back, or have no more need of
// them. disk.go is what differs for a group of diskstorage, whose state is on disk.
package main
