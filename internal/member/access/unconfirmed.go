package access

import (
	"context"
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// ErrUnconfirmed is returned to every client of a member that may have lost a change of users or
// permissions in a crash. Its state could admit a caller that it has already rejected.
var ErrUnconfirmed = errors.New("this member restarted during a change of users or permissions, " +
	"and serves no client until a leader confirms that change: start a majority of the members " +
	`or, if they are lost, see "kvorum recover --help"`)

// Unconfirmed reports whether clients get ErrUnconfirmed. It is cheap.
func (a *Authorizer) Unconfirmed() bool { return a.unconfirmed != nil && a.unconfirmed() }

// awaitConfirmed waits until the users and roles can be relied on. With a quorum, clients therefore
// notice only a delay.
func (a *Authorizer) awaitConfirmed(ctx context.Context, c auth.Caller) error {
	if c.IsInternal() || !a.Unconfirmed() {
		return nil
	}
	if err := a.catchUp(ctx); err != nil {
		return fmt.Errorf("%w (%v)", ErrUnconfirmed, err) //nolint:errorlint // one status applies
	}
	return nil
}
