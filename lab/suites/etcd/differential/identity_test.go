package differential

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/lab/harness"
)

// TestIdentity starts etcd and then the subject with identical flags and addresses. Both must
// derive the same member IDs and cluster ID.
func TestIdentity(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Config{
		Size: 3, Program: shared.etcd, Flags: []string{"--initial-cluster-token=one-token"},
	})
	etcd, subject := identity(t, c, shared.etcd), identity(t, c, shared.subject)
	if etcd != subject {
		t.Errorf("the same flags produce different IDs\n  etcd:    %s\n  subject: %s", etcd,
			subject)
	}
}

// identity starts a cluster and returns its member list and IDs.
func identity(t *testing.T, c *harness.Cluster, program []string) string {
	t.Helper()
	for _, m := range c.Members {
		m.Program = program
	}
	c.StartReady(c.Members...)
	defer c.Wipe(c.Members...)
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	resp, err := pb.NewClusterClient(c.Members[0].NewConn()).MemberList(ctx,
		&pb.MemberListRequest{Linearizable: true})
	if err != nil {
		t.Fatal(err)
	}
	resp.Header = &pb.ResponseHeader{
		ClusterId: resp.Header.ClusterId, MemberId: resp.Header.MemberId,
	}
	return text(resp)
}
