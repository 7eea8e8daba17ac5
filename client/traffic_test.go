package client

import "testing"

func TestHandshakeIsNotTraffic(t *testing.T) {
	calls := 0
	conn := observedConn{onTraffic: func() { calls++ }}
	if _, _ = conn.observe(handshakeBytes, nil); calls != 0 {
		t.Error("the handshake was reported")
	}
	if _, _ = conn.observe(1, nil); calls != 1 {
		t.Errorf("later data was reported %d times", calls)
	}
}
