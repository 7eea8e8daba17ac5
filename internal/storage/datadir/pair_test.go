package datadir

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kvorum/kvorum/internal/testutil/faultfs"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/replica/raftlog"
)

func TestDecisionOnAPair(t *testing.T) {
	for _, c := range []struct {
		facts pairFacts
		want  Pairing
	}{
		{pairFacts{true, false, tokenMatches, ownerHere}, Paired},
		{pairFacts{true, false, tokenMatches, ownerGone}, Moved},
		{pairFacts{true, false, tokenMatches, ownerElsewhere}, Shared},
		{pairFacts{true, false, tokenMissing, ownerHere}, Unrecorded},
		{pairFacts{true, false, tokenMissing, ownerGone}, Unrecorded},
		{pairFacts{true, false, tokenMissing, ownerElsewhere}, Shared},
		{pairFacts{true, false, tokenDiffers, ownerHere}, OutOfStep},
		{pairFacts{true, false, tokenDiffers, ownerGone}, OutOfStep},
		{pairFacts{true, false, tokenFormer, ownerHere}, Ahead},
		{pairFacts{true, false, tokenFormer, ownerGone}, OutOfStep},
		{pairFacts{true, false, tokenFormer, ownerElsewhere}, OtherOwner},
		{pairFacts{true, true, tokenFormer, ownerHere}, OtherMember},
		{pairFacts{true, false, tokenDiffers, ownerElsewhere}, OtherOwner},
		{pairFacts{true, true, tokenMissing, ownerGone}, OtherMember},
		{pairFacts{true, true, tokenDiffers, ownerHere}, OtherMember},
		{pairFacts{true, true, tokenMissing, ownerElsewhere}, OtherOwner},
		{pairFacts{false, false, tokenDiffers, ownerHere}, NoLog},
		{pairFacts{false, false, tokenMatches, ownerElsewhere}, OtherOwner},
	} {
		if got := c.facts.decide(); got != c.want {
			t.Errorf("%+v: got %q, want %q", c.facts, got, c.want)
		}
	}
}

