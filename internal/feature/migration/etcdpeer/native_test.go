package etcdpeer

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestNativeProbe(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p, later := NewNativeProbe(NewClient(nil, net.Dialer{}), 7, []net.Listener{l})
	defer later[0].Close()
	defer p.Close()
	http1 := httptest.NewServer(http.NotFoundHandler())
	defer http1.Close()
	direct := "http://" + l.Addr().String()
	for _, c := range []struct {
		url     string
		member  uint64
		reached bool
	}{{direct, 7, true}, {direct, 8, false}, {http1.URL, 7, false}} {
		if err := p.Check(t.Context(), c.url, c.member); (err == nil) != c.reached {
			t.Errorf("member %d at %s: got %v", c.member, c.url, err)
		}
	}

	p.Close()
	dialed, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer dialed.Close()
	accepted, err := later[0].Accept()
	if err != nil {
		t.Fatalf("the listener does not outlive the probe: %v", err)
	}
	_ = accepted.Close()
}
