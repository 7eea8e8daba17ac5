package store

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/group"
)

func extended(req proto.Message, ext command.Extension) *pb.InternalRaftRequest {
	c := command.Of(req)
	command.SetExtension(c, ext)
	return c
}

func raiseAlarm(kind pb.AlarmType) *pb.InternalRaftRequest {
	return command.Of(&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: kind, MemberID: 1})
}

func setCatalog(version uint64) *pb.InternalRaftRequest {
	change := &command.CatalogChange{IfVersion: version, ID: 7, Record: []byte("record")}
	return extended(new(pb.InternalRaftRequest), command.Extension{Catalog: change})
}

// TestCommandChecks pins which check rejects a command if several would. All releases must agree.
func TestCommandChecks(t *testing.T) {
	const otherTerm = 2
	compressed := command.Compress(commands(t, put("k", strings.Repeat("value", 4000)))[0])
	upgrade := command.EncodeUpgrade(command.Upgrade{Level: level.Max})
	journal := autopilotCommand(t, command.ActionQuota, new(pb.InternalRaftRequest))
	noSpace, corrupt := raiseAlarm(pb.AlarmType_NOSPACE), raiseAlarm(pb.AlarmType_CORRUPT)
	inTerm := func(term group.Term) any {
		return extended(put("k", "v"), command.Extension{Term: term})
	}
	replayed := extended(put("k", "v"), command.Extension{Replayed: true})
	for _, c := range []struct {
		name    string
		level   uint64
		alarm   *pb.InternalRaftRequest
		auth    bool
		command any
		want    error
	}{
		{name: "put", command: put("k", "v")},
		{name: "undecodable", command: []byte{0xff}, want: ErrInvalidRequest},
		{name: "compressed too early", level: 1, command: compressed, want: ErrUnknownCommand},
		{name: "compressed", level: level.Compression, command: compressed},
		{name: "compression first", auth: true, command: compressed, want: ErrUnknownCommand},
		{name: "own term", command: inTerm(testPosition.Term)},
		{name: "other term", command: inTerm(otherTerm), want: ErrLeaderChanged},
		{name: "term before auth", auth: true, command: inTerm(otherTerm), want: ErrLeaderChanged},
		{name: "upgrade needs no admission", auth: true, alarm: corrupt, command: upgrade},
		{name: "anonymous", auth: true, command: put("k", "v"), want: auth.ErrUserEmpty},
		{
			name: "auth before alarms", auth: true, alarm: noSpace, command: put("k", "v"),
			want: auth.ErrUserEmpty,
		},
		{name: "no space", alarm: noSpace, command: put("k", "v"), want: ErrNoSpace},
		{name: "corrupt", alarm: corrupt, command: del("k"), want: ErrCorrupt},
		{name: "replayed needs no admission", auth: true, alarm: corrupt, command: replayed},
		{name: "new user", command: authUser("u")},
		{name: "existing user", auth: true, command: authUser("a"), want: auth.ErrUserAlreadyExist},
		{name: "catalog too early", command: setCatalog(0), want: ErrFeatureLevel},
		{name: "catalog", level: level.Catalog, command: setCatalog(0)},
		{name: "auth before level", auth: true, command: setCatalog(0), want: auth.ErrUserEmpty},
		{name: "autopilot too early", command: journal, want: ErrUnknownCommand},
		{name: "autopilot", level: 1, command: journal},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := mustCreate(t, testOptions(vfs.NewMem()))
			defer mustClose(t, s)
			if c.level > 0 {
				mustApply(t, s, upgradeTo(s, c.level))
			}
			if c.alarm != nil {
				mustApply(t, s, c.alarm)
			}
			if c.auth {
				enableAuth(t, s)
			}
			state := func() string { return fmt.Sprint(s.Hash(), s.Autopilot().Sequence()) }
			before := state()
			err := apply(t, s, c.command)[0].Err
			if changed := state() != before; !errors.Is(err, c.want) || changed != (err == nil) {
				t.Errorf("got %v, want %v; the state has changed: %v", err, c.want, changed)
			}
		})
	}
}

