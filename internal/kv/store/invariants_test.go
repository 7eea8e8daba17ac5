package store

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// TestBrokenInvariantsAreReported makes each mistake that an assertion is meant to catch.
func TestBrokenInvariantsAreReported(t *testing.T) {
	for _, c := range []struct {
		name, want string
		mistake    func(t *testing.T, s *Store)
	}{
		{"position moves back", "not below the applied index", func(t *testing.T, s *Store) {
			mustApply(t, s, put("k", "v"))
			_ = s.Apply(nil, testPosition)
		}},
		{"rejected command has written", "changed no data", func(t *testing.T, s *Store) {
			d, err := s.DryRun()
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()
			before := d.a.Hash()
			d.a.Put([]byte("k"), []byte("v"), 0)
			_ = d.a.endCommand(0, ErrKeyNotFound, before)
		}},
		{"branch is skipped", "all selected branches have run", func(*testing.T, *Store) {
			_ = checkConsumed([]bool{true})
		}},
		{"lease keeps a key", "has no keys", func(t *testing.T, s *Store) {
			mustApply(t, s, &pb.InternalRaftRequest{
				LeaseGrant: &pb.LeaseGrantRequest{ID: 7, TTL: 60},
			})
			s.current.leases.Move("absent", 0, 7)
			mustApply(t, s, &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 7}})
		}},
		{"quota usage drifts", "is that of its keys", func(t *testing.T, s *Store) {
			if err := s.ImportQuotas([]Quota{{Prefix: "k", MaxKeys: 10}}); err != nil {
				t.Fatal(err)
			}
			s.current.quotas.rows[0].Bytes++
			mustApply(t, s, put("k", "v"))
		}},
		{"quotas are unsorted", "the quotas ascend", func(*testing.T, *Store) {
			rows := []*quotaRow{{Quota: Quota{Prefix: "b"}}, {Quota: Quota{Prefix: "a"}}}
			new(quotaTable).setRows(rows)
		}},
		{"alarms are unsorted", "follows a lower one", func(*testing.T, *Store) {
			var alarms alarmTable
			alarms.set([]Alarm{{Member: 2}, {Member: 1}})
			_ = alarms.write(pebbledb.Batch{})
		}},
		{"members are unsorted", "the members ascend", func(*testing.T, *Store) {
			var members memberTable
			members.set(MemberTable{Rows: []Member{{ID: 2}, {ID: 1}}})
			unchanged := &group.ConfigChange{
				Before: testPosition.Config, Config: testPosition.Config,
			}
			members.configure(unchanged, 2)
		}},
		{"reference is released twice", "a reference to release", func(_ *testing.T, s *Store) {
			s.release(&generation{name: dbName(1)})
		}},
		{"current database is staged", "not the current one", func(t *testing.T, s *Store) {
			installAs(t, s, pointer{name: dbName(1), index: 9, term: 1})
		}},
		{"staged index is wrong", "is at the staged index", func(t *testing.T, s *Store) {
			pos, stream := viewBytes(t, s)
			if err := s.Stage(pos, bytes.NewReader(stream)); err != nil {
				t.Fatal(err)
			}
			installAs(t, s, pointer{name: dbName(2), index: pos.Index + 1, term: pos.Term})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := mustCreate(t, testOptions(vfs.NewMem()))
			defer mustClose(t, s)
			defer func() {
				got := recover()
				err, _ := got.(error)
				if !errors.Is(err, assert.ErrBroken) || !strings.Contains(err.Error(), c.want) {
					t.Errorf("got %v, want a broken invariant with %q", got, c.want)
				}
			}()
			c.mistake(t, s)
		})
	}
}

// installAs overwrites STAGED, and installs the database that it names.
func installAs(t *testing.T, s *Store, p pointer) {
	t.Helper()
	if err := s.opts.writePointer(stagedFile, p); err != nil {
		t.Fatal(err)
	}
	t.Log(s.Install(group.Position{Index: p.index, Term: p.term}))
}