func TestDecisionOnAChangedWALDir(t *testing.T) {
	started, restored := Identity{Complete: true, Disk: "d"}, Identity{Complete: true}
	for _, c := range []struct {
		id               Identity
		recorded, wanted Pairing
		want             placement
	}{
		{restored, Paired, NoLog, moveToWanted},
		{restored, NoLog, Unrecorded, useWanted},
		{Identity{Complete: true, LogDir: "w"}, Paired, NoLog, rejectFlag},
		{Identity{Complete: true, Etcd: Etcd{Replayed: true}}, Paired, NoLog, rejectFlag},
		{Identity{}, Paired, NoLog, rejectFlag},
		{started, Paired, NoLog, rejectFlag},
		{started, Moved, Moved, rejectFlag},
		{started, NoLog, Paired, useWanted},
		{started, Shared, Moved, useWanted},
		{started, NoLog, OtherMember, rejectWanted},
		{started, Shared, NoLog, rejectRecorded},
		{started, NoLog, NoLog, rejectFlag},
		{Identity{}, NoLog, NoLog, createInWanted},
	} {
		if got := placeLog(c.id, c.recorded, c.wanted); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// startOn does what a member does to its directories before it opens the Raft log.
func startOn(fs vfs.FS, path, walDir, addresses string) error {
	d, err := Open(fs, path)
	if err != nil {
		return err
	}
	id, err := d.Claim(Identity{Cluster: 1, Member: 2, LogDir: walDir}, false)
	if err == nil {
		_, err = d.RenewPair(&id, addresses)
	}
	return errors.Join(err, d.Close())
}

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func clone(fs vfs.FS, from, to string) error {
	_, err := vfs.Clone(fs, fs, from, to, vfs.CloneSync)
	return errors.Join(err, disk.SyncAbove(fs, to))
}

// dropTokens leaves the identity with which a member of release 0.5.0 runs.
func dropTokens(id *Identity) { id.LogToken, id.NextLogToken, id.Disk = "", "", "disk" }

// pairSteps are the steps of TestLogHasOneOwner.
var pairSteps = map[string]func(fs vfs.FS, args []string) error{
	"start": func(fs vfs.FS, args []string) error {
		return startOn(fs, args[0], strings.TrimPrefix(args[1], "-"), strings.Join(args[2:], ""))
	},
	"cp": func(fs vfs.FS, args []string) error { return clone(fs, args[0], args[1]) },
	"mv": func(fs vfs.FS, args []string) error {
		from, to := args[0], args[1]
		return errors.Join(fs.RemoveAll(to), clone(fs, from, to), fs.RemoveAll(from))
	},
	"rm": func(fs vfs.FS, args []string) error { return fs.RemoveAll(args[0]) },
	"corrupt": func(fs vfs.FS, args []string) error {
		return disk.Replace(fs, args[0], strings.NewReader("rot"))
	},
	"older-release": func(fs vfs.FS, args []string) error {
		return flat(fs, args[0]).Update(dropTokens)
	},
	"never-paired": func(fs vfs.FS, args []string) error {
		d := flat(fs, args[0])
		return errors.Join(d.Update(dropTokens), fs.Remove(d.join(tokenCopyFile)),
			fs.Remove(fs.PathJoin(args[1], logDir, ownerFile)))
	},
	"open-log": func(fs vfs.FS, args []string) error {
		log, err := raftlog.Open(raftlog.Options{
			FS: fs, Dir: args[0], Identity: raftlog.Identity{Cluster: 1, Member: 2},
			SegmentSizeBytes: 4096,
		})
		if err != nil {
			return err
		}
		return log.Close()
	},
	"other-member": func(fs vfs.FS, args []string) error {
		log, err := raftlog.Create(raftlog.Options{
			FS: fs, Dir: args[0], Identity: raftlog.Identity{Cluster: 1, Member: 3},
			SegmentSizeBytes: 4096,
		}, raftlog.Snapshot{})
		if err != nil {
			return err
		}
		return log.Close()
	},
	"set-aside": func(fs vfs.FS, args []string) error {
		_, err := SetAside(fs, args[0], args[1], false, time.Time{})
		return err
	},
	"verify": func(fs vfs.FS, args []string) error {
		_, err := Verify(fs, args[0], args[1])
		return err
	},
	"preflight": func(fs vfs.FS, args []string) error {
		_, err := Preflight(fs, args[0], args[1])
		return err
	},
	"read": func(fs vfs.FS, args []string) error { return Copy(fs, args[0], "", "result") },
	"lock": func(fs vfs.FS, args []string) error {
		d := flat(fs, args[0])
		id, err := d.Read()
		_, lockErr := d.LockPair(id, strings.Join(args[1:], ""))
		return errors.Join(err, lockErr)
	},
}

// TestLogHasOneOwner runs scripts after a member has run in data, with --wal-dir wal. Only the
// last step may fail. "start DIR WAL elsewhere" uses other addresses.
func TestLogHasOneOwner(t *testing.T) {
	const kept = "data/.autopilot/set-aside-00010101T000000.000Z"
	const withoutTokens = "never-paired data wal; "
	const copied = withoutTokens + "open-log wal/log; cp data d; "
	const copyFirst = copied + "start d wal elsewhere; open-log wal/log; "
	const restoredAfterUpgrade = copied + "cp wal w; start data wal; open-log wal/log; mv d data; "
	for _, c := range []struct {
		script string
		want   error
	}{
		// Harmless work.
		{"start data wal elsewhere; preflight data wal", nil},
		{"mv data new; start new wal elsewhere", nil},
		{"mv wal w; start data w", nil},
		{"mv data new; mv wal w; start new w", nil},
		{"cp data new; start new wal; start new wal", nil},
		{"cp data d; cp wal w; start data wal; mv d data; mv w wal; start data wal", nil},
		{"cp data d; cp wal w; start d w elsewhere; start data wal; start d w elsewhere", nil},
		{"cp data d; cp wal/log d/log; start data wal; read d; start d - elsewhere", nil},
		{"cp data d; read d; start data wal", nil},
		{"older-release data; start data wal; start data wal", nil},
		{"older-release data; mv data new; start new wal elsewhere", nil},
		{"older-release data; cp data new; start new wal", nil},
		{withoutTokens + "mv data new; start new wal elsewhere; start new wal", nil},
		{copied + "start data wal; open-log wal/log; older-release data; start data wal", nil},
		{restoredAfterUpgrade + "cp w wal; start data wal; start data wal", nil},
		{"cp data d; start data wal; mv d data; rm wal/log/OWNER; start data wal", nil},

		// Copies.
		{"cp data d; start d wal elsewhere", ErrForeignLog},
		{"cp data d; older-release d; start d wal elsewhere", ErrForeignLog},
		{"cp data d; start d -", ErrForeignLog},
		{"cp data d; lock d", ErrForeignLog},
		{"cp data d; start data wal; start d wal", ErrForeignLog},
		{"cp data d; start data wal; read d", ErrForeignLog},
		{"cp data d; start d wal; start data wal", ErrForeignLog},
		{"cp data d; start d wal; rm d; start data wal", ErrLogOutOfStep},
		{"cp data d; start d wal; preflight data wal", ErrForeignLog},
		{"cp data d; set-aside d wal; verify data wal", nil},

		// Without an owner, the first directory to start takes the log, and locks out the other.
		{copyFirst + "start data wal", ErrForeignLog},
		{copyFirst + "start data wal elsewhere", ErrForeignLog},
		{copyFirst + "rm d; start data wal", ErrLogOutOfStep},
		{copyFirst + "rm d; preflight data wal", ErrLogOutOfStep},
		{copyFirst + "rm d; lock data", ErrLogOutOfStep},
		{copyFirst + "rm d; rm wal/log/OWNER; start data wal", nil},
		{copyFirst + "mv data d; start d wal", ErrLogOutOfStep}, // as in a container
		{copied + "start data wal; open-log wal/log; start d wal", ErrForeignLog},
		{"older-release data; cp data d; start d wal; open-log wal/log; start data wal",
			ErrForeignLog},

		// A copy has its own log, and the original is not known.
		{withoutTokens + "cp data d; cp wal w; lock d w", ErrTwoLogs},
		{withoutTokens + "cp data d; cp wal/log d/log; lock d", ErrTwoLogs},
		{"cp data d; cp wal w; mv data hidden; lock d w", ErrTwoLogs},
		{withoutTokens + "cp data d; cp wal/log d/log; read d", nil},
		{withoutTokens + "cp data d; cp wal w; start data wal; lock d w", nil},
		{withoutTokens + "cp wal/log data/log; lock data wal", nil},
		{withoutTokens + "lock data", nil},

		// Only one of the two was restored, or the path has another log.
		{"cp data d; start data wal; start data wal; mv d data; start data wal", nil},
		{"cp data d; start data wal; mv d data; preflight data wal; lock data", nil},
		{restoredAfterUpgrade + "start data wal", nil},
		{"cp data d; start data wal elsewhere; mv d data; start data wal", ErrLogOutOfStep},
		{"cp data d; cp wal w; start data wal; mv data newer; mv d data; mv w wal; " +
			"start data wal; start data wal; mv newer data; start data wal", ErrLogOutOfStep},
		{"cp wal w; start data wal; mv w wal; start data wal", ErrLogOutOfStep},
		{"corrupt wal/log/OWNER; start data wal", ErrLogOutOfStep},
		{"rm wal; other-member wal/log; read data", ErrForeignLog},
		{"rm wal; other-member wal/log; set-aside data wal; start data wal", ErrForeign},
		{"verify empty wal", ErrForeignLog},
		{"start empty wal", ErrForeignLog},

		// set-aside.
		{"set-aside empty wal; verify data wal", nil},
		{"rm data; set-aside data wal; start data wal", nil},
		{"cp data d; start data wal; mv d data; set-aside data wal; start data wal", nil},
		{"mv wal disk; set-aside data wal; mv disk wal; read " + kept, nil},
	} {
		fs := memberFiles(t, "wal")
		err := startOn(fs, "data", "wal", "")
		for step := range strings.SplitSeq(c.script, "; ") {
			if err != nil {
				t.Fatalf("%s: before %q: %v", c.script, step, err)
			}
			words := strings.Fields(step)
			err = pairSteps[words[0]](fs, words[1:])
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.script, err, c.want)
		}
	}
}

// TestSetAsideCompletesACopyWithItsLog repeats set-aside once the log's disk is mounted. That call
// is interrupted after each rename, with the log on the same file system and on another.
func TestSetAsideCompletesACopyWithItsLog(t *testing.T) {
	for _, mount := range []string{"", "wal"} {
		for budget, interrupted := 0, true; interrupted; budget++ {
			fs := &renameFS{FS: memberFiles(t, "wal"), budget: 100, mount: mount}
			move := pairSteps["mv"]
			check(t, startOn(fs, "data", "wal", ""), move(fs, []string{"wal", "disk"}))
			kept, err := SetAside(fs, "data", "wal", false, time.Unix(1, 0))
			check(t, err, move(fs, []string{"disk", "wal"}))

			fs.budget = budget
			_, err = SetAside(fs, "data", "wal", false, time.Unix(2, 0))
			interrupted, fs.budget = err != nil, 100
			_, err = SetAside(fs, "data", "wal", false, time.Unix(3, 0))
			check(t, err, CheckLogUnused(fs, "data", "wal"), Copy(fs, kept, "", "result"))
			check(t, raftlog.Inspect(fs, "result/log", func(raftlog.Record) error { return nil }))
		}
	}
}

// afterEachPowerLoss runs change on a copy of fs, and cuts the power before each of its operations.
// It calls inspect with what the disk has kept of the unsynced changes: nothing, and everything.
func afterEachPowerLoss(t *testing.T, fs vfs.FS, change, inspect func(vfs.FS) error) {
	t.Helper()
	mem := vfs.NewCrashableMem()
	for _, dir := range []string{"data", "wal"} {
		_, err := vfs.Clone(fs, mem, dir, dir, vfs.CloneSync)
		check(t, err, disk.SyncAbove(mem, dir))
	}
	check(t, change(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		for _, percent := range []int{0, 100} {
			cfg := vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rand.New(rand.NewPCG(1, 1))}
			if err := inspect(mem.CrashClone(cfg)); err != nil {
				t.Fatalf("after a power loss before %+v: %v", op, err)
			}
		}
		return nil
	}))))
}

