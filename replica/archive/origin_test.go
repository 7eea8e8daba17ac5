package archive

import (
	"context"
	"testing"
	"time"
)

// claimedOnList is a store whose first run begins while it is being listed.
type claimedOnList struct {
	Store
	first claim
}

func (s claimedOnList) List(
	ctx context.Context, prefix, after string, visit func(Object) error,
) error {
	n := name{kind: kindClaim, run: 1}
	if err := put(ctx, s, n, encodeJSON(n, s.first)); err != nil {
		return err
	}
	return s.Store.List(ctx, prefix, after, visit)
}

func TestOriginOfAnArchiveThatIsJustBeginning(t *testing.T) {
	s := claimedOnList{Store: newMemory()}
	s.first.Began.Time = time.Unix(1000, 0)
	o, err := ReadOrigin(t.Context(), s)
	if err != nil || o.Empty || !o.Began.Equal(s.first.Began.Time) {
		t.Errorf("got %+v and %v, want the time of the first run", o, err)
	}
}
