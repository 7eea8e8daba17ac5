// Package backup runs continuous backup on a member. Every member retains its Raft log until the
// entries are archived. The leader writes the archive, indexes what compactions discard, and runs
// periodic restore tests. If it has no archive, a follower stands in.
//
// # Attachment
//
// Attach adds the tasks and the findings, reports to package monitor, and gives package keys the
// compacted history. Package node flushes the Archiver before a shutdown, and package logical waits
// for it before it deletes a cluster.
//
// Elsewhere: the archive's format and its recorder are in the public package replica/archive, which
// package host shares. Package restore reads an archive, because a member that starts or recovers
// has no Archiver yet. The commands are in package backupcmd.
package backup
