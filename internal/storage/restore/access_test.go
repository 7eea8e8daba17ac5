package restore

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/replica/archive"
)

func TestRestoreKeepsTheLatestAccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, early, whole := bootstrap(t), newArchive(t), newArchive(t)
		m.write(&pb.AuthUserAddRequest{Name: "revoked"}, put("k", "v"))
		m.record(early, "old")
		m.record(whole, "old", twoPuts,
			append(enableAuth[:2:2], &pb.AuthUserDeleteRequest{Name: "revoked"}, enableAuth[2]))
		must(t, m.close())
		point, disk := archive.Point{Label: 2}, []Evidence{Directory{Path: m.DataDir}}
		for name, c := range map[string]struct {
			job     Job
			members int
			// want is the only user of the result, or a part of the error.
			want string
		}{
			"earlier point": {Job{Source: &Archive{Store: whole, Point: point}}, 3, "root"},
			"revived": {
				Job{Source: &Archive{Store: whole, Point: point}, ReviveAccess: true}, 3, "revoked",
			},
			"later archive": {
				Job{Source: &Archive{Store: early}, Later: []Evidence{&Archive{Store: whole}}},
				3, "root",
			},
			"own disk":        {Job{Source: &Archive{Store: early}, Later: disk}, 1, "root"},
			"disk with peers": {Job{Source: &Archive{Store: early}, Later: disk}, 3, "--join"},
			"same users":      {Job{Source: &Archive{Store: whole}, Later: disk}, 3, "root"},
		} {
			target := m.Member
			target.DataDir, target.Members, c.job.Plan = name, founders[:c.members],
				restoreplan.New()
			target.Position = FirstPosition(target.Members)
			if err := target.Create(t.Context(), &c.job); err != nil {
				if c.want != "--join" || !strings.Contains(err.Error(), c.want) {
					t.Errorf("%s: %v", name, err)
				}
				continue
			}
			db, err := store.Open(options(m.Store.FS, name))
			must(t, err)
			got := db.Auth()
			if strings.Join(got.Users(), " ") != c.want || got.Enabled() != (c.want == "root") {
				t.Errorf("%s: users %q, authentication: %t", name, got.Users(), got.Enabled())
			}
			must(t, db.Close())
		}
	})
}

func TestOrderOfAccess(t *testing.T) {
	at := func(revision int64, authRevision uint64, enabled bool) laterAuth {
		table := auth.Table{Enabled: enabled, Revision: authRevision}
		return laterAuth{Table: table, reached: revision}
	}
	restored := at(restoreplan.RevisionBump+50, 10, true)
	for name, c := range map[string]struct {
		other laterAuth
		wins  bool
	}{
		"later change":              {at(restoreplan.RevisionBump+60, 11, true), true},
		"unflushed later change":    {at(restoreplan.RevisionBump, 11, true), true},
		"unknown revision":          {at(0, 11, true), true},
		"older copy":                {at(restoreplan.RevisionBump+40, 9, true), false},
		"before the last recovery":  {at(60, 20, true), false},
		"after a later recovery":    {at(2*restoreplan.RevisionBump, 5, true), true},
		"authentication turned off": {at(restoreplan.RevisionBump+60, 11, false), false},
	} {
		got := restored.latest([]laterAuth{c.other}, func(laterAuth) bool { return true })
		if wins := got.Revision != restored.Revision; wins != c.wins {
			t.Errorf("%s: selected: %t", name, wins)
		}
	}
}

// TestLateMemberFindsTheSameEvidence restores a member after the others have begun to archive.
func TestLateMemberFindsTheSameEvidence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, backup, fenced := bootstrap(t), newArchive(t), newArchive(t)
		m.record(backup, "old", twoPuts)
		m.record(fenced, "old1 old2 old3", twoPuts, enableAuth)
		restoreTo := func(dir string) (*Job, *testMember) {
			next := &testMember{t: t, Member: m.Member}
			next.DataDir, next.Store = dir, options(m.Store.FS, dir)
			later := &Archive{Store: fenced, Target: next.Member, Point: archive.Point{Label: 3}}
			j := &Job{Plan: restoreplan.New(), Source: &Archive{Store: backup},
				Later: []Evidence{later}}
			must(t, next.Create(t.Context(), j))
			return j, next
		}
		first, started := restoreTo("first")
		started.open()
		started.record(fenced, "new1 new2")
		late, _ := restoreTo("late")
		a, b := first.Plan.Stores[0].NextRevision, late.Plan.Stores[0].NextRevision
		if a != b || first.Hash != late.Hash {
			t.Errorf("revisions %d and %d, hashes %x and %x", a, b, first.Hash, late.Hash)
		}
	})
}

