package access

import (
	"context"
	"encoding/base64"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/bcrypt"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// accountStore has authentication enabled, and the user root with the password "old".
type accountStore struct {
	Store
	t     *testing.T
	state *auth.State
}

func (s *accountStore) Auth() *auth.State { return s.state }

func (s *accountStore) apply(req *pb.InternalRaftRequest) {
	w := s.state.Begin()
	if _, _, err := w.Do(req, 1); err != nil {
		s.t.Fatal(err)
	}
	s.state = w.State()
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
		{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "reader"}},
		{AuthEnable: &pb.AuthEnableRequest{}},
	} {
		s.apply(req)
	}
	a, err := New(Config{
		Store: s, CommonNames: commonNames,
		AdmitPassword: func(context.Context, []byte) (func(), error) { return func() {}, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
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
