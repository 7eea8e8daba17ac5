package sim

import (
	"bytes"
	"errors"
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// sendSnapshot streams a snapshot to another member.
func (m *member) sendSnapshot(
	to group.MemberID, msg *raftpb.Message, open func() (group.View, error),
) {
	incarnation := m.incarnation
	done := func(err error) {
		if m.incarnation == incarnation {
			m.whenRunning(func() { m.driver.SnapshotSent(to, err) })
		}
	}
	view, err := open()
	if err != nil {
		done(err)
		return
	}
	defer view.Close()
	var b bytes.Buffer
	if _, err := view.WriteTo(&b); err != nil {
		m.w.fail("member %s failed to serialize a snapshot: %w", m.id, err)
		return
	}
	msg = snapshotMessage(msg, view.Position())
	m.w.trace.note("state", uint64(m.id), uint64(to), uint64(view.Position().Index))
	m.w.net.stream(m.id, to, msg, b.Bytes(), func(ok bool) {
		if ok {
			done(nil)
			return
		}
		done(errSnapshotLost)
	})
}

// errSnapshotLost is reported to the sender of a snapshot that did not arrive or was rejected.
var errSnapshotLost = errors.New("the snapshot was not accepted")

// receiveSnapshot handles an incoming snapshot stream. Snapshots are received one at a time,
// staged, and then passed to the loop.
func (m *member) receiveSnapshot(
	from group.MemberID, msg *raftpb.Message, state io.Reader, done func(ok bool),
) {
	if m.receiving {
		m.w.net.after(50*time.Millisecond, func() {
			if m.up && !m.paused {
				m.receiveSnapshot(from, msg, state, done)
			} else {
				done(false)
			}
		})
		return
	}
	m.maybeArm(4)
	var settled <-chan struct{}
	err := m.runJob(func() (err error) {
		settled, err = m.driver.ReceiveSnapshot(from, msg, state)
		return err
	})
	if m.captured != nil {
		m.crashIfCaptured()
		done(false)
		return
	}
	if err != nil {
		done(false)
		m.poll()
		return
	}
	m.receiving, m.settled, m.settle = true, settled, done
	m.snapshotStaged = true
	m.poll()
}

// endReceiving reports the result of a snapshot transfer to its sender.
func (m *member) endReceiving(ok bool) {
	if settle := m.settle; settle != nil {
		m.settle, m.settled, m.receiving = nil, nil, false
		settle(ok)
	}
}
