package sim

import (
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/hammer/history"
)

// alarmModel is a reference model of the NOSPACE alarm. While the alarm is active for any member,
// writes are rejected when they are applied, but deletes are not.
type alarmModel struct {
	full map[uint64]bool // members with an active alarm
}

// change applies an alarm request to the model.
func (r *alarmModel) change(a *pb.AlarmRequest) {
	switch a.GetAction() {
	case pb.AlarmRequest_ACTIVATE:
		r.full[a.MemberID] = true
	case pb.AlarmRequest_DEACTIVATE:
		delete(r.full, a.MemberID)
	}
}

// rejects reports whether the alarm rejects a key-value command.
func (r *alarmModel) rejects(req *pb.InternalRaftRequest) bool {
	isPut := func(op *pb.RequestOp) bool { return op.GetRequestPut() != nil }
	return len(r.full) > 0 && (req.Put != nil || slices.ContainsFunc(req.Txn.GetSuccess(), isPut))
}

// alarm returns a request that clears an active alarm, as an administrator would, or else raises
// one, as a member that reached its quota would.
func (g *admin) alarm() *pb.InternalRaftRequest {
	w := g.w
	if full := slices.Sorted(maps.Keys(w.authModel.full)); len(full) > 0 {
		return alarmRequest(pb.AlarmRequest_DEACTIVATE, full[0])
	}
	return alarmRequest(pb.AlarmRequest_ACTIVATE, uint64(pick(w.rng, w.active...).id))
}

func alarmRequest(action pb.AlarmRequest_AlarmAction, member uint64) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{
		Alarm: &pb.AlarmRequest{Action: action, MemberID: member, Alarm: pb.AlarmType_NOSPACE},
	}
}

// disarm keeps clearing alarms during the healing phase, including those whose activation was
// delayed.
func (g *admin) disarm() {
	again := func() { g.w.after(100*time.Millisecond, g.disarm) }
	if len(g.w.authModel.full) == 0 {
		again()
		return
	}
	g.submit(g.alarm(), func(history.Outcome) { again() })
}
