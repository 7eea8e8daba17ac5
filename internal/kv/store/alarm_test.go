package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"

	"github.com/kvorum/kvorum/replica/group"
)

func alarmRequest(
	action pb.AlarmRequest_AlarmAction, kind pb.AlarmType, member uint64,
) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{
		Alarm: &pb.AlarmRequest{Action: action, Alarm: kind, MemberID: member},
	}
}

// apply1 applies one command as the next entry.
func apply1(t *testing.T, s *Store, req *pb.InternalRaftRequest) Result {
	t.Helper()
	pos := s.Position()
	pos.Index++
	entries := []group.Entry{
		{Index: pos.Index, Term: pos.Term, Commands: commands(t, req), Local: true},
	}
	if err := s.Apply(entries, pos); err != nil {
		t.Fatal(err)
	}
	return *entries[0].Results[0].(*Result)
}

func alarmText(alarms []*pb.AlarmMember) (text string) {
	for _, a := range alarms {
		text += fmt.Sprintf("%d %s, ", a.MemberID, a.Alarm)
	}
	return text
}

func TestAlarmTable(t *testing.T) {
	const get, activate, disarm = pb.AlarmRequest_GET, pb.AlarmRequest_ACTIVATE,
		pb.AlarmRequest_DEACTIVATE
	const none, space, corrupt = pb.AlarmType_NONE, pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT
	opts := testOptions(vfs.NewMem())
	s := mustCreate(t, opts)
	for i, c := range []struct {
		req    *pb.InternalRaftRequest
		answer string
		after  string
	}{
		{alarmRequest(get, none, 0), "", ""},
		{alarmRequest(activate, none, 1), "", ""},
		{alarmRequest(disarm, space, 1), "", ""},
		{alarmRequest(activate, space, 2), "2 NOSPACE, ", "2 NOSPACE, "},
		{alarmRequest(activate, space, 2), "2 NOSPACE, ", "2 NOSPACE, "},
		{alarmRequest(activate, corrupt, 1), "1 CORRUPT, ", "2 NOSPACE, 1 CORRUPT, "},
		{alarmRequest(activate, space, 1), "1 NOSPACE, ", "1 NOSPACE, 2 NOSPACE, 1 CORRUPT, "},
		{
			alarmRequest(get, none, 0), "1 NOSPACE, 2 NOSPACE, 1 CORRUPT, ",
			"1 NOSPACE, 2 NOSPACE, 1 CORRUPT, ",
		},
		{alarmRequest(get, corrupt, 0), "1 CORRUPT, ", "1 NOSPACE, 2 NOSPACE, 1 CORRUPT, "},
		{alarmRequest(disarm, space, 3), "", "1 NOSPACE, 2 NOSPACE, 1 CORRUPT, "},
		{alarmRequest(disarm, space, 2), "2 NOSPACE, ", "1 NOSPACE, 1 CORRUPT, "},
	} {
		res := apply1(t, s, c.req)
		if got := alarmText(res.Response.(*pb.AlarmResponse).Alarms); got != c.answer {
			t.Errorf("%d: %v returned %q, want %q", i, c.req, got, c.answer)
		}
		if got := alarmText(s.Alarms(none)); got != c.after {
			t.Errorf("%d: after %v there are %q, want %q", i, c.req, got, c.after)
		}
	}
	if res := apply1(t, s, alarmRequest(9, space, 1)); !errors.Is(res.Err, ErrUnknownAction) {
		t.Errorf("an unknown action: %+v", res)
	}
	mustFlush(t, s)
	mustClose(t, s)
	s = mustOpen(t, opts)
	defer mustClose(t, s)
	if got := alarmText(s.Alarms(none)); got != "1 NOSPACE, 1 CORRUPT, " {
		t.Errorf("after a restart there are %q", got)
	}
	if !s.AlarmActive(space, 1) || s.AlarmActive(space, 2) || !s.AlarmActive(corrupt, 1) {
		t.Error("AlarmActive and Alarms disagree")
	}
	apply1(t, s, alarmRequest(activate, corrupt, 0))
	if !s.AlarmActive(corrupt, 3) {
		t.Error("a cluster-wide alarm does not apply to a member")
	}
}

