package access

import (
	"slices"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// observer implements store.Tokens. It updates the simple tokens, and then calls Config.Changed
// if a caller may have lost access. Each such call costs a check of every watcher.
type observer struct {
	authorizer *Authorizer
	changed    func()
	// table is the state as of the previous Apply, or nil if that is unknown. The apply goroutine
	// owns it.
	table *auth.State
}

func (o *observer) Apply(changes []auth.TokenChange) {
	o.authorizer.simple.Apply(changes)
	revokes := func(c auth.TokenChange) bool { return c.Token == "" }
	old := o.table
	o.table = o.authorizer.store.Auth()
	if old == nil || o.table.Restricts(old) ||
		o.table.Enabled() && slices.ContainsFunc(changes, revokes) {
		o.notify()
	}
}

func (o *observer) DropAll() {
	o.authorizer.simple.DropAll()
	o.table = nil
	o.notify()
}

func (o *observer) notify() {
	if o.changed != nil {
		o.changed()
	}
}
