package migration

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// etcd applies whatever a member proposes, and panics on an entry that it does not understand.
// Before the cutover, client requests and membership changes therefore pass through this file,
// which accepts only what an etcd member could have proposed.

// maxEtcdNameBytes is bbolt's limit on keys. etcd exits if it cannot store a user or a role.
const maxEtcdNameBytes = 32 << 10

// etcdRequest converts an encoded command to a request for etcd's Raft log.
func etcdRequest(command []byte) (*pb.InternalRaftRequest, error) {
	req := new(pb.InternalRaftRequest)
	if err := proto.Unmarshal(command, req); err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrInvalidRequest, err)
	}
	if len(req.ProtoReflect().GetUnknown()) > 0 {
		return nil, engine.AfterCutover("a request that is specific to Kvorum")
	}
	// A client's field with the wrong wire type counts as unknown here, but makes etcd panic.
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(command, req); err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrInvalidRequest, err)
	}
	switch {
	case len(req.AuthUserAdd.GetName()) > maxEtcdNameBytes,
		len(req.AuthRoleAdd.GetName()) > maxEtcdNameBytes:
		return nil, engine.AfterCutover("a name of more than 32 KiB")
	case req.Alarm != nil:
		return req, checkEtcdAlarm(req.Alarm)
	case req.AuthRoleGrantPermission != nil && req.AuthRoleGrantPermission.Perm == nil:
		return nil, auth.ErrPermissionNotGiven // older releases of etcd panic
	case req.Put != nil, req.DeleteRange != nil, req.Txn != nil, req.Compaction != nil,
		req.LeaseGrant != nil, req.LeaseRevoke != nil, req.ClusterMemberAttrSet != nil,
		req.Authenticate != nil, req.AuthEnable != nil, req.AuthDisable != nil,
		req.AuthUserAdd != nil, req.AuthUserDelete != nil, req.AuthUserChangePassword != nil,
		req.AuthUserGrantRole != nil, req.AuthUserRevokeRole != nil,
		req.AuthRoleAdd != nil, req.AuthRoleDelete != nil,
		req.AuthRoleGrantPermission != nil, req.AuthRoleRevokePermission != nil:
		return req, nil
	}
	return nil, engine.AfterCutover("a request that only the leader may propose")
}

func checkEtcdAlarm(r *pb.AlarmRequest) error {
	if r.Action != pb.AlarmRequest_ACTIVATE && r.Action != pb.AlarmRequest_DEACTIVATE {
		return store.ErrUnknownAction
	}
	if _, known := pb.AlarmType_name[int32(r.Alarm)]; !known {
		return engine.AfterCutover("an alarm type that etcd does not have")
	}
	return nil
}

// etcdChange converts a membership change to etcd's format. etcd has no automatic promotion, so a
// new voter is added as a voter at once. now is the current configuration.
func etcdChange(r replica.Reconfiguration, now group.Configuration) (*raftpb.ConfChange, error) {
	change, err := store.DecodeMemberChange(r.Context)
	if err != nil {
		return nil, err
	}
	// is compares whole values, so that a field that etcd lacks is rejected and never dropped.
	is := func(config replica.Reconfiguration, rows store.MemberChange) bool {
		config.Context, rows.MaxLearners = r.Context, change.MaxLearners
		return reflect.DeepEqual(r, config) && reflect.DeepEqual(change, rows)
	}
	switch {
	case len(r.Add) == 1:
		if is(replica.Reconfiguration{Add: r.Add}, store.MemberChange{Promote: true}) {
			return confChange(raftpb.ConfChangeAddNode, store.Member{ID: r.Add[0]}, true), nil
		}
	case len(r.Remove) == 1:
		if is(replica.Reconfiguration{Remove: r.Remove}, store.MemberChange{}) {
			return &raftpb.ConfChange{
				Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: new(uint64(r.Remove[0])),
			}, nil
		}
	case len(change.Set) == 1:
		row := change.Set[0]
		m := store.Member{ID: row.ID, PeerURLs: row.PeerURLs, AutoPromote: row.AutoPromote}
		if is(replica.Reconfiguration{}, store.MemberChange{Set: []store.Member{m}}) {
			// Some etcd releases overwrite the learner flag, and then cannot promote the member.
			m.IsLearner = slices.Contains(now.Learners, m.ID)
			return confChange(raftpb.ConfChangeUpdateNode, m, false), nil
		}
	case len(change.New) == 1:
		row := change.New[0]
		m := store.Member{
			ID: row.ID, Name: row.Name, PeerURLs: row.PeerURLs, IsLearner: true,
			AutoPromote: row.AutoPromote,
		}
		if !is(replica.Reconfiguration{Learn: []group.MemberID{m.ID}},
			store.MemberChange{New: []store.Member{m}}) {
			break
		}
		if m.AutoPromote {
			return confChange(raftpb.ConfChangeAddNode, m, false), nil
		}
		return confChange(raftpb.ConfChangeAddLearnerNode, m, false), nil
	}
	return nil,
		engine.AfterCutover("a membership change other than adding, removing, updating or " +
			"promoting one member")
}

// confChange returns the change that adds, updates or promotes m. It omits the name, because etcd
// takes a member with a name to have started.
func confChange(kind raftpb.ConfChangeType, m store.Member, promote bool) *raftpb.ConfChange {
	context, _ := json.Marshal(struct { // cannot fail
		etcdsnap.Member
		IsPromote bool `json:"isPromote"`
	}{
		etcdsnap.Member{ID: uint64(m.ID), PeerURLs: m.PeerURLs, IsLearner: m.IsManualLearner()},
		promote,
	})
	return &raftpb.ConfChange{Type: kind.Enum(), NodeId: new(uint64(m.ID)), Context: context}
}
