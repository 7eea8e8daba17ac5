package restore

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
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

// lostUsers is a copy at revision 3 whose users are unreadable.
type lostUsers struct{}

func (lostUsers) latestAuth(context.Context, store.Options) (laterAuth, error) {
	return laterAuth{reached: 3}, errors.New("corrupt")
}

func TestUnreadableUsersDoNotHideTheRevision(t *testing.T) {
	j := &Job{Plan: NewPlan(), Later: []Evidence{lostUsers{}}}
	opts := options(vfs.NewMem(), "new")
	must(t, opts.FS.MkdirAll(opts.Dir, 0o700))
	got, err := j.readEvidence(t.Context(), opts)
	if err != nil || len(got) != 1 || got[0].reached != 3 || !hasOnly(j.Plan.Warnings, "corrupt") {
		t.Errorf("got %+v, %v, warnings %q", got, err, j.Plan.Warnings)
	}
}
