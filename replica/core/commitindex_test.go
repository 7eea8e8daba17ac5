package core

import (
	"math"
	"testing"

	"go.etcd.io/raft/v3"

	"github.com/kvorum/kvorum/replica/group"
)

// TestPlaceholderSenderIsUsable checks the sender of the heartbeat with which a member commits
// entries during a conflict. Raft panics if it responds to itself or to a reserved ID.
func TestPlaceholderSenderIsUsable(t *testing.T) {
	for _, id := range []group.MemberID{1, 2, 3, math.MaxUint64 - 2} {
		other := anyOtherID(id)
		if other == uint64(id) || other == raft.None || raft.IsLocalMsgTarget(other) {
			t.Errorf("member %d uses the sender %d", id, other)
		}
	}
}