func TestAlarmTableIsBounded(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	pos := s.Position()
	var reqs []any
	for i := range maxAlarms + 1 {
		reqs = append(reqs, alarmRequest(pb.AlarmRequest_ACTIVATE, pb.AlarmType_NOSPACE, uint64(i)))
	}
	pos.Index++
	entries := []group.Entry{
		{Index: pos.Index, Term: pos.Term, Commands: commands(t, reqs...), Local: true},
	}
	if err := s.Apply(entries, pos); err != nil {
		t.Fatal(err)
	}
	for i, r := range entries[0].Results {
		if err := r.(*Result).Err; (i < maxAlarms) != (err == nil) ||
			(err != nil && !errors.Is(err, ErrTooManyAlarms)) {
			t.Errorf("alarm %d: %v", i, err)
		}
	}
}

// TestNoSpaceIsDecidedFromTheTable checks that a NOSPACE alarm on any member rejects exactly the
// commands that consume space, starting within the same entry.
func TestNoSpaceIsDecidedFromTheTable(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	put := &pb.PutRequest{Key: []byte("k"), Value: []byte("v")}
	opPut := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}}
	opDelete := &pb.RequestOp{
		Request: &pb.RequestOp_RequestDeleteRange{
			RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("k")},
		},
	}
	reqs := []any{
		&pb.InternalRaftRequest{Put: put},
		alarmRequest(pb.AlarmRequest_ACTIVATE, pb.AlarmType_NOSPACE, 3),
		&pb.InternalRaftRequest{Put: put},
		&pb.InternalRaftRequest{Txn: &pb.TxnRequest{Failure: []*pb.RequestOp{opPut}}},
		&pb.InternalRaftRequest{Txn: &pb.TxnRequest{Success: []*pb.RequestOp{opDelete}}},
		&pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 7, TTL: 60}},
		&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte("k")}},
		&pb.InternalRaftRequest{Range: &pb.RangeRequest{Key: []byte("k")}},
		&pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: 2}},
		alarmRequest(pb.AlarmRequest_DEACTIVATE, pb.AlarmType_NOSPACE, 3),
		&pb.InternalRaftRequest{Put: put},
	}
	rejected := map[int]bool{2: true, 3: true, 5: true}
	pos := s.Position()
	pos.Index++
	entries := []group.Entry{
		{Index: pos.Index, Term: pos.Term, Commands: commands(t, reqs...), Local: true},
	}
	if err := s.Apply(entries, pos); err != nil {
		t.Fatal(err)
	}
	for i, r := range entries[0].Results {
		if err := r.(*Result).Err; errors.Is(err, ErrNoSpace) != rejected[i] ||
			(err != nil && !rejected[i]) {
			t.Errorf("%d: %v: %v", i, reqs[i], err)
		}
	}
}

func TestCorruptAlarmsAreRejected(t *testing.T) {
	for name, record := range map[string]string{
		metaAlarms + " ":    `not JSON`,
		metaAlarms + "  ":   `[{"member":2,"type":1},{"member":1,"type":1}]`,
		metaDowngrade + " ": `[]`,
	} {
		opts := testOptions(vfs.NewMem())
		s := mustCreate(t, opts)
		g := s.acquire()
		if err := g.db.Set([]byte(trimmed(name)), []byte(record)); err != nil {
			t.Fatal(err)
		}
		s.release(g)
		mustFlush(t, s)
		mustClose(t, s)
		if _, err := Open(opts); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s %s: %v", trimmed(name), record, err)
		}
	}
}

func trimmed(name string) string {
	for name[len(name)-1] == ' ' {
		name = name[:len(name)-1]
	}
	return name
}

