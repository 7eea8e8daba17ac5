package etcd

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client/memberspb"
)

func TestBackupsPreferAMemberThatHasJoined(t *testing.T) {
	failover := metadata.Pairs("user-agent", memberspb.UserAgentFailover)
	for _, c := range []struct {
		md   metadata.MD
		want error
	}{
		{failover, ErrNotJoined},
		{metadata.Join(failover, metadata.Pairs(memberspb.LastResortKey, "1")), nil},
		{metadata.Pairs("user-agent", memberspb.UserAgentDirect), nil},
		{metadata.Pairs("user-agent", "grpc-go"), nil},
	} {
		err := admitBeforeJoin(pb.Maintenance_Snapshot_FullMethodName, c.md, nil)
		if !errors.Is(err, c.want) {
			t.Errorf("%v: got %v, want %v", c.md, err, c.want)
		}
	}
}
