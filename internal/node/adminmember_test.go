package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/api/raftadmin"
	"github.com/kvorum/kvorum/internal/member/members"
)

// TestApplyLogRejectsInvalidData checks that invalid data is rejected before it reaches the member,
// which is nil here.
func TestApplyLogRejectsInvalidData(t *testing.T) {
	for data, want := range map[string]string{
		"a word": "not an etcdserverpb.TxnRequest", "": "it contains no operations",
	} {
		_, err := new(adminMember).ApplyLog(t.Context(), []byte(data))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", data, err, want)
		}
	}
}

func TestToAdminError(t *testing.T) {
	err := toAdminError(fmt.Errorf("x: %w", members.ErrNotLeader))
	if !errors.Is(err, raftadmin.ErrNotLeader) || !errors.Is(err, members.ErrNotLeader) {
		t.Errorf("got %v", err)
	}
	if other := errors.New("x"); toAdminError(other) != other || toAdminError(nil) != nil {
		t.Error("an unrelated error was changed")
	}
}
