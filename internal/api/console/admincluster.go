package console

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/replica/group"
)

// memberID is a member ID that is hexadecimal in JSON.
type memberID group.MemberID

func (id memberID) MarshalText() ([]byte, error) { return []byte(group.MemberID(id).String()), nil }

func (id *memberID) UnmarshalText(text []byte) error {
	if string(text) == "0" { // the member of a cluster-wide alarm
		*id = 0
		return nil
	}
	parsed, err := group.ParseMemberID(string(text))
	*id = memberID(parsed)
	return err
}

// oneMember names a member in a request, or the new member in a response.
type oneMember struct {
	ID memberID `json:"id"`
}

// newMember describes a member to add.
type newMember struct {
	Name     string   `json:"name"`
	PeerURLs []string `json:"peer_urls"`
}

func (m newMember) validate() error {
	// The name becomes part of --initial-cluster, whose syntax is NAME=URL,NAME=URL.
	if m.Name == "" || strings.ContainsAny(m.Name, "=, \t\r\n") {
		return badRequest("invalid member name: expected a name without spaces, commas or =")
	}
	return nil
}

type addMemberRequest struct {
	newMember
	// Learner keeps the member a learner until it is promoted explicitly.
	Learner bool `json:"learner"`
}

func (h *handler) addMember(ctx context.Context, req *addMemberRequest) (oneMember, error) {
	if err := req.validate(); err != nil {
		return oneMember{}, err
	}
	add := &pb.MemberAddRequest{PeerURLs: req.PeerURLs, IsLearner: req.Learner}
	memberspb.SetAddedName(add, req.Name)
	resp, err := h.member.Cluster.MemberAdd(ctx, add)
	return oneMember{memberID(resp.GetMember().GetID())}, err
}

type replaceMemberRequest struct {
	oneMember
	newMember
}

func (h *handler) replaceMember(ctx context.Context, req *replaceMemberRequest) (oneMember, error) {
	if err := req.validate(); err != nil {
		return oneMember{}, err
	}
	added, _, err := h.member.Cluster.MemberReplace(ctx, group.MemberID(req.ID), req.PeerURLs,
		req.Name)
	return oneMember{memberID(added.ID)}, err
}

func (h *handler) promoteMember(ctx context.Context, req *oneMember) (done, error) {
	return doneAfter(h.member.Cluster.MemberPromote(ctx,
		&pb.MemberPromoteRequest{ID: uint64(req.ID)}))
}

func (h *handler) removeMember(ctx context.Context, req *oneMember) (done, error) {
	return doneAfter(h.member.Cluster.MemberRemove(ctx,
		&pb.MemberRemoveRequest{ID: uint64(req.ID)}))
}

func (h *handler) transferLeadership(ctx context.Context, req *oneMember) (done, error) {
	return done{}, h.member.Cluster.RequestLeader(ctx, group.MemberID(req.ID))
}

type alarmRequest struct {
	Member memberID `json:"member"`
	Alarm  string   `json:"alarm"`
}

func (h *handler) disarmAlarm(ctx context.Context, req *alarmRequest) (done, error) {
	kind := pb.AlarmType(pb.AlarmType_value[req.Alarm])
	if kind == pb.AlarmType_NONE {
		return done{}, badRequest(fmt.Sprintf("unknown alarm %q: expected NOSPACE or CORRUPT",
			req.Alarm))
	}
	resp, err := h.member.Maintenance.Alarm(ctx, &pb.AlarmRequest{
		Action: pb.AlarmRequest_DEACTIVATE, Alarm: kind, MemberID: uint64(req.Member),
	})
	if err == nil && len(resp.Alarms) == 0 {
		err = &rejection{http.StatusConflict, "no_alarm", "this alarm is not active on the member"}
	}
	return done{}, err
}

type compactRequest struct {
	Revision int64 `json:"revision"`
}

func (h *handler) compact(ctx context.Context, req *compactRequest) (done, error) {
	if req.Revision <= 0 {
		return done{}, badRequest("revision is required: specify the oldest revision to keep")
	}
	return doneAfter(h.member.Keys.Compact(ctx, &pb.CompactionRequest{Revision: req.Revision}))
}
