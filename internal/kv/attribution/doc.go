// Package attribution encodes who made a change, and when. The member that receives a write appends
// the encoding to the command, and the state machine copies it unchanged into the record of every
// key that the command changes. It is therefore the same on all members, and disappears when the
// revision is compacted.
//
// The encoding of an anonymous IPv4 client takes 13 bytes:
//
//	flags, 1 byte | Unix time in milliseconds, uvarint | IP address and port | name
//
// The address has 0, 4 or 16 bytes, depending on the flags, and is followed by a big-endian port
// unless it is empty. The name takes the remaining bytes.
//
// The package has no state and never reads the clock.
package attribution
