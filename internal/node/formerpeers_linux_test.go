package node

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/member"
)

func TestPeerWindow(t *testing.T) {
	founder := rand.Uint64() // announcements are visible to other processes
	cluster := member.ClusterIDOf([]uint64{founder})
	check := func(situation, peerURL string, want time.Duration) {
		t.Helper()
		if got := peerWindow(cluster, []string{peerURL}); got != want {
			t.Errorf("%s: listens for %v, want %v", situation, got, want)
		}
	}
	const local = "http://localhost:2380"
	defer announce(cluster, founder)()
	defer announce(cluster+1, founder+1)()
	check("other clusters are running", local, 0)
	check("peers may be on other machines", "http://a.example:2380", redialWindow)
	withdraw := announce(cluster, founder+1)
	check("a peer is running", local, announcedWindow)
	withdraw()
	check("the peer has stopped", local, 0)
}
