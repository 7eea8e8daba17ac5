package store

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/replica/group"
)

// asUser returns a put as the server would propose it for a user.
func asUser(user string, revision uint64, key string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{
		Header: &pb.RequestHeader{Username: user, AuthRevision: revision}, Put: put(key, "v"),
	}
}

// asRoot adds root's credentials to a request.
func asRoot(req *pb.InternalRaftRequest) *pb.InternalRaftRequest {
	req.Header = &pb.RequestHeader{Username: auth.Root, AuthRevision: 1}
	return req
}

func authUser(name string) *pb.InternalRaftRequest {
	return asRoot(&pb.InternalRaftRequest{
		AuthUserAdd: &pb.AuthUserAddRequest{
			Name: name, HashedPassword: base64.StdEncoding.EncodeToString([]byte(name)),
		},
	})
}

func authGrant(user, role string) *pb.InternalRaftRequest {
	return asRoot(&pb.InternalRaftRequest{
		AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: user, Role: role},
	})
}

func authPermission(role, key, end string) *pb.InternalRaftRequest {
	return asRoot(&pb.InternalRaftRequest{
		AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{
			Name: role,
			Perm: &authpb.Permission{
				PermType: authpb.Permission_READWRITE, Key: []byte(key), RangeEnd: []byte(end),
			},
		},
	})
}

// enableAuth enables authentication with the users root and "a". User "a" may read and write the
// keys with the prefix "a".
func enableAuth(t testing.TB, s *Store) {
	t.Helper()
	mustApply(t, s, authUser("root"), authGrant("root", "root"), authUser("a"),
		asRoot(&pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "ra"}}),
		authPermission("ra", "a", "b"), authGrant("a", "ra"),
		asRoot(&pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}}))
}

// TestPermissionsAreCheckedAtApply checks that Apply rejects commands whose permissions were
// valid only when they were proposed.
func TestPermissionsAreCheckedAtApply(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	mustApply(t, s, put("a", "before"))
	enableAuth(t, s)
	rev := s.Auth().Revision()
	for _, c := range []struct {
		req  any
		want error
	}{
		{put("a", "nobody's"), auth.ErrUserEmpty},
		{del("a"), auth.ErrUserEmpty},
		{compact(2), auth.ErrUserEmpty},
		{asUser("a", rev, "a"), nil},
		{asUser("a", rev, "b"), auth.ErrPermissionDenied},
		{asUser("a", rev-1, "a"), auth.ErrOldRevision},
		{asUser("gone", rev, "a"), auth.ErrPermissionDenied},
		{asUser("root", rev, "b"), nil},
	} {
		if got := apply(t, s, c.req)[0].Err; !errors.Is(got, c.want) {
			t.Errorf("%v: %v, want %v", c.req, got, c.want)
		}
	}
	// Within one entry, later commands see the changes of earlier ones.
	results := apply(t, s,
		asRoot(&pb.InternalRaftRequest{
			AuthUserRevokeRole: &pb.AuthUserRevokeRoleRequest{Name: "a", Role: "ra"},
		}),
		asUser("a", rev, "a"), asUser("a", rev+1, "a"))
	if results[0].Err != nil || !errors.Is(results[1].Err, auth.ErrOldRevision) ||
		!errors.Is(results[2].Err, auth.ErrPermissionDenied) {
		t.Errorf("after a revoke in the same entry: %v", results)
	}
	if v, _ := get(t, s, "a", 0); v != "v" {
		t.Errorf("the key is %q", v)
	}
}