func TestPairSurvivesPowerLoss(t *testing.T) {
	fs := memberFiles(t, "wal")
	start := func(fs vfs.FS) error { return startOn(fs, "data", "wal", "") }
	startAfterRollback := func(fs vfs.FS) error {
		return errors.Join(pairSteps["older-release"](fs, []string{"data"}), start(fs))
	}
	for range 2 { // the first start finds no token
		afterEachPowerLoss(t, fs, start, start)
		afterEachPowerLoss(t, fs, start, startAfterRollback)
		check(t, start(fs))
	}
}

func TestStartCompletesTheMoveOfARestoredLog(t *testing.T) {
	move := func(fs vfs.FS) error { return MoveLog(fs, "data", "wal") }
	afterEachPowerLoss(t, memberFiles(t, ""), move, func(fs vfs.FS) error {
		if err := startOn(fs, "data", "wal", ""); err != nil {
			return err
		}
		return raftlog.Inspect(fs, "wal/log", func(raftlog.Record) error { return nil })
	})
}

func TestFailedReadDecidesNoPair(t *testing.T) {
	fs := memberFiles(t, "wal")
	check(t, startOn(fs, "data", "wal", ""), clone(fs, "data", "copy"))
	for _, want := range []Pairing{Shared, OtherOwner} {
		id, err := ReadIdentity(fs, "copy")
		check(t, err)
		for fault := range faultfs.EachReadFault() {
			got, err := FindPair(fault.On(fs), "copy", id, "")
			if got.Pairing != want && !diskerr.IsTemporary(err) {
				t.Errorf("after %v: got %q and %v, want %q", fault.Err(), got.Pairing, err, want)
			}
		}
		check(t, startOn(fs, "data", "wal", ""))
	}
}

