package session

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/kvorum/kvorum/client"
)

func TestSecondCampaignUpdatesTheValue(t *testing.T) {
	cluster := newStore()
	s := opened(t, cluster, Config{})
	elected, err := s.Campaign(t.Context(), "e", []byte("one"))
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // an unchanged value is not written again
		again, err := s.Campaign(t.Context(), "e", []byte("two"))
		if err != nil || again.Token != elected.Token {
			t.Fatalf("second campaign: %v, %v", again, err)
		}
	}
	if _, err := s.Lock(t.Context(), "e"); err != nil { // Lock has no value to set
		t.Fatal(err)
	}
	kv, _, err := first(t.Context(), cluster, queuePrefix("e"))
	if err != nil || string(kv.Value) != "two" || kv.ModRevision != elected.Token+1 {
		t.Errorf("the leader key is %v, %v", kv, err)
	}
}

// rolledBack is a cluster that is restored during every watch.
type rolledBack struct{ *store }

func (rolledBack) Watch(context.Context, client.Watch) error { return client.ErrRolledBack }

func TestObserveReadsAgainAfterRollback(t *testing.T) {
	errDone, reads := errors.New("done"), 0
	a := retrier{client: rolledBack{newStore()}, timeout: time.Hour}
	err := a.observe(t.Context(), queuePrefix("e"), func(*Holder) error {
		if reads++; reads == 2 {
			return errDone
		}
		return nil
	})
	if !errors.Is(err, errDone) {
		t.Error(err)
	}
}
