package differential

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflectalphapb "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

func TestHealth(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		for i, conn := range s.side.conns {
			for _, service := range []string{"", "etcdserverpb.KV", "nobody.knows.It"} {
				resp, err := healthpb.NewHealthClient(conn).Check(ctx,
					&healthpb.HealthCheckRequest{Service: service})
				s.record(fmt.Sprintf("member %d: health of %q", i+1, service), render(resp, err))
				s.record(fmt.Sprintf("member %d: watch the health of %q", i+1, service),
					firstHealth(ctx, conn, service))
			}
		}
	})
}

// firstHealth returns the first message of a health watch.
func firstHealth(ctx context.Context, conn *grpc.ClientConn, service string) string {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w, err := healthpb.NewHealthClient(conn).Watch(ctx,
		&healthpb.HealthCheckRequest{Service: service})
	if err != nil {
		return renderError(err)
	}
	resp, err := w.Recv()
	return render(resp, err)
}

// offered lists the services whose reflection descriptors are checked.
var offered = []string{
	"etcdserverpb.KV", "etcdserverpb.Cluster", "etcdserverpb.Maintenance", "grpc.health.v1.Health",
}

// TestReflection lists the services of both sides. etcd 3.7.3 has no reflection, so Kvorum's
// descriptors are compared with etcd's published API.
func TestReflection(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		s.expectDifference("server-reflection")
		_, err := listServices(ctx, s.side.conns[0])
		s.record("list the services", fmt.Sprint(err))
	})
	if !shared.subjectIsKvorum {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	for i, conn := range shared.pair.subject.conns {
		list, err := listServices(ctx, conn)
		if err != nil {
			t.Fatalf("member %d: list the services: %v", i+1, err)
		}
		for _, service := range offered {
			if !slices.Contains(list, service) {
				t.Errorf("member %d: %s is not among the listed services %v", i+1, service, list)
			}
			got, err := serviceMethods(ctx, conn, service)
			if want := publishedMethods(t, service); err != nil || !slices.Equal(got, want) {
				t.Errorf("member %d: methods of %s: %v, %v\nwant %v", i+1, service, got, err, want)
			}
		}
		if _, err := serviceMethods(ctx, conn, "nobody.knows.It"); err == nil {
			t.Errorf("member %d describes a service that does not exist", i+1)
		}
		if got := olderReflection(ctx, conn); got != "a list of services: true" {
			t.Errorf("member %d: the older reflection service: %s", i+1, got)
		}
	}
}

// publishedMethods renders the methods of a service as its module publishes them.
func publishedMethods(t *testing.T, service string) (methods []string) {
	t.Helper()
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service))
	if err != nil {
		t.Fatal(err)
	}
	list := protodesc.ToServiceDescriptorProto(d.(protoreflect.ServiceDescriptor)).Method
	return renderMethods(list)
}

func renderMethods(list []*descriptorpb.MethodDescriptorProto) (methods []string) {
	for _, m := range list {
		methods = append(methods,
			fmt.Sprintf("%s(%s stream=%v) %s stream=%v", m.GetName(), m.GetInputType(),
				m.GetClientStreaming(),
				m.GetOutputType(), m.GetServerStreaming()))
	}
	return methods
}

// reflectionRequest sends one request to the reflection service.
func reflectionRequest(
	ctx context.Context, conn *grpc.ClientConn, req *reflectpb.ServerReflectionRequest,
) (*reflectpb.ServerReflectionResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := reflectpb.NewServerReflectionClient(conn).ServerReflectionInfo(ctx)
	if err != nil {
		return nil, err
	}
	if err := stream.Send(req); err != nil {
		return nil, err
	}
	resp, err := stream.Recv()
	if err != nil {
		return nil, err
	}
	if e := resp.GetErrorResponse(); e != nil {
		return nil, fmt.Errorf("code %d: %s", e.ErrorCode, e.ErrorMessage)
	}
	return resp, nil
}

func listServices(ctx context.Context, conn *grpc.ClientConn) (names []string, err error) {
	resp, err := reflectionRequest(ctx, conn, &reflectpb.ServerReflectionRequest{
		MessageRequest: &reflectpb.ServerReflectionRequest_ListServices{},
	})
	if err != nil {
		return nil, err
	}
	for _, s := range resp.GetListServicesResponse().GetService() {
		names = append(names, s.Name)
	}
	return names, nil
}

// serviceMethods reads the descriptor of a service and renders its methods.
func serviceMethods(
	ctx context.Context, conn *grpc.ClientConn, service string,
) (methods []string, err error) {
	resp, err := reflectionRequest(ctx, conn, &reflectpb.ServerReflectionRequest{
		MessageRequest: &reflectpb.ServerReflectionRequest_FileContainingSymbol{
			FileContainingSymbol: service,
		},
	})
	if err != nil {
		return nil, err
	}
	for _, raw := range resp.GetFileDescriptorResponse().GetFileDescriptorProto() {
		var file descriptorpb.FileDescriptorProto
		if err := proto.Unmarshal(raw, &file); err != nil {
			return nil, err
		}
		for _, s := range file.Service {
			if file.GetPackage()+"."+s.GetName() != service {
				continue
			}
			return renderMethods(s.Method), nil
		}
	}
	return nil, fmt.Errorf("the descriptors do not contain %s", service)
}

