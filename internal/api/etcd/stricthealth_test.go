package etcd

import (
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member/request"
)

// neverInline fails the test for an inline request, which would bypass the interceptors.
type neverInline struct {
	Pipeline
	t *testing.T
}

func (p neverInline) Begin(_ auth.Caller, req proto.Message, _ []byte) request.Pending {
	p.t.Errorf("%T began inline", req)
	return nil
}

func TestStrictHealth(t *testing.T) {
	broken := []string{"memberID:1 alarm:NOSPACE", "the database is corrupt or unreadable"}
	all := append(slices.Clone(broken), health.MemoryExceededStatus,
		"running with --force-new-cluster: restart the member without it")
	for _, c := range []struct {
		name, agent     string
		strict, learner bool
		permanent       bool
		early, read     error
		errors          []string
	}{
		{name: "lenient", learner: true, errors: all},
		{name: "voter", strict: true, early: ErrNotJoined, errors: broken},
		{
			name: "learner", strict: true, learner: true, early: ErrNotJoined,
			read: rpctypes.ErrGRPCNotSupportedForLearner, errors: broken,
		},
		{
			name: "permanent learner", strict: true, learner: true, permanent: true,
			early: ErrNotJoined, errors: broken,
		},
		{name: "own client", agent: memberspb.UserAgentDirect, strict: true, learner: true,
			errors: all},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			joined, ctx := make(chan struct{}), t.Context()
			m := allOf(&fakeMember{learner: c.learner, errors: all})
			if c.read != nil {
				m.Requests = neverInline{m.Requests, t}
			}
			conn, _, _ := openWith(t, m,
				Options{
					Settings: Settings{StrictHealth: c.strict}, Joined: joined,
					PermanentLearner: c.permanent,
				},
				grpc.WithUserAgent(c.agent))
			kv, maintenance := pb.NewKVClient(conn), pb.NewMaintenanceClient(conn)
			if _, err := maintenance.Status(ctx, &pb.StatusRequest{}); !sameStatus(err, c.early) {
				t.Errorf("status before joining: %v, want %v", err, c.early)
			}
			close(joined)
			status, err := maintenance.Status(ctx, &pb.StatusRequest{})
			if err != nil || !slices.Equal(status.Errors, c.errors) {
				t.Errorf("status: %v, %v, want the errors %q", status, err, c.errors)
			}
			probe := &pb.RangeRequest{Key: []byte("health")}
			if _, err := kv.Range(ctx, probe); !sameStatus(err, c.read) {
				t.Errorf("linearizable read: %v, want %v", err, c.read)
			}
			probe.Serializable = true
			if _, err := kv.Range(ctx, probe); err != nil {
				t.Errorf("serializable read: %v", err)
			}
		})
	}
}
