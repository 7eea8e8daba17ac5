package watch

import (
	"errors"
	"slices"
	"testing"
)

// TestProgressDoesNotCoverWithheldEvents cancels a watcher with an undelivered event. A client that
// received the pending notification would resume after that event.
func TestProgressDoesNotCoverWithheldEvents(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewRecheckedStream(nil, func(_, _ []byte) error { return errors.New("denied") })
	defer s.Close()
	s.Create(Spec{Key: []byte("k")})
	drain(s)
	w.write("k=1")
	s.Progress()
	s.Create(Spec{Start: -1})
	s.Next() // the rejection overtakes the notification, which is now deferred
	s.Progress()
	w.hub.PermissionsChanged()
	want := []string{"0 at 2: canceled because denied"}
	if got := drain(s); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
