package raftadmincmd

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestTargetsOfSeveralMembers(t *testing.T) {
	want := []string{"a:1", "b:2"}
	for _, target := range []string{"multi:///a:1,b:2", "multi:///dns:///a:1,b:2", "a:1,b:2"} {
		if got, err := targetAddresses(target); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v", target, got, err)
		}
	}
}

func TestWaitingForAMemberWithTLS(t *testing.T) {
	c := &conn{address: "a:1"}
	lastErr := map[*conn]error{c: status.Error(codes.Unavailable,
		"error reading server preface: EOF")}
	got := (&Members{conns: []*conn{c}}).missing(false, lastErr)
	if !strings.Contains(got, "https://") {
		t.Error(got)
	}
}