// TestCommandOutcomes pins what a command stores, returns and logs. A member that did not propose
// the command builds no response, but must store and log the same.
func TestCommandOutcomes(t *testing.T) {
	k, missing := []byte("k"), []byte("missing")
	exists := &pb.Compare{
		Key: k, Result: pb.Compare_GREATER, TargetUnion: &pb.Compare_Version{},
	}
	absent := &pb.Compare{Key: k, TargetUnion: &pb.Compare_Version{}}
	ifElse := func(c *pb.Compare, success, failure *pb.RequestOp) *pb.TxnRequest {
		return &pb.TxnRequest{
			Compare: []*pb.Compare{c},
			Success: []*pb.RequestOp{success}, Failure: []*pb.RequestOp{failure},
		}
	}
	yes, no := opPut(put("k", "yes")), opPut(put("k", "no"))
	readAt := func(revision int64) *pb.RangeRequest {
		return &pb.RangeRequest{Key: k, Revision: revision}
	}
	const unchanged = "old/1 at 3"
	for _, c := range []struct {
		name    string
		command any
		stored  string // value/lease of k, and the revision
		logged  error
		returns string // the values in the response
		omitted bool   // with a response budget of one byte
	}{
		{name: "put", command: put("k", "new"), stored: "new/0 at 4"},
		{name: "put with a lease", command: leased("k", 2), stored: "v/2 at 4"},
		{name: "no lease", command: leased("k", 9), stored: unchanged, logged: ErrLeaseNotFound},
		{
			name: "previous value", command: &pb.PutRequest{Key: k, PrevKv: true},
			stored: "/0 at 4", returns: "old", omitted: true,
		},
		{
			name: "kept value", command: &pb.PutRequest{Key: k, IgnoreValue: true, Lease: 2},
			stored: "old/2 at 4",
		},
		{
			name:    "kept and previous value",
			command: &pb.PutRequest{Key: k, IgnoreValue: true, PrevKv: true},
			stored:  "old/0 at 4", returns: "old", omitted: true,
		},
		{
			name: "kept lease", command: &pb.PutRequest{Key: k, Value: k, IgnoreLease: true},
			stored: "k/1 at 4",
		},
		{
			name: "no value to keep", command: &pb.PutRequest{Key: missing, IgnoreValue: true},
			stored: unchanged, logged: ErrKeyNotFound,
		},
		{
			name: "no lease to keep", command: &pb.PutRequest{Key: missing, IgnoreLease: true},
			stored: unchanged, logged: ErrKeyNotFound,
		},
		{name: "delete", command: del("k"), stored: "absent at 4"},
		{
			name: "deleted value", command: &pb.DeleteRangeRequest{Key: k, PrevKv: true},
			stored: "absent at 4", returns: "old", omitted: true,
		},
		{name: "revoke", command: revoke(1), stored: "absent at 4"},
		{name: "success branch", command: ifElse(exists, yes, no), stored: "yes/0 at 4"},
		{
			name: "failure branch", command: ifElse(absent, yes, no), stored: "no/0 at 4",
			logged: ErrCompareFailed,
		},
		{
			name: "nested failure branch", command: txnOf(opTxn(ifElse(absent, yes, no))),
			stored: "no/0 at 4",
		},
		{
			name:    "error in the other branch",
			command: ifElse(exists, yes, opPut(leased("k", 9))), stored: "yes/0 at 4",
		},
		{
			name:    "error in the failure branch",
			command: ifElse(absent, yes, opPut(leased("k", 9))), stored: unchanged,
			logged: ErrLeaseNotFound,
		},
		{
			name:    "error after a put",
			command: txnOf(yes, opTxn(txnOf(opPut(leased("other", 9))))), stored: unchanged,
			logged: ErrLeaseNotFound,
		},
		{
			name: "read after a put", command: txnOf(yes, opRange(readAt(0))),
			stored: "yes/0 at 4", returns: "yes", omitted: true,
		},
		{
			name: "future read after a put", command: txnOf(yes, opRange(readAt(4))),
			stored: unchanged, logged: ErrFutureRev,
		},
		{
			name: "compacted read after a put", command: txnOf(yes, opRange(readAt(2))),
			stored: unchanged, logged: ErrCompacted,
		},
		{
			name: "range", command: command.Of(readAt(3)), stored: unchanged, returns: "old",
			omitted: true,
		},
		{
			name: "future range", command: command.Of(readAt(4)), stored: unchanged,
			logged: ErrFutureRev,
		},
		{
			name: "compacted range", command: command.Of(readAt(2)), stored: unchanged,
			logged: ErrCompacted,
		},
		{name: "repeated compaction", command: compact(3), stored: unchanged, logged: ErrCompacted},
	} {
		for _, mode := range []string{"local", "remote", "small budget"} {
			t.Run(c.name+"/"+mode, func(t *testing.T) {
				opts := testOptions(vfs.NewMem())
				if mode == "small budget" {
					opts.ResponseBytes = 1
				}
				s := mustCreate(t, opts)
				defer mustClose(t, s)
				old := &pb.PutRequest{Key: k, Value: []byte("old"), Lease: 1}
				mustApply(t, s, grant(1, 60), grant(2, 60), old, old, compact(3))

				// The second command shows that nothing carries over from the first.
				both := commands(t, c.command, del("missing"))
				results := applyEntry(t, s, group.Entry{Commands: both, Local: mode != "remote"})
				if got := showKey(t, s, k); got != c.stored {
					t.Errorf("stored %q, want %q", got, c.stored)
				}
				log, _ := s.Rejected(s.Position().Index)
				want := []Rejection(nil)
				if c.logged != nil {
					want = []Rejection{{0, c.logged}}
				}
				if fmt.Sprint(log.First) != fmt.Sprint(want) {
					t.Errorf("logged %v, want %v", log.First, want)
				}
				if mode == "remote" {
					if len(results) > 0 {
						t.Errorf("got the results %v", results)
					}
					return
				}
				got, next := results[0], results[1]
				if next.Response == nil || next.Omitted || next.Revoked != nil {
					t.Errorf("the next command has the result %+v", next)
				}
				var ok bool
				switch {
				case c.omitted && mode == "small budget":
					ok = got == Result{Omitted: true}
				case c.logged != nil && c.logged != ErrCompareFailed:
					ok = errors.Is(got.Err, c.logged) && got.Response == nil && !got.Omitted
				default:
					ok = got.Err == nil && got.Response != nil && !got.Omitted &&
						valuesIn(got.Response) == c.returns &&
						(got.Revoked != nil) == (c.name == "revoke")
				}
				if !ok {
					t.Errorf("got the result %+v", got)
				}
			})
		}
	}
}

