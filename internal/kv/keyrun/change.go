package keyrun

import "encoding/binary"

// Change is one revision of one key.
type Change struct {
	Key []byte
	// Main is the revision, which is positive. Sub orders the changes of one transaction.
	Main int64
	Sub  uint32
	// Deleted is set for a tombstone.
	Deleted bool
	// Replaces is set if the key existed before the change.
	Replaces bool

	// The remaining fields describe a put. A run stores them only for the latest change of each
	// key, because reads of older revisions go to the records.

	// Followed is set if the same transaction has a later change.
	Followed bool
	// ValueBytes is the length of the value, even if the run does not repeat the value.
	ValueBytes uint32
	// Create is the revision that created the key. Version counts the puts from that one on.
	Create, Version int64
	// Lease is the ID of the key's lease, or 0.
	Lease int64
	// Value is the value if HasValue is set. Invariant: its length is then ValueBytes.
	Value    []byte
	HasValue bool
}

// flags is the first byte of an encoded change, which is the body of an entry in a page:
//
//	+-------+------+-----+--------------+---------------+---------+-------+-------+
//	| flags | main | sub | value length | main - create | version | lease | value |
//	+-------+------+-----+--------------+---------------+---------+-------+-------+
//	                     |<-------- the details: only a put with flagLatest ----->|
//
// Numbers are unsigned varints. The lease is present only with flagLease, and the value only with
// flagValue. Readers decode the flags as a varint too, so the highest bit must stay unused.
type flags byte

const (
	flagDeleted  flags = 1 << iota // Change.Deleted
	flagReplaces                   // Change.Replaces
	flagLatest                     // the run has no later change of the key
	flagFollowed                   // Change.Followed
	flagLease                      // Change.Lease is not 0
	flagValue                      // Change.HasValue
)

// weight returns the effect of a change on the number of existing keys.
func (f flags) weight() (weight int64) {
	if f&flagDeleted == 0 {
		weight++
	}
	if f&flagReplaces != 0 {
		weight--
	}
	return weight
}

// hasDetails reports whether the change is a put, and its key's latest in the run.
func (f flags) hasDetails() bool { return f&(flagLatest|flagDeleted) == flagLatest }

func flagIf(set bool, f flags) flags {
	if set {
		return f
	}
	return 0
}

// flagsAs returns the flags of c as the latest change of its key, or as an older one.
func (c *Change) flagsAs(latest bool) flags {
	f := flagIf(c.Deleted, flagDeleted) | flagIf(c.Replaces, flagReplaces) |
		flagIf(latest, flagLatest)
	if f.hasDetails() {
		f |= flagIf(c.Followed, flagFollowed) | flagIf(c.Lease != 0, flagLease) |
			flagIf(c.HasValue, flagValue)
	}
	return f
}

// appendBody appends the encoding of c. f must be a result of c.flagsAs.
func (c *Change) appendBody(b []byte, f flags) []byte {
	b = append(b, byte(f))
	b = binary.AppendUvarint(b, uint64(c.Main))
	b = binary.AppendUvarint(b, uint64(c.Sub))
	if !f.hasDetails() {
		return b
	}
	b = binary.AppendUvarint(b, uint64(c.ValueBytes))
	b = binary.AppendUvarint(b, uint64(c.Main-c.Create))
	b = binary.AppendUvarint(b, uint64(c.Version))
	if f&flagLease != 0 {
		b = binary.AppendUvarint(b, uint64(c.Lease))
	}
	if f&flagValue != 0 {
		b = append(b, c.Value...)
	}
	return b
}

// decode sets c from an entry, which c then aliases. It returns false if the body is malformed.
func (c *Change) decode(key, body []byte) bool {
	d := decoder{rest: body}
	f := flags(d.number())
	*c = Change{Key: key, Deleted: f&flagDeleted != 0, Replaces: f&flagReplaces != 0}
	c.Main = int64(d.number())
	c.Sub = uint32(d.number())
	if f.hasDetails() {
		c.Followed = f&flagFollowed != 0
		c.ValueBytes = uint32(d.number())
		c.Create = c.Main - int64(d.number())
		c.Version = int64(d.number())
		if f&flagLease != 0 {
			c.Lease = int64(d.number())
		}
		c.Value = d.rest
		c.HasValue = f&flagValue != 0
	}
	// The value has no terminator, so a truncated or overlong body shows only in its length.
	wantBytes := 0
	if c.HasValue {
		wantBytes = int(c.ValueBytes)
	}
	return !d.malformed && c.Main > 0 && len(d.rest) == wantBytes
}
