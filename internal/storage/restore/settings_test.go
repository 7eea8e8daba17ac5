package restore

import (
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

func TestReopenedAccess(t *testing.T) {
	with := func(users ...*authpb.User) auth.Table {
		return auth.Table{Enabled: true, Users: users}
	}
	alice := &authpb.User{Name: []byte("alice"), Password: []byte("leaked")}
	rotated := &authpb.User{Name: []byte("alice"), Password: []byte("new")}
	for name, c := range map[string]struct {
		restored, latest auth.Table
		want             string
	}{
		"never enabled":    {auth.Table{}, auth.Table{}, ""},
		"unchanged":        {with(alice), with(alice), ""},
		"a user was added": {with(), with(alice), ""},
		"enabled later":    {auth.Table{}, with(), "full access"},
		"a deleted user":   {with(alice), with(), "alice"},
		"a new password":   {with(alice), with(rotated), "alice"},
	} {
		got := strings.Join(reopenedAccess(c.restored, c.latest), "\n")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
