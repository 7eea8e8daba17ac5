package faults

import (
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"time"
)

// TestPacketsArriveAsDrawn checks the arrival times of a sequence of packets.
func TestPacketsArriveAsDrawn(t *testing.T) {
	const packets = 1000
	compare := func(a, b time.Time) int { return a.Compare(b) }
	for name, c := range map[string]struct {
		faults  LinkFaults
		arrive  [2]int
		inOrder bool
	}{
		"a perfect network": {arrive: [2]int{packets, packets}, inOrder: true},
		"jitter": {
			faults: LinkFaults{DelayMost: time.Second}, arrive: [2]int{packets, packets},
			inOrder: true,
		},
		"all lost":  {faults: LinkFaults{Loss: 1}, inOrder: true},
		"some lost": {faults: LinkFaults{Loss: 0.3}, arrive: [2]int{600, 800}, inOrder: true},
		"all twice": {
			faults: LinkFaults{Duplicate: 1}, arrive: [2]int{2000, 2000}, inOrder: true,
		},
		"other order": {faults: LinkFaults{Reorder: 0.3}, arrive: [2]int{packets, packets}},
	} {
		s, l := &Switch{random: rand.New(rand.NewPCG(1, 2))}, &link{faults: c.faults}
		var due []time.Time
		now := time.Now()
		for range packets {
			now = now.Add(time.Millisecond)
			due = append(due, s.draw(l, now)...)
		}
		if len(due) < c.arrive[0] || len(due) > c.arrive[1] {
			t.Errorf("%s: %d packets arrive, want %v", name, len(due), c.arrive)
		}
		if slices.IsSortedFunc(due, compare) != c.inOrder {
			t.Errorf("%s: in order is not %v", name, c.inOrder)
		}
	}
}

// TestOneWayIsCut sends packets between hosts during a one-way partition.
func TestOneWayIsCut(t *testing.T) {
	s, err := NewSwitch(3, 1)
	if err != nil {
		t.Skipf("SKIPPED: %v", err)
	}
	defer s.Close()
	var ends [3]*net.UDPConn
	for n := range ends {
		if err := s.Within(n, func() (err error) {
			ends[n], err = net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(s.Address(n)), Port: 9})
			return err
		}); err != nil {
			t.Fatal(err)
		}
		defer ends[n].Close()
	}
	passes := func(from, to int, text string, times int) {
		t.Helper()
		if _, err := ends[from].WriteTo([]byte(text), ends[to].LocalAddr()); err != nil {
			t.Fatal(err)
		}
		for range times {
			buf := make([]byte, 10)
			if n, _, err := ends[to].ReadFrom(buf); err != nil || string(buf[:n]) != text {
				t.Errorf("host %d received %q, %v, want %q", to, buf[:n], err, text)
			}
		}
	}
	s.SetLink(0, 1, LinkFaults{Loss: 1})
	passes(0, 1, "lost", 0)
	passes(0, 2, "third", 1) // proves that the previous packet was processed
	passes(1, 0, "back", 1)
	s.SetLink(0, 1, LinkFaults{Duplicate: 1})
	passes(0, 1, "twice", 2)
}
