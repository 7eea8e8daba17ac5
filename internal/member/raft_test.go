package member_test

import (
	"fmt"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica/group"
)

// logMember has a Raft log that starts at first, with 10 bytes in each entry.
type logMember struct {
	*membertest.Engine
	first group.Index
}

func (m logMember) Committed(from group.Index, _ uint64) ([]*raftpb.Entry, error) {
	if from < m.first {
		return nil, fmt.Errorf("read the log: %w", raft.ErrCompacted)
	}
	return []*raftpb.Entry{{Index: new(uint64(from)), Data: make([]byte, 10)}}, nil
}

// TestLastEntries checks the order, the count and size limits, and the start of the log.
func TestLastEntries(t *testing.T) {
	s, fake := membertest.OpenFake(t)
	for range 6 {
		s.MustPut(t, "k", "v")
	}
	last := uint64(s.Store.Position().Index)
	for _, c := range []struct {
		first             group.Index
		most, bytes, want int
	}{
		{1, 4, 1 << 20, 4},
		{1, 4, 11, 2},
		{group.Index(last) - 2, 50, 1 << 20, 3},
		{1, 50, 1 << 20, int(last)},
	} {
		s.Local.Engine = logMember{fake, c.first}
		entries, err := s.Maintenance.LastEntries(t.Context(), c.most, c.bytes)
		if err != nil || len(entries) != c.want || entries[0].GetIndex() != last {
			t.Errorf("%+v: %v, %v", c, entries, err)
		}
	}
}