func FuzzOwner(f *testing.F) {
	f.Add(encodeLine(logOwner{Token: "t", DataDir: "/data", Addresses: "http://a"}))
	f.Add(withChecksum([]byte("null")))
	f.Fuzz(func(t *testing.T, file []byte) {
		for _, file := range [][]byte{file, withChecksum(file)} {
			owner, err := decodeOwner(file)
			if err != nil {
				continue
			}
			again, err := decodeOwner(encodeLine(owner))
			if !slices.Equal(encodeLine(again), encodeLine(owner)) || owner.Token == "" {
				t.Errorf("%+v became %+v: %v", owner, again, err)
			}
		}
	})
}

// overlayFS cannot rename the directories of its lower layer.
type overlayFS struct {
	*renameFS
	lower []string
}

func (f overlayFS) Rename(from, to string) error {
	if slices.Contains(f.lower, from) {
		return syscall.EXDEV
	}
	return f.renameFS.Rename(from, to)
}

// TestSetAsideOnOverlayFS permits one rename per call, or all of them.
func TestSetAsideOnOverlayFS(t *testing.T) {
	files := []string{"state/db-000001/1.sst", "state/db-000001/2.sst", "clusters/shop-1.json",
		"clusters/shop-1/a", "clusters/shop-1/b"}
	for _, budget := range []int{1, 100} {
		fs := overlayFS{&renameFS{FS: memberFiles(t, ""), budget: 100},
			[]string{"data/state/db-000001", "data/clusters", "data/clusters/shop-1"}}
		for _, file := range files {
			createFile(t, fs, "data/"+file)
		}
		kept, err := "", io.EOF
		for calls := 0; err != nil && calls < 100; calls++ {
			fs.budget = budget
			kept, err = SetAside(fs, "data", "", true, time.Unix(int64(calls), 0))
		}
		_, damage := Verify(fs, kept, "")
		check(t, err, damage, CheckNew(fs, "data"))
		for _, file := range files {
			if absent(fs, kept+"/"+file) {
				t.Errorf("with %d renames a call, %s is missing:\n%s", budget, file, fs.FS)
			}
		}
	}
}

