package logical

import (
	"net"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/member"
)

// TestRetriedJoinKeepsItsLearner covers a response that arrives after the request has timed out.
func TestRetriedJoinKeepsItsLearner(t *testing.T) {
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		return l
	}
	urls := func(l net.Listener) []string { return []string{"http://" + l.Addr().String()} }
	own := listen()
	s, err := member.Open(member.Config{
		Name: "m1", FS: vfs.NewMem(), DataDir: "data", PeerListeners: []net.Listener{own},
		InitialCluster: map[string][]string{"m1": urls(own)},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	<-s.Ready()
	in := &instance{
		Member: s.Local, server: s, admissions: admissions{last: map[string]addedLearner{}},
	}
	join := func(token string, peerURLs []string) uint64 {
		joined, err := addLearner(t.Context(), in, &Entry{Machines: []string{"m2"}},
			joinRequest{Machine: "m2", PeerURLs: peerURLs, Token: token})
		if err != nil {
			t.Fatal(err)
		}
		return joined.ID
	}
	peerURLs := urls(listen())
	first, again, other := join("x", peerURLs), join("x", peerURLs), join("y", urls(listen()))
	if again != first || other == first {
		t.Errorf("learner %x, then %x for the same token and %x for another", first, again, other)
	}
}
