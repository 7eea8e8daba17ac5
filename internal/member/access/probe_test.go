package access

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

func TestProbeNeedsATrustedCertificateOrAUser(t *testing.T) {
	for _, c := range []struct {
		caller      auth.Caller
		commonNames bool
		want        error
	}{
		{auth.Caller{CommonName: "probe"}, true, nil},
		{auth.Caller{CommonName: "guest"}, true, nil},
		{auth.Caller{CommonName: "probe"}, false, auth.ErrUserEmpty},
		{auth.Caller{}, true, auth.ErrUserEmpty},
		{auth.Caller{CommonName: "probe", Token: "x", HasToken: true}, true, auth.ErrInvalidToken},
	} {
		a, _ := newAuthorizer(t, c.commonNames)
		if err := a.RequireProbe(auth.WithCaller(t.Context(), c.caller)); !errors.Is(err, c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestUnknownUsersAreLoggedOnceInAnInterval(t *testing.T) {
	var u unknownUsers
	now := time.Now()
	for i := range maxUnknownUsers {
		name := fmt.Sprint(i)
		if first, second := u.shouldLog(name, now), u.shouldLog(name, now); !first || second {
			t.Fatalf("name %d: logged %t, and then %t", i, first, second)
		}
	}
	if u.shouldLog("one more", now) {
		t.Error("a name beyond the limit is logged")
	}
	if !u.shouldLog("0", now.Add(unknownUserInterval)) {
		t.Error("a name is not logged in the next interval")
	}
}