func TestRestoreStopsIfTheLatestAccessIsUnreadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, from := bootstrap(t), newArchive(t)
		m.write(&pb.AuthUserAddRequest{Name: "revoked"})
		m.record(from, "old", twoPuts)
		intact := make(map[string]bool)
		must(t, from.List(t.Context(), "", "", func(o archive.Object) error {
			intact[o.Name] = true
			return nil
		}))
		m.record(from, "old", []proto.Message{&pb.AuthUserDeleteRequest{Name: "revoked"}})
		must(t, from.List(t.Context(), "", "", func(o archive.Object) error {
			if intact[o.Name] || !strings.Contains(o.Name, "log") {
				return nil
			}
			return from.Put(t.Context(), o.Name, make([]byte, o.SizeBytes))
		}))
		for _, revives := range []bool{false, true} {
			source := &Archive{Store: from, Point: archive.Point{Label: 2}}
			j := &Job{Plan: restoreplan.New(), Source: source, ReviveAccess: revives}
			err := j.DryRun(t.Context(), options(vfs.NewMem(), "new"))
			if (err == nil) != revives ||
				(err != nil && !strings.Contains(err.Error(), "--revive")) {
				t.Errorf("revives: %t: got %v", revives, err)
			}
		}
	})
}

func TestUsersComeOnlyFromTheSameCluster(t *testing.T) {
	// cluster returns a member whose root has a password hash, after some more changes.
	cluster := func(
		fs vfs.FS, dir string, id uint64, hash string, more ...proto.Message,
	) Directory {
		m := &testMember{t: t, Member: Member{
			DataDir: dir, Name: "a", Members: founders[:1], Continues: id, Store: options(fs, dir),
			SegmentBytes: 64 << 10,
		}}
		plan := restoreplan.New()
		plan.Rehearsal = dir == "rehearsal"
		must(t, m.Create(t.Context(), &Job{Plan: plan, Source: Directory{Path: "data"}}))
		m.open()
		m.write(&pb.AuthUserAddRequest{Name: "root", HashedPassword: hash},
			&pb.AuthUserAddRequest{Name: "bob"}, enableAuth[1])
		m.write(append(more, put("k", "v"), enableAuth[2])...)
		must(t, m.close())
		return Directory{Path: dir}
	}
	empty := bootstrap(t)
	must(t, empty.close())
	fs, revoke := empty.Store.FS, &pb.AuthUserDeleteRequest{Name: "bob"}
	backup, unchanged := cluster(fs, "backup", 1, "c2FsdDE="), cluster(fs, "old", 1, "c2FsdDE=")
	restored := cluster(fs, "restored", 2, "c2FsdDE=", revoke)
	for name, c := range map[string]struct {
		kept   []Directory
		source string
		fails  bool
	}{
		"same cluster": {[]Directory{cluster(fs, "own", 1, "c2FsdDE=", revoke)}, "own", false},
		"unrelated":    {[]Directory{cluster(fs, "other", 2, "c2FsdDI=", revoke)}, "", false},
		"same flags":   {[]Directory{cluster(fs, "twin", 1, "c2FsdDI=", revoke)}, "", true},
		"rehearsal":    {[]Directory{cluster(fs, "rehearsal", 1, "c2FsdDE=", revoke)}, "", false},
		"replacement":  {[]Directory{unchanged, restored}, "restored", false},
		"clone":        {[]Directory{restored}, "", true},
	} {
		j := &Job{Plan: restoreplan.New(), Source: backup}
		for _, kept := range c.kept {
			j.Later = append(j.Later, Candidate{kept})
		}
		opts := options(fs, "new "+name)
		must(t, fs.MkdirAll(opts.Dir, 0o700))
		err := j.DryRun(t.Context(), opts)
		if got := j.Plan.Stores[0].AccessSource; got != c.source || (err != nil) != c.fails {
			t.Errorf("%s: users from %q, %v", name, got, err)
		}
	}
}
