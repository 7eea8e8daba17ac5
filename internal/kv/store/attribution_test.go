package store

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/replica/group"
)

// sentBy returns the command for req, attributed to a user.
func sentBy(t testing.TB, user string, req any) []byte {
	return command.AppendAttribution(commands(t, req)[0],
		attribution.Append(nil, &attribution.Source{User: user}))
}

func showHistory(t *testing.T, s *Store, key string) string {
	t.Helper()
	changes, _, err := s.KeyHistory(mvcc.HistoryRequest{Key: key, Limit: 100, MaxValueBytes: 2})
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, c := range changes {
		out = append(out, fmt.Sprintf("%d=%s:%s", c.Revision, c.Value,
			attribution.Decode(c.Attribution).GetUser()))
	}
	return strings.Join(out, " ")
}

func TestAttribution(t *testing.T) {
	s, plain := mustCreate(t, testOptions(vfs.NewMem())), mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	defer mustClose(t, plain)
	reqs := []any{
		put("k", "early"), upgradeTo(s, 1), put("k", "1"), put("k", "2"),
		txnOf(opPut(put("j", "3")), opPut(put("k", "3"))),
		&pb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte("z")},
		grant(7, 5), &pb.PutRequest{Key: []byte("k"), Lease: 7}, revoke(7),
	}
	mustApply(t, plain, reqs...)
	for i := range reqs {
		if i != 3 { // a member that lags behind the upgrade sends no attribution
			reqs[i] = sentBy(t, fmt.Sprint("u", i), reqs[i])
		}
	}
	mustApply(t, s, reqs...)
	const want = "8=:u8 7=:u7 6=:u5 5=3:u4 4=2: 3=1:u2 2=ea:"
	follower := upgradedStore(t)
	transfer(t, s, follower)
	for _, s := range []*Store{s, follower} {
		if got := showHistory(t, s, "k"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	a, err1 := s.HashAt(t.Context(), 0, mvcc.HashHistory)
	b, err2 := plain.HashAt(t.Context(), 0, mvcc.HashHistory)
	if err1 != nil || err2 != nil || a != b || s.SizeBytes() != plain.SizeBytes() {
		t.Errorf("attribution changed HashKV or the size: %v, %v, %v, %v", a, b, err1, err2)
	}
	if s.Hash() == plain.Hash() {
		t.Error("the rolling hash does not cover attribution")
	}
	mustApply(t, s, compact(7))
	if got, kept := showHistory(t, s, "k"), pruneAndCount(t, s); got != "8=:u8 7=:u7" || kept != 2 {
		t.Errorf("after a compaction: %s in %d records", got, kept)
	}
}

func TestMalformedAttributionIsRejected(t *testing.T) {
	s := upgradedStore(t)
	bad := command.AppendAttribution(commands(t, put("k", "v"))[0], []byte{0xff})
	if err := apply(t, s, bad)[0].Err; err == nil || s.Keys() != 0 {
		t.Errorf("got %v and %d keys", err, s.Keys())
	}
}

func TestKeyHistoryLimitsTheSizeOfAPage(t *testing.T) {
	s := upgradedStore(t)
	large := put("k", strings.Repeat("v", 600<<10))
	mustApply(t, s, large, large, large)
	all := mvcc.HistoryRequest{Key: "k", Limit: 9, MaxValueBytes: 1 << 30}
	changes, more, err := s.KeyHistory(all)
	if len(changes) != 2 || !more || err != nil {
		t.Errorf("got %d changes, more %t, %v", len(changes), more, err)
	}
}

// BenchmarkAttribution measures what attribution adds to a put: reading the clock, encoding the
// command, and applying it in batches of 100.
func BenchmarkAttribution(b *testing.B) {
	for _, attributed := range []bool{false, true} {
		b.Run(fmt.Sprint(attributed), func(b *testing.B) {
			s := mustCreate(b, benchOptions(b))
			defer mustClose(b, s)
			mustApply(b, s, upgradeTo(s, 1))
			req := put(benchKey(0), benchValue)
			wire, _ := proto.Marshal(req)
			client := auth.NewClient(auth.GRPC, "10.0.0.7:5123", "")
			var e group.Entry
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				source := make([]byte, 0, attribution.MaxBytes)
				if attributed {
					source = attribution.Append(source,
						&attribution.Source{Time: time.Now(), Client: client})
				}
				binary.BigEndian.PutUint64(wire[2:], uint64(i)) // a new key
				c, _ := command.EncodeAs(req, wire, nil, source)
				e.Commands = append(e.Commands, c)
				if len(e.Commands) == 100 {
					applyEntry(b, s, e)
					e.Commands = e.Commands[:0]
				}
			}
		})
	}
}
