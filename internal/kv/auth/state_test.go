package auth

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestKeysOf(t *testing.T) {
	s := must(t, enabled(t), roleAdd("empty"), grantRole("none", "empty"))
	for user, want := range map[string]string{
		"root":   `[{"\x00" "\x00"}] [{"\x00" "\x00"}] <nil>`,
		"reader": `[{"a" "d"}] [] <nil>`,
		"none":   `[] [] <nil>`,
		"gone":   `[] [] ` + ErrPermissionDenied.Error(),
	} {
		read, write, err := s.KeysOf(as(s, user))
		if got := fmt.Sprintf("%q %q %v", read, write, err); got != want {
			t.Errorf("%s: got %s, want %s", user, got, want)
		}
	}
}

func TestLeaseAccessWithoutLeases(t *testing.T) {
	s := enabled(t)
	if err := s.WriteLease(as(s, "none"), 1, nil); err != nil {
		t.Error(err)
	}
}

func TestRolesAndPermissions(t *testing.T) {
	s := must(t, enabled(t), roleAdd(Root))
	if roles, err := s.RolesOf("both"); err != nil || !slices.Equal(roles, []string{"r", "w"}) {
		t.Errorf("roles %q, %v", roles, err)
	}
	for role, key := range map[string]string{"r": "a", Root: ""} {
		if got, err := s.PermissionsOf(role); err != nil || len(got) != 1 ||
			string(got[0].Key) != key {
			t.Errorf("%s: permissions %v, %v", role, got, err)
		}
	}
}

// TestOnlyRootKeepsTheRootRole revokes the root role from another user, and another role from root.
func TestOnlyRootKeepsTheRootRole(t *testing.T) {
	for user, role := range map[string]string{"none": Root, Root: "r"} {
		must(t, enabled(t), grantRole(user, role), &pb.InternalRaftRequest{
			AuthUserRevokeRole: &pb.AuthUserRevokeRoleRequest{Name: user, Role: role},
		})
	}
}

func TestImportRequiresRootIfEnabled(t *testing.T) {
	for on, want := range map[bool]error{false: nil, true: ErrMalformed} {
		err := Table{Enabled: on}.Records(func(_, _ []byte) error { return nil })
		if !errors.Is(err, want) {
			t.Errorf("enabled %t: %v", on, err)
		}
	}
}

// TestReplayGrant checks that a grant replaces only the first permission for its key, as in etcd.
func TestReplayGrant(t *testing.T) {
	w := must(t, Empty(), roleAdd("r")).Begin()
	for _, keys := range []string{"bc", "ab", "ab", "ac", "ac"} {
		request := grant("r", authpb.Permission_READ, keys[:1], keys[1:])
		if err := w.ReplayGrant(request.AuthRoleGrantPermission); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	for _, p := range w.State().roles["r"].KeyPermission {
		got = append(got, string(p.Key)+string(p.RangeEnd))
	}
	if want := []string{"ab", "ac", "ac", "bc"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
