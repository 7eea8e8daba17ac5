package access

import (
	"slices"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// observer implements store.Tokens. It updates the simple tokens, and then calls Config.Changed
// unless the only change is a new token.
type observer struct {
	authorizer *Authorizer
	changed    func()
	table      *auth.State // as of the previous Apply; owned by the apply goroutine
}

func (o *observer) Apply(changes []auth.TokenChange) {
	o.authorizer.simple.Apply(changes)
	revokes := func(c auth.TokenChange) bool { return c.Revoke != "" }
	if table := o.authorizer.store.Auth(); table != o.table ||
		slices.ContainsFunc(changes, revokes) {
		o.table = table
		o.notify()
	}
}

func (o *observer) DropAll() {
	o.authorizer.simple.DropAll()
	o.notify()
}

func (o *observer) notify() {
	if o.changed != nil {
		o.changed()
	}
}
