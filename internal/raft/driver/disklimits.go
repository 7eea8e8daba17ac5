package driver

import (
	"math"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// readerSegments is the size of the log, in segments, up to which a lack of disk space takes no
// entries from a follower or an archive. Those that keep up need no more.
const readerSegments = 3

// diskLimits holds what the free disk space allows. The zero value limits nothing.
type diskLimits struct {
	logBytes      atomic.Int64  // 0 if there is no limit
	pinned        atomic.Uint64 // the first entry that must stay, or 0
	isExceeded    atomic.Bool   // the log was larger than its limit
	truncationDue atomic.Bool

	limitsAppends atomic.Bool
	appendBytes   atomic.Int64 // what is left of the limit
}

// LimitLog implements replica.Member.LimitLog.
func (m *Member) LimitLog(maxBytes int64, pinned group.Index) {
	m.disk.pinned.Store(uint64(pinned))
	m.disk.logBytes.Store(max(maxBytes, m.cfg.Limits.SegmentBytes))
	isExceeded := m.cfg.Log.SizeBytes() > maxBytes
	m.disk.isExceeded.Store(isExceeded)
	// The log is otherwise truncated after a write, but writes may be rejected by now.
	if isExceeded {
		m.disk.truncationDue.Store(true)
		m.Appends.poke()
	}
}

// maxLogBytes returns the limit of LimitLog.
func (d *diskLimits) maxLogBytes() int64 {
	if limit := d.logBytes.Load(); limit != 0 {
		return limit
	}
	return math.MaxInt64
}

// LimitAppends implements replica.Member.LimitAppends.
func (m *Member) LimitAppends(maxBytes int64) {
	m.disk.appendBytes.Store(maxBytes)
	m.disk.limitsAppends.Store(maxBytes != math.MaxInt64)
}

// admit reports whether msg may be processed, and charges its entries to the limit. The last
// message may exceed the limit, or a large entry would never pass.
func (d *diskLimits) admit(msg *raftpb.Message) bool {
	if !d.limitsAppends.Load() || len(msg.GetEntries()) == 0 || msg.GetType() != raftpb.MsgApp {
		return true
	}
	if d.appendBytes.Load() <= 0 {
		return false
	}
	for _, e := range msg.GetEntries() {
		d.appendBytes.Add(-int64(len(e.GetData())))
	}
	return true
}
