package memberops

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/health"
)

func TestWaitingEndpointBelongsToTheOnlyMemberOnItsHost(t *testing.T) {
	var members []*pb.Member
	for _, peer := range []string{"a:2380", "[::1]:2380", "ab:2380", "ab:2382"} {
		members = append(members, &pb.Member{PeerURLs: []string{"https://" + peer}})
	}
	for address, want := range map[string]int{"https://a:1": 0, "[::1]:1": 1, "ab:1": -1} {
		given := []*visit{{address: address, probed: health.Observation{Code: health.Waiting}}}
		for i, m := range members {
			if found := waitingOnHostOf(m, members, given) != nil; found != (i == want) {
				t.Errorf("%s belongs to %v: %t", address, m.PeerURLs, found)
			}
		}
	}
}
