package raftadmin

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/kvorum/kvorum/lab/harness"
)

const (
	walkMax    = 2 * time.Minute
	commandMax = "60s"
)

// admin runs one RaftAdmin command. The target has the syntax of the raftadmin command line.
type admin interface {
	do(ctx context.Context, target, command string, args ...string) (answer, error)
}

// answer is a command's result, as printed by -o json.
type answer struct {
	Index   uint64            `json:"index"`
	State   string            `json:"state"`
	Address string            `json:"address"`
	Servers []server          `json:"servers"`
	Stats   map[string]string `json:"stats"`
}

type server struct {
	Suffrage string `json:"suffrage"`
	ID       string `json:"id"`
	Address  string `json:"address"`
}

// byCommand runs kvorum raftadmin.
type byCommand struct{ binary string }

func (c byCommand) do(ctx context.Context, target, command string, args ...string) (answer, error) {
	line := slices.Concat([]string{
		"raftadmin", "--leader", "--timeout=" + commandMax, "-o", "json", target, command,
	}, args)
	cmd := exec.CommandContext(ctx, c.binary, line...)
	var errOut strings.Builder
	cmd.Stderr = &errOut
	out, err := cmd.Output()
	if err != nil {
		return answer{}, fmt.Errorf("%q: %w: %s", line, err, strings.TrimSpace(errOut.String()))
	}
	var a answer
	if err := json.Unmarshal(out, &a); err != nil {
		return answer{}, fmt.Errorf("%q: %w in %s", line, err, out)
	}
	return a, nil
}

// byService calls the gRPC service on the leader, using message types from server reflection.
type byService struct {
	t     *testing.T
	file  protoreflect.FileDescriptor
	conns map[string]*grpc.ClientConn // by address
	mu    sync.Mutex
}

func newByService(t *testing.T, address string) *byService {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	stream, err := reflectpb.NewServerReflectionClient(conn).ServerReflectionInfo(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.Send(&reflectpb.ServerReflectionRequest{
		MessageRequest: &reflectpb.ServerReflectionRequest_FileContainingSymbol{
			FileContainingSymbol: "RaftAdmin",
		},
	}); err != nil {
		t.Fatal(err)
	}
	resp, err := stream.Recv()
	if err != nil || len(resp.GetFileDescriptorResponse().GetFileDescriptorProto()) != 1 {
		t.Fatalf("reflection descriptor of RaftAdmin: %v, %v", resp, err)
	}
	described := &descriptorpb.FileDescriptorProto{}
	if err := proto.Unmarshal(resp.GetFileDescriptorResponse().FileDescriptorProto[0],
		described); err != nil {
		t.Fatal(err)
	}
	file, err := protodesc.NewFile(described, nil)
	if err != nil {
		t.Fatal(err)
	}
	return &byService{t: t, file: file, conns: make(map[string]*grpc.ClientConn)}
}

// leader waits until one of the addresses reports through the health service that it is the leader.
// An operation must be awaited on the member that started it, even if that member has lost
// leadership.
func (s *byService) leader(ctx context.Context, addresses []string) (*grpc.ClientConn, error) {
	for ctx.Err() == nil {
		for _, address := range addresses {
			conn, err := s.conn(address)
			if err != nil {
				return nil, err
			}
			resp, err := healthpb.NewHealthClient(conn).Check(ctx,
				&healthpb.HealthCheckRequest{Service: "quis.RaftLeader"}, grpc.WaitForReady(true))
			if err == nil && resp.Status == healthpb.HealthCheckResponse_SERVING {
				return conn, nil
			}
		}
	}
	return nil, fmt.Errorf("no leader among %v: %w", addresses, ctx.Err())
}

func (s *byService) conn(address string) (*grpc.ClientConn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if conn := s.conns[address]; conn != nil {
		return conn, nil
	}
	conn, err := grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err == nil {
		s.conns[address] = conn
		s.t.Cleanup(func() { _ = conn.Close() })
	}
	return conn, err
}

func (s *byService) do(
	ctx context.Context, target, command string, args ...string,
) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, walkMax)
	defer cancel()
	conn, err := s.leader(ctx, strings.Split(strings.TrimPrefix(target, "multi:///"), ","))
	if err != nil {
		return answer{}, err
	}
	method := s.file.Services().Get(0).Methods().ByName(protoreflect.Name(camelCase(command)))
	resp, err := s.invoke(ctx, conn, method, args...)
	if err != nil {
		return answer{}, err
	}
	if method.Output().Name() == "Future" {
		token := resp.Get(method.Output().Fields().ByName("operation_token")).String()
		methods := s.file.Services().Get(0).Methods()
		defer func() { _, _ = s.invoke(ctx, conn, methods.ByName("Forget"), token) }()
		if resp, err = s.invoke(ctx, conn, methods.ByName("Await"), token); err != nil {
			return answer{}, err
		}
		if text := resp.Get(resp.Descriptor().Fields().ByName("error")).String(); text != "" {
			return answer{}, fmt.Errorf("%s: %s", command, text)
		}
	}
	return answerOf(resp), nil
}

