package memberops

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cluster/health"
)

// quietMember reports no error in its status, whatever its fault.
type quietMember struct {
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedClusterServer
	id           uint64
	members      []*pb.Member
	stalled      bool
	disconnected []string
	receiving    bool
}

func (m *quietMember) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	s := &pb.StatusResponse{Header: &pb.ResponseHeader{MemberId: m.id}, Leader: 1}
	own := health.FromStatus(s)
	own.Disconnected, own.Receiving, own.Confirmed = m.disconnected, m.receiving, !m.stalled
	if m.stalled {
		own.ReadError = "stalled"
	}
	health.Attach(s, health.Extension{Member: &own})
	return s, nil
}

func (m *quietMember) MemberList(
	_ context.Context, req *pb.MemberListRequest,
) (*pb.MemberListResponse, error) {
	if m.stalled && req.Linearizable {
		return nil, status.Error(codes.Internal, "stalled")
	}
	return &pb.MemberListResponse{Header: &pb.ResponseHeader{}, Members: m.members}, nil
}

func (m *quietMember) serve(t *testing.T) *pb.Member {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterMaintenanceServer(server, m)
	pb.RegisterClusterServer(server, m)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return &pb.Member{
		ID: m.id, Name: "m" + ID(m.id), ClientURLs: []string{"http://" + listener.Addr().String()},
	}
}

// checkMembers assesses members, whose list it gets from another address of the second one.
func checkMembers(t *testing.T, members []*pb.Member) *Assessment {
	second := &quietMember{id: members[1].ID, members: members}
	r, err := Checker{
		Open: func(endpoints []string) (*client.Client, error) {
			return client.Open(client.Config{Endpoints: endpoints})
		},
		Endpoints: append(members[1].ClientURLs, second.serve(t).ClientURLs...),
		Timeout:   time.Minute,
	}.checkOnce(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// assessRows assesses members whose only faults are in their rows.
func assessRows(rows []Status) *Assessment {
	r := &Assessment{Rows: rows}
	for i, row := range rows {
		joining := row.Role == "joining"
		r.Facts.Root.Members = append(r.Facts.Root.Members, health.Member{
			ID: ID(uint64(i + 1)), Name: row.Name, Running: row.Role != "unknown", HasLeader: true,
			Leads: row.Role == "leader", Learner: joining || row.Role == "learner", Joining: joining,
			Archive: row.Archive, Witness: row.Witness, Audited: row.Audited, Version: row.Kvorum,
		})
	}
	r.Findings = health.Assess(r.Facts).Findings
	return r
}

func TestCheck(t *testing.T) {
	for name, c := range map[string]struct {
		last    *quietMember
		learner bool
		want    string
	}{
		"no fault":        {&quietMember{}, false, ""},
		"stalled voter":   {&quietMember{stalled: true}, false, "linearizable read failed"},
		"cut-off voters":  {&quietMember{disconnected: []string{"2"}}, false, "to member m2"},
		"cut-off learner": {&quietMember{stalled: true, disconnected: []string{"2"}}, true, ""},
	} {
		c.last.id = 3
		members := []*pb.Member{
			(&quietMember{id: 1}).serve(t), (&quietMember{id: 2}).serve(t), c.last.serve(t),
		}
		members[2].IsLearner = c.learner
		r := checkMembers(t, members)
		rows := r.Rows
		if got := strings.Join(rows[2].Errors, "; "); r.Findings.Healthy() != (c.want == "") ||
			!strings.Contains(got, c.want) {
			t.Errorf("%s: got %+v, want %q", name, rows, c.want)
		}
	}
}

func TestCheckExplainsAReadDuringASnapshot(t *testing.T) {
	rows := checkMembers(t, []*pb.Member{
		(&quietMember{id: 1}).serve(t),
		(&quietMember{id: 2, stalled: true}).serve(t),
		(&quietMember{id: 3, stalled: true, receiving: true}).serve(t),
	}).Rows
	for i, want := range map[int]string{1: "check the member's disk", 2: "do not restart it"} {
		if len(rows[i].Errors) != 1 || !strings.Contains(rows[i].Errors[0], want) {
			t.Errorf("%s: got %q, want %q", rows[i].Name, rows[i].Errors, want)
		}
	}
}
