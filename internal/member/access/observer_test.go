package access

import (
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// changingStore returns a new state each time, in which authentication is disabled.
type changingStore struct{ Store }

func (changingStore) Auth() *auth.State { return auth.Empty() }

func TestHarmlessChangeRechecksNoWatcher(t *testing.T) {
	rechecks := 0
	o := &observer{
		authorizer: &Authorizer{store: changingStore{}, simple: auth.NewSimpleTokens(0, time.Now)},
		changed:    func() { rechecks++ }, table: auth.Empty(),
	}
	if o.Apply([]auth.TokenChange{{DropUser: "u"}}); rechecks != 0 {
		t.Errorf("%d rechecks while authentication is disabled", rechecks)
	}
	// The state before a snapshot must not be compared with one after it.
	o.DropAll()
	if o.Apply(nil); rechecks != 2 {
		t.Errorf("%d rechecks for a snapshot and the next change, want 2", rechecks)
	}
}