// camelCase converts a name such as add_voter to AddVoter.
func camelCase(name string) string {
	var b strings.Builder
	for part := range strings.SplitSeq(name, "_") {
		b.WriteString(strings.ToUpper(part[:1]) + part[1:])
	}
	return b.String()
}

func (s *byService) invoke(
	ctx context.Context, conn *grpc.ClientConn, method protoreflect.MethodDescriptor,
	args ...string,
) (*dynamicpb.Message, error) {
	req, resp := dynamicpb.NewMessage(method.Input()), dynamicpb.NewMessage(method.Output())
	for i, text := range args {
		field := method.Input().Fields().ByNumber(protoreflect.FieldNumber(i + 1))
		value := protoreflect.ValueOfString(text)
		if field.Kind() == protoreflect.Uint64Kind {
			n, err := strconv.ParseUint(text, 10, 64)
			if err != nil {
				return nil, err
			}
			value = protoreflect.ValueOfUint64(n)
		}
		req.Set(field, value)
	}
	return resp, conn.Invoke(ctx, "/RaftAdmin/"+string(method.Name()), req, resp)
}

func answerOf(m *dynamicpb.Message) answer {
	var a answer
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch f.Name() {
		case "index":
			a.Index = v.Uint()
		case "address":
			a.Address = v.String()
		case "servers":
			for i := range v.List().Len() {
				a.Servers = append(a.Servers, serverOf(v.List().Get(i).Message()))
			}
		}
		return true
	})
	return a
}

func serverOf(m protoreflect.Message) server {
	fields := m.Descriptor().Fields()
	suffrage := fields.ByName("suffrage")
	return server{
		Suffrage: string(suffrage.Enum().Values().ByNumber(m.Get(suffrage).Enum()).Name()),
		ID:       m.Get(fields.ByName("id")).String(),
		Address:  m.Get(fields.ByName("address")).String(),
	}
}

func TestWalk(t *testing.T) {
	binary := harness.Program(t, "kvorum")
	for name, by := range map[string]func(address string) admin{
		"command line": func(string) admin { return byCommand{binary} },
		"gRPC service": func(address string) admin { return newByService(t, address) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			walk(t, by)
		})
	}
}

func walk(t *testing.T, by func(address string) admin) {
	ctx, cancel := context.WithTimeout(t.Context(), walkMax)
	defer cancel()
	c := harness.StartCluster(t, harness.Config{Size: 1})
	first := c.Members[0]
	a := by(first.Client)
	must := func(target, command string, args ...string) answer {
		t.Helper()
		got, err := a.do(ctx, target, command, args...)
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	var indexes []uint64
	target := first.Client
	for range 2 {
		m := c.NewJoiner(c.Members...)
		c.Members = append(c.Members, m)
		done := make(chan error, 1)
		var added answer
		go func() {
			var err error
			added, err = a.do(ctx, target, "add_voter", m.Name, m.Peer, "0")
			done <- err
		}()
		startWhenListed(ctx, t, a, target, m)
		if err := <-done; err != nil {
			t.Fatalf("%v\nlog tail of %s:\n%s", err, m.Name, m.LogTail())
		}
		indexes = append(indexes, added.Index)
		target = "multi:///" + strings.Join(c.Addresses(), ",")
	}
	if len(indexes) != 2 || indexes[0] == 0 || indexes[1] <= indexes[0] {
		t.Errorf("members were added at indexes %v, want increasing indexes", indexes)
	}
	want := make([]server, 0, 3)
	for _, m := range c.Members {
		want = append(want, server{"VOTER", m.Name, m.Peer})
	}
	got := must(target, "get_configuration").Servers
	slices.SortFunc(got, func(a, b server) int { return strings.Compare(a.ID, b.ID) })
	if !slices.Equal(got, want) {
		t.Errorf("the configuration is %v, want %v", got, want)
	}

	h := startHammer(t, c.Addresses(), 400, 800, 1200)
	defer h.running.Wait()
	leaders := []string{must(target, "leader").Address}
	for _, mark := range []int64{400, 800, 1200} {
		select {
		case <-h.marks[mark]:
		case <-ctx.Done():
			t.Fatalf("%d words after %v", h.added.Load(), walkMax)
		}
		must(target, "leadership_transfer")
		now := must(target, "leader").Address
		if now == leaders[len(leaders)-1] {
			t.Errorf("%s is still the leader after a transfer", now)
		}
		leaders = append(leaders, now)
	}
	h.running.Wait()
	t.Logf("%d words, %d failed, leaders %v", h.added.Load(), h.failed.Load(), leaders)
	if best, err := h.best(ctx); err != nil || !slices.Equal(best, wantWords) {
		t.Errorf("the longest words are %q, %v, want %q", best, err, wantWords)
	}
}

// startWhenListed starts a member as soon as it appears in the configuration.
func startWhenListed(ctx context.Context, t *testing.T, a admin, target string, m *harness.Member) {
	t.Helper()
	for {
		got, err := a.do(ctx, target, "get_configuration")
		if err != nil {
			t.Fatal(err)
		}
		if slices.ContainsFunc(got.Servers, func(s server) bool { return s.ID == m.Name }) {
			break
		}
	}
	if err := m.Start(); err != nil {
		t.Fatal(err)
	}
}