// olderReflection uses the v1alpha reflection service. It is deprecated, but grpcurl falls back to
// it.
//
//lint:file-ignore SA1019 this file tests compatibility with old clients
func olderReflection(ctx context.Context, conn *grpc.ClientConn) string {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := reflectalphapb.NewServerReflectionClient(conn).ServerReflectionInfo(ctx)
	if err != nil {
		return renderError(err)
	}
	if err := stream.Send(&reflectalphapb.ServerReflectionRequest{
		MessageRequest: &reflectalphapb.ServerReflectionRequest_ListServices{},
	}); err != nil {
		return renderError(err)
	}
	resp, err := stream.Recv()
	if err != nil {
		return renderError(err)
	}
	return fmt.Sprintf("a list of services: %v", resp.GetListServicesResponse() != nil)
}

func TestMemberList(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		for i, conn := range s.side.conns {
			for _, linearizable := range []bool{false, true} {
				resp, err := pb.NewClusterClient(conn).MemberList(ctx,
					&pb.MemberListRequest{Linearizable: linearizable})
				s.record(fmt.Sprintf("member %d: list, linearizable=%v", i+1, linearizable),
					s.renderMembers(resp, err))
			}
		}
	})
}

func (s *script) renderMembers(resp *pb.MemberListResponse, err error) string {
	if err != nil {
		return renderError(err)
	}
	ids := map[uint64]bool{}
	var lines []string
	for _, m := range resp.Members {
		ids[m.ID] = true
		lines = append(lines,
			fmt.Sprintf("%s peers=%v clients=%v learner=%v", m.Name, m.PeerURLs, m.ClientURLs,
				m.IsLearner))
	}
	slices.Sort(lines)
	text := strings.Join(lines, "\n")
	for i, m := range s.side.cluster.Members {
		text = strings.ReplaceAll(strings.ReplaceAll(text, m.Client, fmt.Sprint("CLIENT", i+1)),
			m.Peer, fmt.Sprint("PEER", i+1))
	}
	h := resp.Header
	return fmt.Sprintf("%s\n%d different ids, own id among them: %v, ordered by id: %v, cluster "+
		"id: %v, term: %v, revision: %v", text, len(ids), ids[h.GetMemberId()],
		slices.IsSortedFunc(resp.Members, func(a, b *pb.Member) int {
			return compareIDs(a.ID, b.ID)
		}),
		h.GetClusterId() != 0, h.GetRaftTerm() != 0, h.GetRevision())
}

func compareIDs(a, b uint64) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}

// apiVersion is the version of etcd's API that a drop-in for 3.7 may report.
var apiVersion = regexp.MustCompile(`^3\.7\.\d+$`)

func TestStatus(t *testing.T) {
	compare(t, func(s *script) {
		s.call(put("a", strings.Repeat("x", 1000)))
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		leaders := map[uint64]bool{}
		for i, conn := range s.side.conns {
			catchUp(ctx, s.side.kv(i))
			r, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
			if err != nil {
				s.record(fmt.Sprintf("member %d: status", i+1), renderError(err))
				continue
			}
			leaders[r.Leader] = true
			s.record(fmt.Sprintf("member %d: quota", i+1), fmt.Sprint(r.DbSizeQuota))
			s.record(fmt.Sprintf("member %d: status", i+1), fmt.Sprintf(
				"version 3.7: %v, storage version %s, learner %v, errors %v, downgrade %v, "+
					"revision %d, size in order: %v, index in order: %v, term in header: %v",
				apiVersion.MatchString(r.Version), r.StorageVersion, r.IsLearner, r.Errors,
				r.DowngradeInfo, r.Header.Revision,
				r.DbSize >= r.DbSizeInUse && r.DbSizeInUse > 0,
				r.RaftIndex >= r.RaftAppliedIndex && r.RaftAppliedIndex > 0,
				r.RaftTerm != 0 && r.RaftTerm == r.Header.RaftTerm))
		}
		s.record("number of leaders", fmt.Sprint(len(leaders), "no leader:", leaders[0]))
		s.record("the leader is a member",
			fmt.Sprint(slices.Contains(memberIDs(ctx, s.side.conns[0]), first(leaders))))
	})
}

func first(set map[uint64]bool) uint64 {
	for id := range maps.Keys(set) {
		return id
	}
	return 0
}

func memberIDs(ctx context.Context, conn *grpc.ClientConn) (ids []uint64) {
	resp, err := pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{})
	if err != nil {
		return nil
	}
	for _, m := range resp.Members {
		ids = append(ids, m.ID)
	}
	return ids
}
