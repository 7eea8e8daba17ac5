// Package records is the state of a diskstorage group, as keys of a host.OnDisk. The
// members have it, and so has a logger of the group, which is sent theirs when it joins.
//
//	"n"          how many commands were applied
//	"e"          the index of the newest entry with a command, and "n" before that entry
//	"r" NUMBER   a record
//
// Numbers have 8 bytes, big-endian. The package starts no goroutine, and does not bound
// the size of a record.
package records
