package restore

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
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
		"enabled later":    {auth.Table{}, with(), "enabled authentication"},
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
	j := &Job{Plan: restoreplan.New(), Later: []Evidence{lostUsers{}}}
	opts := options(vfs.NewMem(), "new")
	must(t, opts.FS.MkdirAll(opts.Dir, 0o700))
	got, err := j.readEvidence(t.Context(), opts)
	if err != nil || len(got) != 1 || got[0].reached != 3 || !hasOnly(j.Plan.Warnings, "corrupt") {
		t.Errorf("got %+v, %v, warnings %q", got, err, j.Plan.Warnings)
	}
}

// deniedFS denies access to the files whose path contains part.
type deniedFS struct {
	vfs.FS
	part string
}

func (f deniedFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if strings.Contains(name, f.part) {
		return nil, &os.PathError{Op: "open", Path: name, Err: os.ErrPermission}
	}
	return f.FS.Open(name, opts...)
}

func TestUnreadableCopyCausesAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := bootstrap(t)
		m.record(newArchive(t), "old", twoPuts, enableAuth)
		must(t, m.close())
		for _, c := range []struct {
			dir, denied     string
			revision, users bool
		}{
			{m.DataDir, "nothing", false, false},
			{"missing", "nothing", false, false},
			{m.DataDir, "MANIFEST", true, false},
			{m.DataDir, "CURRENT", true, true},
		} {
			fs, givenUp := deniedFS{m.Store.FS, c.denied}, restoreplan.New()
			GiveUp(givenUp, new(restoreplan.Store), fs, c.dir)
			j := &Job{Plan: restoreplan.New(), Later: []Evidence{Directory{Path: c.dir}}}
			_, err := j.readEvidence(t.Context(), options(fs, "new"))
			must(t, err)
			for _, p := range []*restoreplan.Plan{givenUp, j.Plan} {
				got := strings.Join(p.Warnings, "\n")
				if strings.Contains(got, "read the revision") != c.revision ||
					strings.Contains(got, "users") != c.users {
					t.Errorf("%+v: got the warnings %q", c, got)
				}
			}
		}
	})
}
