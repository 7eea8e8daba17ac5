package migratecmd

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/ops/errhint"
)

// fake is a member with fixed data. The real ones are tested in lab/suites/etcd/rolling.
type fake struct {
	pb.UnimplementedKVServer
	pb.UnimplementedLeaseServer
	pb.UnimplementedAuthServer
	pb.UnimplementedClusterServer
	pb.UnimplementedMaintenanceServer

	id      uint64
	members *[]*pb.Member
	version string
	phase   string // empty for etcd
	held    bool
	server  *grpc.Server

	mu         sync.Mutex
	revision   int64
	kvs        []*mvccpb.KeyValue
	leases     func() []int64
	roles      []string
	permission string
	onPage     func(*pb.RangeRequest) error
}

func (f *fake) header() *pb.ResponseHeader {
	return &pb.ResponseHeader{ClusterId: 7, MemberId: f.id, Revision: f.revision}
}

func (f *fake) MemberList(context.Context, *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	return &pb.MemberListResponse{Header: f.header(), Members: *f.members}, nil
}

func (f *fake) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	s := &pb.StatusResponse{
		Header: f.header(), Version: f.version, Leader: 1, DowngradeInfo: &pb.DowngradeInfo{},
	}
	if f.phase != "" {
		memberspb.SetVersion(s, "0.2.0")
		memberspb.SetMigration(s, memberspb.Migration{Phase: f.phase, Held: f.held})
	}
	return s, nil
}

func (f *fake) Range(_ context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	resp := &pb.RangeResponse{Header: f.header()}
	if req.CountOnly {
		return resp, nil
	}
	for _, kv := range f.kvs {
		if bytes.Compare(kv.Key, req.Key) >= 0 {
			if resp.Count++; resp.Count <= req.Limit {
				resp.Kvs = append(resp.Kvs, kv)
			}
		}
	}
	resp.More = resp.Count > req.Limit
	return resp, f.onPage(req)
}

func (f *fake) LeaseLeases(
	context.Context, *pb.LeaseLeasesRequest,
) (*pb.LeaseLeasesResponse, error) {
	resp := &pb.LeaseLeasesResponse{Header: f.header()}
	for _, id := range f.leases() {
		resp.Leases = append(resp.Leases, &pb.LeaseStatus{ID: id})
	}
	return resp, nil
}

func (f *fake) AuthStatus(context.Context, *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	return &pb.AuthStatusResponse{}, nil
}

func (f *fake) UserList(
	context.Context, *pb.AuthUserListRequest,
) (*pb.AuthUserListResponse, error) {
	return &pb.AuthUserListResponse{Users: []string{"app", "deleted"}}, nil
}

func (f *fake) UserGet(
	_ context.Context, r *pb.AuthUserGetRequest,
) (*pb.AuthUserGetResponse, error) {
	if r.Name == "deleted" {
		return nil, rpctypes.ErrGRPCUserNotFound
	}
	return &pb.AuthUserGetResponse{Roles: f.roles}, nil
}

func (f *fake) RoleList(
	context.Context, *pb.AuthRoleListRequest,
) (*pb.AuthRoleListResponse, error) {
	return &pb.AuthRoleListResponse{Roles: []string{"reader"}}, nil
}

func (f *fake) RoleGet(context.Context, *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	return &pb.AuthRoleGetResponse{Perm: []*authpb.Permission{{Key: []byte(f.permission)}}}, nil
}

// fakes starts a member for each phase, lets change modify them, and returns the cluster. The first
// member leads.
func fakes(t *testing.T, change func([]*fake), phases ...string) Cluster {
	var all []*fake
	var members []*pb.Member
	var listeners []net.Listener
	for i, phase := range phases {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		f := &fake{
			id: uint64(i + 1), members: &members, version: "3.6.4", phase: phase, revision: 200,
			leases: func() []int64 { return []int64{1, 2} }, permission: "a",
			onPage: func(*pb.RangeRequest) error { return nil },
		}
		for k := range 100 {
			f.kvs = append(f.kvs, &mvccpb.KeyValue{Key: fmt.Appendf(nil, "k%02d", k)})
		}
		f.server = grpc.NewServer(grpc.UnaryInterceptor(func(
			ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
		) (any, error) {
			f.mu.Lock()
			defer f.mu.Unlock()
			return handle(ctx, req)
		}))
		pb.RegisterKVServer(f.server, f)
		pb.RegisterLeaseServer(f.server, f)
		pb.RegisterAuthServer(f.server, f)
		pb.RegisterClusterServer(f.server, f)
		pb.RegisterMaintenanceServer(f.server, f)
		t.Cleanup(f.server.Stop)
		members = append(members, &pb.Member{
			ID: f.id, Name: fmt.Sprint("m", f.id), ClientURLs: []string{"http://" + l.Addr().String()},
		})
		all, listeners = append(all, f), append(listeners, l)
	}
	if change != nil {
		change(all)
	}
	for i, f := range all {
		go func() { _ = f.server.Serve(listeners[i]) }()
	}
	return Cluster{Config: client.Config{Endpoints: members[0].ClientURLs}, Timeout: time.Minute}
}

