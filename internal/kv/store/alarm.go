package store

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// Alarm is an entry in the replicated alarm table.
type Alarm struct {
	// Member is the affected member, or 0 for the whole cluster.
	Member group.MemberID `json:"member"`
	Type   pb.AlarmType   `json:"type"`
}

const (
	// metaAlarms is the key of the alarm table, a JSON array sorted by type and member. The key is
	// absent until the table is first written.
	metaAlarms = "malarms"
	// maxAlarms limits the size of the alarm table, because an alarm may name any member ID.
	maxAlarms = 1024
)

func (a Alarm) compare(b Alarm) int {
	return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Member, b.Member))
}

func (a Alarm) message() *pb.AlarmMember {
	return &pb.AlarmMember{MemberID: uint64(a.Member), Alarm: a.Type}
}

// alarmTable holds the active alarms. A slice is immutable once it is stored in the table.
// Invariant: the alarms ascend strictly by Alarm.compare, on which the binary search relies.
type alarmTable struct{ cell[[]Alarm] }

func (t *alarmTable) active(kind pb.AlarmType) bool {
	return slices.ContainsFunc(t.load(), func(a Alarm) bool { return a.Type == kind })
}

func (t *alarmTable) write(b pebbledb.Batch) error {
	rows := t.load()
	if i := firstUnordered(rows); i >= 0 {
		// The next start would reject the table as corrupt.
		return assert.Failed("alarm %v follows a lower one, not %v", rows[i], rows[i-1])
	}
	return writeJSON(b, metaAlarms, "alarm table", rows)
}

func (t *alarmTable) read(db pebbledb.Reader) error {
	t.value = new([]Alarm)
	text, found, err := readRecord(db, metaAlarms, "alarm table")
	if err != nil || !found {
		return err
	}
	*t.value, err = decodeAlarms(text)
	return err
}

func decodeAlarms(text []byte) ([]Alarm, error) {
	var rows []Alarm
	if err := json.Unmarshal(text, &rows); err != nil {
		return nil, fmt.Errorf("%w: alarm table: %w", ErrDamaged, err)
	}
	if i := firstUnordered(rows); i >= 0 {
		return nil, fmt.Errorf("%w: alarm table entry %d is out of order", ErrDamaged, i)
	}
	return rows, nil
}

// firstUnordered returns the position of the first alarm that is not above its predecessor, or -1.
func firstUnordered(rows []Alarm) int {
	for i := 1; i < len(rows); i++ {
		if rows[i-1].compare(rows[i]) >= 0 {
			return i
		}
	}
	return -1
}

// alarm executes an alarm request. As in etcd, the response contains the alarms that were listed,
// activated or deactivated. replayed is set for a request from etcd's log.
func (a *applier) alarm(r *pb.AlarmRequest, replayed bool) (*pb.AlarmResponse, error) {
	resp := &pb.AlarmResponse{Header: revisionHeader(a.Revision())}
	row := Alarm{Member: group.MemberID(r.MemberID), Type: r.Alarm}
	rows := a.alarms.load()
	i, found := slices.BinarySearchFunc(rows, row, Alarm.compare)
	switch r.Action {
	case pb.AlarmRequest_GET:
		resp.Alarms = alarmsOf(rows, r.Alarm)
		return resp, nil
	case pb.AlarmRequest_ACTIVATE:
		if row.Type == pb.AlarmType_NONE {
			return resp, nil // as in etcd, NONE activates nothing
		}
		// etcd has no limit, and its members have accepted a replayed alarm.
		isFull := len(rows) >= maxAlarms && !replayed
		if !found && isFull {
			return nil, ErrTooManyAlarms
		}
		if !found {
			a.alarms.set(slices.Insert(slices.Clone(rows), i, row))
		}
	case pb.AlarmRequest_DEACTIVATE:
		if !found {
			return resp, nil
		}
		a.alarms.set(slices.Delete(slices.Clone(rows), i, i+1))
	default:
		return nil, ErrUnknownAction
	}
	resp.Alarms = append(resp.Alarms, row.message())
	return resp, nil
}

// alarmsOf returns the alarms of the given type, or all of them for NONE.
func alarmsOf(rows []Alarm, kind pb.AlarmType) []*pb.AlarmMember {
	var out []*pb.AlarmMember
	for _, a := range rows {
		if kind == pb.AlarmType_NONE || a.Type == kind {
			out = append(out, a.message())
		}
	}
	return out
}

// checkAllowed returns an error if an active alarm blocks the command. A CORRUPT alarm on any
// member blocks key and lease commands on all members. A NOSPACE alarm blocks commands that consume
// space.
func (t *alarmTable) checkAllowed(o command.Operation) error {
	if len(t.load()) == 0 {
		return nil
	}
	if t.active(pb.AlarmType_CORRUPT) && o.UsesData() {
		return ErrCorrupt
	}
	if t.active(pb.AlarmType_NOSPACE) && o.Cost() > 0 {
		return ErrNoSpace
	}
	return nil
}

// Alarms returns the active alarms of the given type, or of all types for NONE, sorted by type and
// member.
func (r *metadataReader) Alarms(kind pb.AlarmType) []*pb.AlarmMember {
	g := r.db.acquire()
	defer r.db.release(g)
	return alarmsOf(g.tables().alarms.load(), kind)
}

// AlarmActive reports whether an alarm of the given type is active for the member or for the whole
// cluster.
func (r *metadataReader) AlarmActive(kind pb.AlarmType, member group.MemberID) bool {
	g := r.db.acquire()
	defer r.db.release(g)
	return slices.ContainsFunc(g.tables().alarms.load(), func(a Alarm) bool {
		return a.Type == kind && (a.Member == member || a.Member == 0)
	})
}
