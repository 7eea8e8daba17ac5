package workload

import (
	"net"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/hammer/checker"
)

// TestLeasesThatDoNotExpire checks that only the leases that still exist at the end are recorded.
// The test grants a longer TTL than the history records.
func TestLeasesThatDoNotExpire(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m, err := kvorum.Open(kvorum.Config{DataDir: t.TempDir(), ClientListeners: []net.Listener{l}})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	conn, err := client.Open(client.Config{Endpoints: []string{l.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	s := New(Config{Prefix: "hammer/", Timeout: time.Minute}, []*client.Client{conn}, 1)
	s.lateMax = 0
	for _, ended := range []bool{true, false} {
		granted, err := conn.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 3600})
		if err != nil {
			t.Fatal(err)
		}
		lease := checker.Lease{ID: granted.ID, TTL: time.Millisecond}
		if _, err := conn.Put(t.Context(), &pb.PutRequest{
			Key: s.leaseKey(lease), Lease: granted.ID,
		}); err != nil {
			t.Fatal(err)
		}
		if ended {
			if _, err := conn.LeaseRevoke(t.Context(), granted.ID); err != nil {
				t.Fatal(err)
			}
		}
		s.overdue = append(s.overdue, lease)
	}
	last := s.overdue[1].ID
	s.awaitOverdue(t.Context())
	if len(s.leases) != 1 || s.leases[0].ID != last || s.leases[0].There <= s.leases[0].Led ||
		s.leases[0].Gone != 0 {
		t.Errorf("recorded: %+v", s.leases)
	}
}
