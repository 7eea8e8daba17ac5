package access

import (
	"context"
	"encoding/base64"
	"errors"
	"log/slog"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/replica/group"
)

// accountStore has authentication enabled, the user root with the password "old", and the user
// guest without permissions.
type accountStore struct {
	t       *testing.T
	state   *auth.State
	denials int
}

func (s *accountStore) Auth() *auth.State                { return s.state }
func (s *accountStore) Position() group.Position         { return group.Position{Index: 5} }
func (s *accountStore) Leases() []lease.Lease            { return []lease.Lease{{ID: 1}} }
func (s *accountStore) AttachedKeys(int64) []string      { return []string{"k"} }
func (s *accountStore) AttachedSpan(int64) (_, _ string) { return "k", "k" }

func (s *accountStore) apply(req *pb.InternalRaftRequest) (proto.Message, []auth.TokenChange) {
	w := s.state.Begin()
	resp, _, err := w.Do(req, 1)
	if err != nil {
		s.t.Fatal(err)
	}
	s.state = w.State()
	return resp, w.TokenChanges()
}

func hashed(password string) string {
	hash, _ := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	return base64.StdEncoding.EncodeToString(hash)
}

func newAuthorizer(t *testing.T, commonNames bool) (*Authorizer, *accountStore) {
	s := &accountStore{t: t, state: auth.Empty()}
	for _, req := range []*pb.InternalRaftRequest{
		{AuthUserAdd: &pb.AuthUserAddRequest{Name: auth.Root, HashedPassword: hashed("old")}},
		{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}},
		{AuthUserAdd: &pb.AuthUserAddRequest{Name: "guest"}},
		{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "reader"}},
		{AuthEnable: &pb.AuthEnableRequest{}},
	} {
		s.apply(req)
	}
	a := New(Config{
		Store:          s,
		Authentication: Authentication{ClientCertAuth: commonNames, BcryptCost: bcrypt.MinCost},
		Logger:         slog.New(slog.DiscardHandler),
		CatchUp:        func(context.Context) error { return nil },
		Denied:         func(context.Context, error) { s.denials++ },
		LoggedIn:       func(context.Context, string, string, error) {},
		AdmitPassword:  func(context.Context, []byte) (func(), error) { return func() {}, nil },
	})
	return a, s
}

func TestChangedPasswordEndsOnlyStreamsThatUsedIt(t *testing.T) {
	for want, caller := range map[error]auth.Caller{
		auth.ErrInvalidToken: {User: auth.Root, Password: "old", HasPassword: true},
		nil:                  {CommonName: auth.Root},
	} {
		a, s := newAuthorizer(t, true)
		stream, check := a.NewStreamAccess(auth.WithCaller(t.Context(), caller)), MayRead(nil, nil)
		if err := errors.Join(stream.Allow(check), stream.Recheck(check)); err != nil {
			t.Fatal(err)
		}
		s.apply(&pb.InternalRaftRequest{AuthUserChangePassword: &pb.AuthUserChangePasswordRequest{
			Name: auth.Root, HashedPassword: hashed("new"),
		}})
		if err := stream.Recheck(check); !errors.Is(err, want) {
			t.Errorf("%+v: %v, want %v", caller, err, want)
		}
	}
}

// applyingStore applies entries whenever its position is read.
type applyingStore struct {
	Store
	apply func()
}

func (s applyingStore) Position() group.Position {
	s.apply()
	return s.Store.Position()
}

func TestTokenThatIsAppliedDuringItsCheckIsValid(t *testing.T) {
	a, s := newAuthorizer(t, false)
	token := auth.NewTokenPrefix() + ".4"
	a.store = applyingStore{s, func() {
		a.Tokens().Apply([]auth.TokenChange{{Token: token, User: auth.Root}})
	}}
	if !a.IsTokenValid(token) {
		t.Error("the token was rejected")
	}
}

func TestCommonNameRequiresClientCertAuth(t *testing.T) {
	for enabled, want := range map[bool]error{true: nil, false: auth.ErrUserEmpty} {
		a, _ := newAuthorizer(t, enabled)
		_, err := a.AllowNow(auth.Caller{CommonName: auth.Root}, (*auth.State).RequireAdmin)
		if !errors.Is(err, want) {
			t.Errorf("--client-cert-auth=%t: %v, want %v", enabled, err, want)
		}
	}
}

func TestPermissionChangeInvalidatesAReadInFlight(t *testing.T) {
	a, s := newAuthorizer(t, true)
	caller := auth.Caller{CommonName: auth.Root}
	inline, err1 := a.AllowNow(caller, MayRead(nil, nil))
	blocking, err2 := a.AllowCaller(t.Context(), caller, MayRead(nil, nil))
	if err := errors.Join(err1, err2, inline.Validate(), blocking.Validate()); err != nil {
		t.Fatal(err)
	}
	s.apply(&pb.InternalRaftRequest{AuthRoleDelete: &pb.AuthRoleDeleteRequest{Role: "reader"}})
	for _, access := range []Access{inline, blocking} {
		if err := access.Validate(); !errors.Is(err, auth.ErrOldRevision) {
			t.Errorf("after the change: %v", err)
		}
	}
}

