package core

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/raftlog"
)

type unreadableLog struct{ *raftlog.Log }

func (unreadableLog) Entries(_, _, _ uint64) ([]*raftpb.Entry, error) {
	return nil, raftlog.ErrDamaged
}

func TestCorruptEntryKeepsItsError(t *testing.T) {
	w := newWorld(t, 1)
	m := w.members[0]
	m.core.storage.log = unreadableLog{m.log}
	for range 20 {
		w.step(m, Tick{})
		w.settle()
	}
	if !errors.Is(m.broken, ErrBroken) || !errors.Is(m.broken, raftlog.ErrDamaged) {
		t.Errorf("the member stopped with %v", m.broken)
	}
}
