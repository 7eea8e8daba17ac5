package member_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/replica"
)

// TestKnownAccounts checks that a user sees only its own account and root sees all, without a
// quorum.
func TestKnownAccounts(t *testing.T) {
	s, m, alice := withUsers(t)
	m.Refuse = replica.ErrNoLeader
	for _, c := range []struct {
		who  auth.Caller
		want string
		err  error
	}{
		{alice, "true [{alice [writer]}] writer", nil},
		{auth.Caller{}, "true []", nil},
		{auth.Caller{Token: "x", HasToken: true}, "false []", auth.ErrInvalidToken},
	} {
		got, err := s.Auth.KnownAccounts(auth.WithCaller(t.Context(), c.who))
		text := fmt.Sprint(got.Enabled, " ", got.Users)
		for _, r := range got.Roles {
			text += " " + r.Name
		}
		if text != c.want || !errors.Is(err, c.err) {
			t.Errorf("%+v got %s, %v, want %s, %v", c.who, text, err, c.want, c.err)
		}
	}
	got, err := s.Auth.KnownAccounts(auth.Internal(t.Context()))
	if len(got.Users) != 2 || len(got.Roles) != 2 ||
		string(got.Roles[1].Permissions[0].Key) != "k" {
		t.Errorf("root got %+v, %v", got, err)
	}
	ctx := auth.WithCaller(t.Context(), alice)
	all := []byte{0}
	if err := s.Auth.RequireReader(ctx, all, all); !errors.Is(err, auth.ErrPermissionDenied) {
		t.Errorf("reading all keys with permission for one: %v", err)
	}
	if err := s.Auth.RequireReader(ctx, []byte("k"), nil); err != nil {
		t.Errorf("reading a permitted key: %v", err)
	}
	for _, c := range []struct {
		ctx  context.Context
		want string
	}{
		{ctx, `{[{"k" "k\x00"}] [{"k" "k\x00"}]} <nil>`},
		{auth.Internal(t.Context()), `{[{"\x00" "\x00"}] [{"\x00" "\x00"}]} <nil>`},
		{t.Context(), fmt.Sprint("{[] []} ", auth.ErrUserEmpty)},
	} {
		allowed, err := s.Auth.AllowedKeys(c.ctx)
		if got := fmt.Sprintf("%q %v", allowed, err); got != c.want {
			t.Errorf("allowed is %s, want %s", got, c.want)
		}
	}
	if err := s.Auth.RequireUser(ctx); err != nil {
		t.Errorf("RequireUser for a valid user: %v", err)
	}
}
