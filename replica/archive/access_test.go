package archive

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// restricted is one member's view of a store, in which it may not call one method.
type restricted struct {
	Store
	denied *atomic.Value
}

func (s restricted) check(method string) error {
	if s.denied.Load() == method {
		return errors.New(method + " was denied")
	}
	return nil
}

func (s restricted) Put(ctx context.Context, name string, data []byte) error {
	if err := s.check("Put"); err != nil {
		return err
	}
	return s.Store.Put(ctx, name, data)
}

func (s restricted) Read(ctx context.Context, name string) ([]byte, error) {
	if err := s.check("Read"); err != nil {
		return nil, err
	}
	return s.Store.Read(ctx, name)
}

func (s restricted) List(ctx context.Context, prefix, after string, f func(Object) error) error {
	if err := s.check("List"); err != nil {
		return err
	}
	return s.Store.List(ctx, prefix, after, f)
}

func TestFollowerReportsThatItCouldNotTakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		m.propose("a")
		_, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
		defer end()
		var denied atomic.Value
		follower := New(Config{
			Store: restricted{store, &denied}, Source: m, Group: "g", Writer: "b",
			Retention: &Retention{}, Members: func() []string { return nil },
		})
		go follower.Follow(t.Context())
		<-time.After(endInterval / 2) // between two polls from now on
		expect := func(method string, wait time.Duration, want string) {
			t.Helper()
			denied.Store(method)
			<-time.After(wait)
			got := follower.Status().Problem
			if !strings.Contains(got, want) || (got == "") != (want == "") {
				t.Errorf("%v without %s: got the problem %q, want %q", wait, method, got, want)
			}
		}
		expect("List", endInterval, "") // one failure is harmless
		for _, method := range []string{"List", "Read", "Put"} {
			expect("nothing", endInterval, "")
			expect(method, writeCheckInterval+2*endInterval, method+" was denied")
		}
		expect("nothing", endInterval, "")
	})
}