func TestRollbackSetsAsideOnOverlayFS(t *testing.T) {
	fs := overlayFS{&renameFS{FS: memberFiles(t, ""), budget: 100},
		[]string{"data/member/wal/log", "data/member/snap/kvorum"}}
	d, err := Open(fs, "data")
	check(t, err)
	id, err := d.Read()
	check(t, err)
	_, err = d.MoveIntoMember(id)
	check(t, err)
	paths, err := d.SetAside()
	check(t, err)
	_, err = ReadIdentity(fs, paths[1])
	check(t, err, raftlog.Inspect(fs, paths[0], func(raftlog.Record) error { return nil }))
	for _, dir := range fs.lower {
		if !absent(fs, dir) {
			t.Errorf("%s still exists", dir)
		}
	}
}

func TestListOldCopies(t *testing.T) {
	fs := vfs.NewMem()
	put(t, fs, "data/.autopilot/set-aside-1/", "data/.autopilot/conflict-1/", "data/.autopilot/x",
		"data/before-recovery-1/", "data/before-recovery-2.import/", "data/state/")
	copies, err := ListOldCopies(fs, "data")
	check(t, err)
	replaced := make(map[string]bool)
	for _, c := range copies {
		replaced[c.Name] = c.Replaced
	}
	const want = "map[before-recovery-1:true conflict-1:true set-aside-1:false]"
	if got := fmt.Sprint(replaced); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
