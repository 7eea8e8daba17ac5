package budget

import (
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
)

func TestLeakingClientLeavesSlots(t *testing.T) {
	var out strings.Builder
	log, p := slog.New(slog.NewTextHandler(&out, nil)), NewPool("streams", 900)
	fill := func(host byte) (c Client, n int) {
		c = NewClient(&net.TCPAddr{IP: net.IPv4(192, 0, 2, host), Port: 1})
		for ; p.Acquire(c, log); n++ {
		}
		return c, n
	}
	leaking, n := fill(1)
	if n != 800 || !strings.Contains(out.String(), "client=192.0.2.1:1 held-by-connection=800") {
		t.Errorf("one connection got %d slots; log: %s", n, &out)
	}
	for _, more := fill(1); more > 0; _, more = fill(1) {
	}
	if _, other := fill(2); other < 20 {
		t.Errorf("another host got %d slots", other)
	}
	for range n {
		p.Release(leaking)
	}
	if used, _, refused := p.Usage(); used > 100 || refused == 0 || p.conns[leaking] != 0 {
		t.Errorf("%d slots in use, %d refusals", used, refused)
	}
}

func TestLargeResponseBorrowsFreeMemory(t *testing.T) {
	g := NewGovernor(LimitsFor(345<<20, 1<<20))
	size := g.Responses.Limit() * 2
	g.Update(30 << 20)
	large, other := g.Responses.NewReservation(1), g.Responses.NewReservation(1)
	err := errors.Join(large.Reserve(t.Context(), size), large.Use(t.Context(), size),
		other.Use(t.Context(), g.Responses.Limit()/2))
	if err != nil {
		t.Fatal(err)
	}
	large.Release()
	other.Release()
	if used := g.Responses.Used() + g.Responses.spare.Used(); used != 0 {
		t.Errorf("%d bytes were not released", used)
	}
	g.Update(150 << 20)
	if err := large.Use(t.Context(), size); !errors.Is(err, ErrTooLarge) {
		t.Errorf("with little free memory: %v", err)
	}
}

func TestFixedPoolLeavesSlotsForAnotherHost(t *testing.T) {
	p := NewFixedPool("watches", 64)
	for _, c := range []struct {
		remote string
		want   int
	}{{"10.0.0.1:1", 64}, {"10.0.0.1:2", 0}, {"10.0.0.2:1", 2}} {
		n := 0
		for p.Acquire(ClientAt(c.remote), nil) {
			n++
		}
		if n != c.want {
			t.Errorf("%s got %d slots, want %d", c.remote, n, c.want)
		}
	}
}