// notStarted makes the last member one that has not published its client URLs.
func notStarted(f []*fake) { (*f[0].members)[len(f)-1].ClientURLs = nil }

func TestPhases(t *testing.T) {
	const following, complete = memberspb.PhaseFollowing, memberspb.PhaseComplete
	for _, c := range []struct {
		members []string
		change  func([]*fake)
		want    string
	}{
		{[]string{"", "", ""}, nil, "ok not-started possible: .* on member m2, or add"},
		{[]string{"", following, ""}, nil, "ok following possible: Replace .* m3.$"},
		{[]string{"", following, "", "", ""}, nil, `ok following possible: Replace .* m3\.$`},
		{[]string{"", following, following}, nil, "ok following possible: .*m1.*cannot be undone"},
		{[]string{"", following, ""}, notStarted, "unchecked following possible: Start .* m3"},
		{[]string{following, following, ""}, notStarted, "unchecked unknown unknown: Start"},
		{
			[]string{following, following}, func(f []*fake) { f[1].held = true },
			"ok following possible: Restart member m2 without --hold-upgrade",
		},
		{[]string{complete, complete, ""}, nil, "ok cutover impossible: .*m3; etcd cannot rejoin"},
		{[]string{complete, complete, ""}, notStarted, "unchecked cutover .*: Start Kvorum on .*m3"},
		{[]string{complete, memberspb.PhaseCuttingOver}, nil, "ok cutover impossible: Wait"},
		{[]string{complete, complete}, nil, "ok complete impossible: None"},
	} {
		r, err := Status(t.Context(), fakes(t, c.change, c.members...), true, func(string) {})
		if err != nil {
			t.Fatal(err)
		}
		match(t, fmt.Sprintf("%s %s %s: %s", r.Result, r.Phase, r.Rollback, r.Next), c.want)
	}
}

func TestComparison(t *testing.T) {
	compactions := func(n int) func([]*fake) {
		return func(f []*fake) {
			f[1].onPage = func(req *pb.RangeRequest) error {
				if req.Key[0] == 0 || n == 0 {
					return nil
				}
				n--
				return rpctypes.ErrGRPCCompacted
			}
		}
	}
	for name, c := range map[string]struct {
		change func([]*fake)
		want   string
	}{
		"equal": {nil, `(?s)ok +100 keys .* revision 200.*ok +2 leases.*ok +1 user and 1 role`},
		"value": {
			func(f []*fake) { f[1].kvs[70].Value = []byte("x") }, `failed .*"k70" has a different value`,
		},
		"key revision": {
			func(f []*fake) { f[1].kvs[8].ModRevision = 9 }, `failed .*"k08" has .*modRevision:9`,
		},
		"attached lease": {func(f []*fake) { f[1].kvs[7].Lease = 1 }, `failed .*"k07" has .*lease:1`},
		"missing key": {
			func(f []*fake) { f[1].kvs = slices.Delete(f[1].kvs, 7, 8) }, `failed .*"k07" is missing`,
		},
		"missing last key": {func(f []*fake) { f[1].kvs = f[1].kvs[:99] }, `failed .*"k99" is missing`},
		"extra key after a full page": {
			func(f []*fake) { f[0].kvs = f[0].kvs[:minPageKeys] }, `failed .*"k08" does not exist`,
		},
		"behind": {func(f []*fake) { f[1].revision-- }, `revision +failed .*199`},
		"ahead":  {func(f []*fake) { f[1].revision++ }, `revision +failed .*201`},
		"lease": {
			func(f []*fake) { f[1].leases = func() []int64 { return []int64{1} } },
			`leases +failed .*lease 2`,
		},
		"short-lived leases": {func(f []*fake) {
			id := int64(10)
			f[1].leases = func() []int64 { id++; return []int64{1, 2, id} }
		}, `leases +ok`},
		"user":        {func(f []*fake) { f[1].roles = []string{"root"} }, `failed .*user app`},
		"role":        {func(f []*fake) { f[1].permission = "b" }, `failed .*role reader`},
		"compactions": {compactions(maxCompactions), `ok +100 keys`},
		"too many":    {compactions(maxCompactions + 1), `keys +unchecked .*compacted`},
		"denied": {func(f []*fake) {
			f[0].onPage = func(*pb.RangeRequest) error { return rpctypes.ErrGRPCPermissionDenied }
		}, `keys +unchecked .*--user root`},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := fakes(t, c.change, "", memberspb.PhaseFollowing)
			r, err := Status(t.Context(), cluster, true, func(string) {})
			if err != nil {
				t.Fatal(err)
			}
			var out strings.Builder
			r.Print(&out)
			match(t, out.String(), c.want)
		})
	}
}

func TestUnreachableMemberIsNotMistakenForAMissingCluster(t *testing.T) {
	endpoint := "unix://" + filepath.Join(t.TempDir(), "member")
	c := Cluster{Config: client.Config{Endpoints: []string{endpoint}}, Timeout: time.Minute}
	_, err := Status(t.Context(), c, false, func(string) {})
	match(t, fmt.Sprint(err, errhint.For(err)), `until it has a leader.*this member's log$`)
}