func TestBadCredentialsAreRejectedAndReported(t *testing.T) {
	a, s := newAuthorizer(t, true)
	for want, caller := range map[error]auth.Caller{
		auth.ErrFailed:           {User: auth.Root, Password: "wrong", HasPassword: true},
		auth.ErrInvalidToken:     {Token: auth.NewTokenPrefix() + ".9", HasToken: true},
		auth.ErrPermissionDenied: {CommonName: "guest"},
		auth.ErrUserEmpty:        {},
	} {
		s.denials = 0
		ctx := auth.WithCaller(t.Context(), caller)
		_, err := a.Allow(ctx, a.MayReadLeases)
		expectError(t, err, want)
		_, err = accountsOf(a, s).UserList(ctx, &pb.AuthUserListRequest{})
		expectError(t, err, want)
		_, err = a.Allow(ctx, func(table *auth.State, who auth.Identity) error {
			return MayReadKeys(table, who, [][]byte{[]byte("k")})
		})
		if expectError(t, err, want); s.denials != 3 {
			t.Errorf("%v: reported %d of 3 denials", want, s.denials)
		}
	}
}

func TestLaggingMemberCatchesUpOnlyForANewToken(t *testing.T) {
	a, _ := newAuthorizer(t, false)
	for index, want := range map[string]error{".4": auth.ErrInvalidToken, ".5": nil, ".6": nil} {
		token := auth.NewTokenPrefix() + index
		a.catchUp = func(context.Context) error {
			a.Tokens().Apply([]auth.TokenChange{{Token: token, User: auth.Root}})
			return nil
		}
		expectError(t, a.RequireAdmin(withToken(t, token)), want)
	}
}

func TestNewTokenDoesNotHaveARevokedRole(t *testing.T) {
	a, s := newAuthorizer(t, false)
	token := auth.NewTokenPrefix() + ".6"
	grant := &pb.AuthUserGrantRoleRequest{User: "guest", Role: auth.Root}
	s.apply(&pb.InternalRaftRequest{AuthUserGrantRole: grant})
	a.catchUp = func(context.Context) error {
		revoke := &pb.AuthUserRevokeRoleRequest{Name: "guest", Role: auth.Root}
		s.apply(&pb.InternalRaftRequest{AuthUserRevokeRole: revoke})
		a.Tokens().Apply([]auth.TokenChange{{Token: token, User: "guest"}})
		return nil
	}
	expectError(t, a.RequireAdmin(withToken(t, token)), auth.ErrPermissionDenied)
}

func TestOnlyAnAuthenticatedRootIsAnAdministrator(t *testing.T) {
	a, s := newAuthorizer(t, true)
	isAdmin := func(name string) bool {
		return a.IsAdmin(auth.WithCaller(t.Context(), auth.Caller{CommonName: name}))
	}
	if !isAdmin(auth.Root) || isAdmin("guest") || isAdmin("") {
		t.Error("root must be the only administrator")
	}
	if s.apply(&pb.InternalRaftRequest{AuthDisable: &pb.AuthDisableRequest{}}); isAdmin(auth.Root) {
		t.Error("there is an administrator without authentication")
	}
}

func expectError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got error %v, want %v", got, want)
	}
}

func TestJWTAdministersUntilItsPasswordChanges(t *testing.T) {
	a, s := newAuthorizer(t, false)
	opts, err := auth.ParseOptions("jwt,sign-method=HS256,priv-key=k")
	if err != nil {
		t.Fatal(err)
	}
	key := func(string) ([]byte, error) { return []byte("key"), nil }
	if a.jwt, err = auth.NewJWT(opts, key, time.Now); err != nil {
		t.Fatal(err)
	}
	accounts := NewAccounts(a, nil, func() *pb.ResponseHeader { return nil }, context.WithCancel)
	login, err1 := accounts.Authenticate(t.Context(),
		&pb.AuthenticateRequest{Name: auth.Root, Password: "old"})
	ofEtcd, err2 := a.jwt.Issue(auth.Identity{User: auth.Root, Revision: s.state.Revision()})
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	check := func(step, token string, want error) {
		t.Helper()
		caller := auth.Caller{Token: token, HasToken: true}
		ctx := auth.WithCaller(t.Context(), caller)
		_, signErr := a.Sign(ctx, caller, &pb.InternalRaftRequest{
			AuthDisable: new(pb.AuthDisableRequest),
		})
		streamErr := a.NewStreamAccess(ctx).Allow((*auth.State).RequireAdmin)
		for i, err := range []error{signErr, streamErr, a.RequireAdmin(ctx), a.RequireUser(ctx)} {
			if !errors.Is(err, want) {
				t.Errorf("%s: check %d: %v, want %v", step, i, err, want)
			}
		}
	}
	check("a current token of etcd", ofEtcd, nil)
	s.apply(&pb.InternalRaftRequest{AuthRoleDelete: &pb.AuthRoleDeleteRequest{Role: "reader"}})
	check("an older token of etcd", ofEtcd, auth.ErrOldRevision)
	check("an unrelated change", login.Token, nil)
	s.apply(&pb.InternalRaftRequest{AuthUserChangePassword: &pb.AuthUserChangePasswordRequest{
		Name: auth.Root, HashedPassword: hashed("new"),
	}})
	check("a new password", login.Token, auth.ErrOldRevision)
}