// TestAuthStateIsRebuilt checks the auth state after a restart and after a snapshot
// installation.
func TestAuthStateIsRebuilt(t *testing.T) {
	fs := vfs.NewMem()
	s := mustCreate(t, testOptions(fs))
	enableAuth(t, s)
	mustApply(t, s, authUser("b"),
		asRoot(&pb.InternalRaftRequest{AuthUserDelete: &pb.AuthUserDeleteRequest{Name: "b"}}))
	want := fmt.Sprint(s.Auth().Enabled(), s.Auth().Revision(), s.Auth().Users(), s.Auth().Roles())
	mustFlush(t, s)
	mustClose(t, s)
	s = mustOpen(t, testOptions(fs))
	defer mustClose(t, s)

	opts := testOptions(vfs.NewMem())
	other := mustCreate(t, opts)
	defer mustClose(t, other)
	kept := &tokenRecorder{}
	other.ObserveTokens(kept)
	transfer(t, s, other)
	for name, st := range map[string]*Store{"opened again": s, "installed": other} {
		if got := fmt.Sprint(st.Auth().Enabled(), st.Auth().Revision(), st.Auth().Users(),
			st.Auth().Roles()); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
		if err := apply(t, st, put("a", "nobody's"))[0].Err; !errors.Is(err, auth.ErrUserEmpty) {
			t.Errorf("%s: anonymous put: %v", name, err)
		}
		// etcd rejected such a write after a snapshot, and diverged (its issue 14571).
		if err := apply(t, st, asUser("a", st.Auth().Revision(), "a"))[0].Err; err != nil {
			t.Errorf("%s: permitted put: %v", name, err)
		}
	}
	if kept.dropped != 1 {
		t.Errorf("tokens were dropped %d times at the install, want once", kept.dropped)
	}
}

// tokenRecorder records the calls of the Tokens interface.
type tokenRecorder struct {
	changes []auth.TokenChange
	dropped int
}

func (k *tokenRecorder) Apply(c []auth.TokenChange) { k.changes = append(k.changes, c...) }
func (k *tokenRecorder) DropAll()                   { k.dropped++ }

// TestTokensAreTheSameEverywhere checks that an entry produces the same token changes on the member
// that proposed it and on another member.
func TestTokensAreTheSameEverywhere(t *testing.T) {
	var reported [2][]auth.TokenChange
	for i := range reported {
		s := mustCreate(t, testOptions(vfs.NewMem()))
		defer mustClose(t, s)
		k := &tokenRecorder{}
		s.ObserveTokens(k)
		enableAuth(t, s)
		applyEntry(t, s, group.Entry{Local: i == 0, Commands: commands(t,
			&pb.InternalRaftRequest{
				Authenticate: &pb.InternalAuthenticateRequest{Name: "a", SimpleToken: "x"},
			},
			&pb.InternalRaftRequest{
				Authenticate: &pb.InternalAuthenticateRequest{Name: "nobody", SimpleToken: "y"},
			})})
		reported[i] = k.changes
	}
	if len(reported[0]) != 1 || reported[0][0].User != "a" || !slices.Equal(reported[0], reported[1]) {
		t.Errorf("token changes are %+v and %+v", reported[0], reported[1])
	}
}

// TestAuthIsInTheSameBatch checks that, after a restart, a change to the users is present if and
// only if the applied index includes it.
func TestAuthIsInTheSameBatch(t *testing.T) {
	fs := vfs.NewMem()
	s := mustCreate(t, testOptions(fs))
	before := s.Auth().Revision()
	pos := s.Position()
	pos.Index++
	entries := []group.Entry{
		{Index: pos.Index, Term: pos.Term, Commands: commands(t, authUser("root"))},
	}
	if err := s.Apply(entries, pos); err != nil {
		t.Fatal(err)
	}
	after := s.Auth().Revision()
	mustClose(t, s)
	s = mustOpen(t, testOptions(fs))
	defer mustClose(t, s)
	want := before
	if s.Position().Index == pos.Index {
		want = after
	}
	if got := s.Auth().Revision(); got != want {
		t.Errorf("at entry %d the auth revision is %d, want %d", s.Position().Index, got, want)
	}
}

func TestCorruptUserIsRejected(t *testing.T) {
	fs := vfs.NewMem()
	s := mustCreate(t, testOptions(fs))
	enableAuth(t, s)
	if err := s.current.db.Set([]byte(auth.RecordPrefix+
		"/u/a"), []byte{0xff}); err != nil {
		t.Fatal(err)
	}
	mustFlush(t, s)
	mustClose(t, s)
	if _, err := Open(testOptions(fs)); !errors.Is(err, ErrDamaged) {
		t.Errorf("open with a corrupt user record: %v", err)
	}
}
