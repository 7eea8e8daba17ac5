package etcd

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client/memberspb"
)

func TestClientFailsOverFromAMemberThatIsCutOff(t *testing.T) {
	for _, c := range []struct {
		agent              string
		cutOff, lastResort bool
		want               error
	}{
		{agent: memberspb.UserAgentFailover, cutOff: true, want: ErrNotJoined},
		{agent: memberspb.UserAgentFailover, cutOff: true, lastResort: true},
		{agent: memberspb.UserAgentFailover},
		{agent: memberspb.UserAgentDirect, cutOff: true},
		{agent: "grpc-go", cutOff: true},
	} {
		m, ctx := allOf(new(fakeMember)), t.Context()
		if c.cutOff {
			m.Requests = neverInline{m.Requests, t}
		}
		if c.lastResort {
			ctx = metadata.AppendToOutgoingContext(ctx, memberspb.LastResortKey, "true")
		}
		conn, _, _ := openWith(t, m, Options{CutOff: func() bool { return c.cutOff }},
			grpc.WithUserAgent(c.agent))
		kv, key := pb.NewKVClient(conn), []byte("k")
		_, put := kv.Put(ctx, &pb.PutRequest{Key: key})
		_, get := kv.Range(ctx, &pb.RangeRequest{Key: key})
		if !sameStatus(put, c.want) || !sameStatus(get, c.want) {
			t.Errorf("%+v: put: %v, get: %v", c, put, get)
		}
		_, stale := kv.Range(ctx, &pb.RangeRequest{Key: key, Serializable: true})
		_, status := pb.NewMaintenanceClient(conn).Status(ctx, new(pb.StatusRequest))
		if err := errors.Join(stale, status); err != nil {
			t.Errorf("%+v: a request that needs no leader: %v", c, err)
		}
	}
}
