package replica

// The methods in this file let an application that measures its disk keep the log from filling it.

// LimitLog lowers all of the limits on the size of the log to about maxBytes, until the next call.
// Followers and an archive that lag further behind then need a snapshot. The entries that this
// member needs, and a few segments, are kept in any case. math.MaxInt64 removes the limit.
//
// Unless pinned is 0, the entries from that index on are kept in spite of all limits. The caller
// must then slow its writes before the disk is full.
func (m *Member) LimitLog(maxBytes int64, pinned Index) { m.driver.LimitLog(maxBytes, pinned) }

// LimitAppends makes a follower accept about maxBytes of further entries, until the next call. It
// then drops the leader's entries, as if they were lost in the network, but still votes.
// math.MaxInt64 removes the limit.
func (m *Member) LimitAppends(maxBytes int64) { m.driver.LimitAppends(maxBytes) }
