package store

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
)

func autopilotCommand(t *testing.T, kind command.ActionKind, req *pb.InternalRaftRequest) []byte {
	command.SetExtension(req, command.Extension{Autopilot: &command.Autopilot{
		Action: command.NewAction(kind, time.Unix(1, 0), "summary", "reason"),
	}})
	return commands(t, req)[0]
}

func TestAutopilotJournal(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	s := mustCreate(t, opts)
	quota := autopilotCommand(t, command.ActionQuota, &pb.InternalRaftRequest{})
	if err := apply(t, s, quota)[0].Err; !errors.Is(err, ErrUnknownCommand) {
		t.Fatalf("at feature level 0: %v", err)
	}
	mustApply(t, s, upgradeTo(s, 1), quota)
	for range 2 * MaxActionsPerKind {
		mustApply(t, s, put("k", "v"))
		compact := autopilotCommand(t, command.ActionCompact, &pb.InternalRaftRequest{
			Compaction: &pb.CompactionRequest{Revision: s.Revision()},
		})
		apply(t, s, compact, compact) // only the first has an effect
	}
	mustApply(t, s, autopilotCommand(t, command.ActionDisarm, &pb.InternalRaftRequest{
		Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE},
	}))
	state := s.Autopilot()
	if len(state.Journal) != MaxActionsPerKind+1 || state.Journal[0].Kind != command.ActionQuota ||
		state.Sequence() != 2*MaxActionsPerKind+1 || s.CompactRevision() != s.Revision() {
		t.Errorf("got %+v", state)
	}
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	mustClose(t, s)
	s, err := Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, s)
	if !reflect.DeepEqual(s.Autopilot(), state) {
		t.Errorf("after a restart: %+v, want %+v", s.Autopilot(), state)
	}
}

func TestRevisionKeeping(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	mustApply(t, s, put("k", "v"))
	one := s.LogicalBytes()
	keeping := func(keepBytes int64) int64 {
		revision, err := s.RevisionKeeping(keepBytes)
		if err != nil {
			t.Fatal(err)
		}
		return revision
	}
	if got := keeping(0); got != 0 {
		t.Errorf("without history: revision %d, want 0", got)
	}
	for range 10 {
		mustApply(t, s, put("k", "v"))
	}
	for _, keep := range []int64{7, 3, 0} {
		mustApply(t, s, &pb.InternalRaftRequest{
			Compaction: &pb.CompactionRequest{Revision: keeping(keep * one)},
		})
		if s.HistoryBytes() != keep*one || s.LogicalBytes() != (keep+1)*one ||
			keeping(keep*one) != 0 {
			t.Errorf("%d bytes of history, want %d", s.HistoryBytes(), keep*one)
		}
	}
}
