package grpcserver

import (
	"net"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// TestH2spec runs h2spec, the HTTP/2 conformance suite, against the transport. All cases must pass.
func TestH2spec(t *testing.T) {
	testrun.RequireH2Spec(t)
	s := NewServer(Config{})
	s.RegisterService(&echoDesc, echoServer{})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(listener) }()
	defer func() {
		s.Stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	testrun.RunH2Spec(t, listener.Addr())
}
