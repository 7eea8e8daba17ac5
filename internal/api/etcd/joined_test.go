package etcd

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/api/grpcserver"
)

func TestLockedMemberAdmitsNoCall(t *testing.T) {
	const put, status = pb.KV_Put_FullMethodName, pb.Maintenance_Status_FullMethodName
	wait := grpcserver.ErrRedirect
	for _, c := range []struct {
		agent, method  string
		lastResort     bool
		normal, locked error
	}{
		{"grpc-go", put, false, wait, wait},
		{"grpc-go", status, false, nil, wait},
		{"grpc-go", pb.Maintenance_Snapshot_FullMethodName, false, nil, wait},
		{"grpc-go", "/RaftAdmin/Shutdown", false, nil, wait},
		{memberspb.UserAgentDirect, put, false, nil, wait},
		{memberspb.UserAgentDirect, status, false, nil, ErrNotJoined},
		{memberspb.UserAgentFailover, put, false, ErrNotJoined, ErrNotJoined},
		{memberspb.UserAgentFailover, status, false, nil, ErrNotJoined},
		{memberspb.UserAgentFailover, put, true, nil, wait},
	} {
		md := metadata.Pairs("user-agent", c.agent)
		if c.lastResort {
			md.Set(memberspb.LastResortKey, "true")
		}
		for locked, want := range map[bool]error{false: c.normal, true: c.locked} {
			o := Options{Locked: func() bool { return locked }}
			if err := o.admitBeforeJoin(c.method, md, nil); !errors.Is(err, want) {
				t.Errorf("%+v, locked %t: %v", c, locked, err)
			}
		}
	}
}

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