func TestDowngradeIsKept(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	s := mustCreate(t, opts)
	set := func(r *membershippb.DowngradeInfoSetRequest) error {
		return apply1(t, s, &pb.InternalRaftRequest{DowngradeInfoSet: r}).Err
	}
	if err := set(&membershippb.DowngradeInfoSetRequest{Enabled: true, Ver: "3.6.0"}); err != nil {
		t.Fatal(err)
	}
	mustFlush(t, s)
	mustClose(t, s)
	s = mustOpen(t, opts)
	defer mustClose(t, s)
	if got := s.Downgrade(); got != (Downgrade{Enabled: true, Target: "3.6.0"}) {
		t.Errorf("after a restart: %+v", got)
	}
	if err := set(&membershippb.DowngradeInfoSetRequest{
		Enabled: true, Ver: string(make([]byte, maxVersionBytes+1)),
	}); !errors.Is(err, ErrInvalidRequest) {
		t.Errorf("a long version: %v", err)
	}
	if err := set(&membershippb.DowngradeInfoSetRequest{Ver: "3.6.0"}); err != nil ||
		s.Downgrade() != (Downgrade{}) {
		t.Errorf("after canceling the downgrade: %v, %+v", err, s.Downgrade())
	}
}

// TestCheckpointsDependOnlyOnEntries checks that two stores that apply the same entries in
// batches of different sizes have the same checkpoints, that a different entry changes all later
// checkpoints, and that at most maxCheckpoints are retained.
func TestCheckpointsDependOnlyOnEntries(t *testing.T) {
	run := func(step int, odd int) []Checkpoint {
		s := mustCreate(t, testOptions(vfs.NewMem()))
		defer mustClose(t, s)
		pos := s.Position()
		const last = checkpointEvery * (maxCheckpoints + 2)
		for int(pos.Index) < last {
			var entries []group.Entry
			for range min(step, last-int(pos.Index)) {
				pos.Index++
				e := group.Entry{Index: pos.Index, Term: 1}
				if int(pos.Index)%100 == 0 {
					value := "v"
					if int(pos.Index) == odd {
						value = "w"
					}
					e.Commands = commands(t, &pb.InternalRaftRequest{
						Put: &pb.PutRequest{Key: []byte("k"), Value: []byte(value)},
					})
				}
				entries = append(entries, e)
			}
			if err := s.Apply(entries, pos); err != nil {
				t.Fatal(err)
			}
		}
		return s.Checkpoints()
	}
	want := run(97, 0)
	if len(want) != maxCheckpoints || want[len(want)-1].Index != checkpointEvery*(maxCheckpoints+
		2) {
		t.Fatalf("%d checkpoints, the last %v", len(want), want[len(want)-1])
	}
	if got := run(1000, 0); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Error("a different batch size produced different checkpoints")
	}
	const odd = 10000
	for i, c := range run(97, odd) {
		if differs := c.Hash != want[i].Hash; differs != (c.Index >= odd) ||
			c.Index != want[i].Index {
			t.Errorf("a change in entry %d: differs at %d: %v", odd, c.Index, differs)
		}
	}
}

func FuzzDecodeAlarms(f *testing.F) {
	f.Add([]byte(`[{"member":1,"type":1},{"member":2,"type":1},{"member":0,"type":2}]`))
	f.Add([]byte(`[{"member":1,"type":1},{"member":1,"type":1}]`))
	f.Add([]byte(`null`))
	f.Add([]byte(`[{"member":-1}]`))
	f.Fuzz(func(t *testing.T, text []byte) {
		rows, err := decodeAlarms(text)
		if err != nil {
			if !errors.Is(err, ErrDamaged) {
				t.Errorf("%q: %v", text, err)
			}
			return
		}
		b, err := json.Marshal(rows)
		if err != nil {
			t.Fatal(err)
		}
		again, err := decodeAlarms(b)
		if err != nil || fmt.Sprint(again) != fmt.Sprint(rows) {
			t.Errorf("%q became %v, then %v, %v", text, rows, again, err)
		}
	})
}
