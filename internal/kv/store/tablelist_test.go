package store

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/group"
)

func TestEveryTableIsListed(t *testing.T) {
	all := new(tables)
	listed := all.all()
	for field, value := range reflect.ValueOf(all).Elem().Fields() {
		if !slices.ContainsFunc(listed[:], func(table replicatedTable) bool {
			return reflect.TypeOf(table).Elem() == field.Type &&
				reflect.ValueOf(table).Pointer() == value.UnsafeAddr()
		}) {
			t.Errorf("tables.all lacks %s, which would be neither stored nor published", field.Name)
		}
		if tableChanges[field.Name] == nil {
			t.Errorf("tableChanges lacks %s", field.Name)
		}
	}
	owners := []reflect.Type{reflect.TypeFor[generation](), reflect.TypeFor[applier]()}
	for _, owner := range owners {
		for field := range owner.Fields() {
			table := reflect.TypeFor[replicatedTable]()
			if field.Type.Implements(table) || reflect.PointerTo(field.Type).Implements(table) {
				t.Errorf("move %s.%s to the struct tables", owner.Name(), field.Name)
			}
		}
	}
}

func applyMemberChange(t *testing.T, s *Store, change MemberChange) {
	pos := s.Position()
	pos.Index++
	pos.ConfigIndex = pos.Index
	entries := []group.Entry{{
		Index: pos.Index, Term: pos.Term, Local: true,
		Config: &group.ConfigChange{
			Before: pos.Config, Config: pos.Config,
			Change: group.Reconfiguration{Context: EncodeMemberChange(change)},
		},
	}}
	if err := s.Apply(entries, pos); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(entries[0].Results, []any{s.MemberTable()}) {
		t.Errorf("got the results %v, want the new member table", entries[0].Results)
	}
}

// tableChanges has a way to change each field of tables.
var tableChanges = map[string]func(*testing.T, *Store){
	"level":   func(t *testing.T, s *Store) { mustApply(t, s, upgradeTo(s, level.Max)) },
	"members": func(t *testing.T, s *Store) { applyMemberChange(t, s, MemberChange{Lineage: "l"}) },
	"alarms":  func(t *testing.T, s *Store) { mustApply(t, s, raiseAlarm(pb.AlarmType_NOSPACE)) },
	"downgrade": func(t *testing.T, s *Store) {
		mustApply(t, s, command.Of(&membershippb.DowngradeInfoSetRequest{Enabled: true}))
	},
	"version": func(t *testing.T, s *Store) {
		mustApply(t, s, command.Of(&membershippb.ClusterVersionSetRequest{Ver: "3.7.0"}))
	},
	"hashReset": func(t *testing.T, s *Store) {
		applyMemberChange(t, s, MemberChange{ResetHash: true})
	},
	"autopilot": func(t *testing.T, s *Store) {
		mustApply(t, s, autopilotCommand(t, command.ActionQuota, new(pb.InternalRaftRequest)))
	},
	"catalog": func(t *testing.T, s *Store) { mustApply(t, s, setCatalog(0)) },
	"revocations": func(t *testing.T, s *Store) {
		req, r := new(pb.InternalRaftRequest), &command.Revocations{Lists: [][]byte{{1}}}
		command.SetExtension(req, command.Extension{Revocations: r})
		mustApply(t, s, upgradeTo(s, level.Revocations))
		mustApply(t, s, req)
	},
}

// showTable prints the published value of a field of tables.
func showTable(s *Store, name string) string {
	table := reflect.ValueOf(s.current.tables()).Elem().FieldByName(name)
	return fmt.Sprintf("%+v", table.FieldByName("value").Elem())
}

// TestEveryTableIsPublishedAndStored also checks that each change is announced once, and only to
// those whom it concerns.
func TestEveryTableIsPublishedAndStored(t *testing.T) {
	announcements := map[string]string{
		"members": "members ", "hashReset": "members ", "catalog": "catalog ",
	}
	for name, change := range tableChanges {
		t.Run(name, func(t *testing.T) {
			opts, announced := testOptions(vfs.NewMem()), ""
			opts.CatalogChanged = func() { announced += "catalog " }
			opts.OnCorruptOpen = func(cause error, _ group.Configuration) error { return cause }
			_, err := CreateFrom(opts, testPosition, testMembers, 0, false, func(i *Import) error {
				i.level = level.Catalog
				return i.MarkMigrated(MigrationInfo{Index: 1})
			})
			if err != nil {
				t.Fatal(err)
			}
			s := mustOpen(t, opts)
			s.ObserveMembers(func(MemberTable) { announced += "members " })
			before := showTable(s, name)
			change(t, s)
			after := showTable(s, name)
			if after == before || len(s.metadataChanged) == 0 {
				t.Fatalf("the table is %s, was %s, and a copy is due: %v", after, before,
					len(s.metadataChanged) > 0)
			}
			<-s.metadataChanged
			mustApply(t, s, del("k"))
			if announced != announcements[name] || len(s.metadataChanged) > 0 {
				t.Errorf("announced %q; another copy is due: %v", announced,
					len(s.metadataChanged) > 0)
			}
			mustFlush(t, s)
			mustClose(t, s)
			s = mustOpen(t, opts)
			defer mustClose(t, s)
			if got := showTable(s, name); got != after {
				t.Errorf("after a restart: %s, want %s", got, after)
			}
		})
	}
}