// TestRejectionAfterAWriteIsDetected covers the outcome that no correct command has.
func TestRejectionAfterAWriteIsDetected(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	d, err := s.DryRun()
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	before := d.a.Hash()
	if got := d.a.outcomeOf(ErrKeyNotFound, before); got != rejected {
		t.Errorf("without a write: outcome %d", got)
	}
	d.a.Put([]byte("k"), nil, 0)
	if got := d.a.outcomeOf(ErrKeyNotFound, before); got != rejectedAfterWrite {
		t.Errorf("after a write: outcome %d", got)
	}
}

// showKey returns the value and the lease of a key, and the revision of the store.
func showKey(t *testing.T, s *Store, key []byte) string {
	resp, err := s.Range(t.Context(), &pb.RangeRequest{Key: key})
	if err != nil {
		t.Fatal(err)
	}
	if len(resp.Kvs) == 0 {
		return fmt.Sprint("absent at ", s.Revision())
	}
	return fmt.Sprintf("%s/%d at %d", resp.Kvs[0].Value, resp.Kvs[0].Lease, s.Revision())
}

// valuesIn joins the values of all key-value pairs in a response.
func valuesIn(resp proto.Message) (values string) {
	switch r := resp.(type) {
	case *pb.PutResponse:
		return string(r.GetPrevKv().GetValue())
	case *pb.DeleteRangeResponse:
		for _, kv := range r.GetPrevKvs() {
			values += string(kv.Value)
		}
	case *pb.RangeResponse:
		for _, kv := range r.GetKvs() {
			values += string(kv.Value)
		}
	case *pb.TxnResponse:
		for _, op := range r.GetResponses() {
			values += valuesIn(op.GetResponseRange()) + valuesIn(op.GetResponsePut())
		}
	}
	return values
}
