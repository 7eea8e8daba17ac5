// Package backup runs continuous backup on a member. Every member retains its Raft log until the
// entries are archived. The leader writes the archive and runs periodic restore tests. If it
// has no archive, a follower stands in.
package backup
