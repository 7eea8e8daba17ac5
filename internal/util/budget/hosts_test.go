package budget

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestFullHostDelaysOnlyItself(t *testing.T) {
	for name, fill := range map[string]func(b *Budget) (release func()){
		"reserved": func(b *Budget) func() {
			r := b.NewReservationFor("slow", 1)
			if err := r.Use(t.Context(), b.Limit()); err != nil {
				t.Error(err)
			}
			return r.Release
		},
		"overdrawn": func(b *Budget) func() {
			r := b.NewReservationFor("slow", 1)
			r.Overdraw(2 * b.Limit())
			return r.Release
		},
		"unsent": func(b *Budget) func() {
			b.AddFor("slow", b.Limit())
			return func() { b.AddFor("slow", -b.Limit()) }
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := New(20 * mib)
			release := fill(b)
			err := b.NewReservationFor("slow", 1).Use(t.Context(), 2*mib)
			if !errors.Is(err, ErrExhausted) {
				t.Errorf("%s: the host that has filled the budget got %v", name, err)
			}
			other := b.NewReservationFor("other", 1)
			if err := other.Use(t.Context(), 3*mib); err != nil {
				t.Errorf("%s: another host got %v", name, err)
			}
			err = b.NewReservationFor("third", 1).Use(t.Context(), 2*mib)
			if !errors.Is(err, ErrExhausted) {
				t.Errorf("%s: a request beyond the reserve got %v", name, err)
			}
			other.Release()
			release()
			if b.Used() != 0 || len(b.hosts.byName) != 0 {
				t.Errorf("%s: %d bytes remain, of %v", name, b.Used(), b.hosts.byName)
			}
		})
	}
}

func TestStreamsLeaveMemoryToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(20 * mib)
		var open []*Stream
		begin := func(host string, n int64) bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			s, err := b.NewReservationFor(host, 1).BeginStream(ctx, n)
			open = append(open, s)
			return err == nil
		}
		endAll := func() {
			for _, s := range open {
				s.End()
			}
			open = nil
			if b.Used() != 0 || len(b.hosts.byName) != 0 || b.hosts.streamBytes != 0 {
				t.Errorf("%d bytes remain, of %v", b.Used(), b.hosts.byName)
			}
		}

		admitted := 0
		for begin("slow", mib) {
			admitted++
		}
		if admitted != 10 {
			t.Errorf("a host has %d streams of 1 MiB, want half of the budget", admitted)
		}
		if !begin("slow", SmallBytes) || !begin("other", 4*mib) {
			t.Error("a small stream, or the first of another host, had to wait")
		}
		built := b.NewReservationFor("slow", 1)
		if err := built.Use(t.Context(), 5*mib); err != nil {
			t.Errorf("a response beside the host's own streams: %v", err)
		}
		built.Release()
		endAll()

		for begin("slow", mib) { // fills the share
		}
		for range 4 {
			if !begin("light", mib/4) {
				t.Error("a host that holds little had to wait for the streams of another")
			}
		}
		endAll()

		first, second := begin("diff", 7*mib), begin("diff", 7*mib)
		if !first || !second || begin("diff", mib) {
			t.Error("a host must get two streams beyond half of the budget, and no third")
		}
		time.AfterFunc(time.Millisecond, open[0].End)
		open = open[1:]
		if !begin("diff", mib) {
			t.Error("the end of a stream did not admit the next")
		}
		endAll()

		if !begin("huge", 50*mib) || b.Used() != 50*mib || !begin("other", mib) {
			t.Errorf("a stream larger than the budget: %d bytes are in use", b.Used())
		}
		endAll()
	})
}
