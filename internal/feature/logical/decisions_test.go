package logical

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/faultfs"
)

func TestPlacementSpreadsZonesMembersAndLeaders(t *testing.T) {
	var machines []*machineStatus
	for i, zone := range []string{"a", "a", "b", "b", "c", "c", "c", "c"} {
		machines = append(machines, &machineStatus{name: fmt.Sprint("m", i), Zone: zone})
	}
	machines[6].err = errors.New("down")
	entries, members, leaders := map[uint64]*Entry{}, map[string]int{}, map[string]int{}
	for id := range uint64(12) {
		p := newPlanner(newView(entries, []string{"m7"}), machines, new(Entry), 0)
		chosen, err := p.choose(nil, 3)
		if err != nil {
			t.Fatal(err)
		}
		zones := map[string]bool{}
		for _, name := range chosen {
			zones[p.zones[name]] = true
			members[name]++
		}
		if leaders[chosen[0]]++; len(zones) != 3 {
			t.Errorf("%v are not in three zones", chosen)
		}
		entries[id+1] = &Entry{ID: id + 1, Phase: active, Machines: chosen}
	}
	for _, s := range machines[:6] {
		if members[s.name] != 6 || leaders[s.name] != 2 {
			t.Errorf("members %v, leaders %v", members, leaders)
		}
	}
	_, err := newPlanner(newView(entries, []string{"m7"}), machines, new(Entry), 0).choose(nil, 7)
	if !strings.Contains(fmt.Sprint(err), "m6 does not respond; m7 is drained") {
		t.Errorf("seven replicas: %v", err)
	}
}

func TestMachineWithoutTheArchive(t *testing.T) {
	leader := clusterStatus{Member: &clusterspb.LogicalMember{
		Id: 1, Machine: "m2", Role: roleLeader, Settled: true, HasLeader: true, Ready: true,
	}}
	machines := []*machineStatus{
		{name: "m1", Archives: true}, {name: "m2", Clusters: map[uint64]clusterStatus{1: leader}},
	}
	err := newPlanner(newView(nil, nil), machines, new(Entry), 0).check([]string{"m2"}, nil)
	if !strings.Contains(fmt.Sprint(err), "m2 runs without the --archive") {
		t.Errorf("a move to the machine: %v", err)
	}
	c := new(clusterspb.LogicalCluster)
	factsOf(&Entry{ID: 1, Phase: active, Machines: []string{"m2"}}, machines).Describe(c)
	if c.State != clusterspb.StateDegraded {
		t.Errorf("a cluster that it leads is %s: %q", c.State, c.Problems)
	}
}

func TestMachineBehindAFaultyLinkIsNotToBeStarted(t *testing.T) {
	for cutOff, want := range map[bool]string{false: "start the", true: "repair the network"} {
		machines := []*machineStatus{{name: "m1", err: errors.New("timeout"), cutOff: cutOff}}
		e := &Entry{ID: 1, Name: "shop", Phase: active, Machines: []string{"m1"}}
		all := factsOf(e, machines).Findings()
		if !slices.ContainsFunc(all, func(f health.Finding) bool {
			return f.Code == health.CopyMissing && strings.Contains(f.Remedy, want)
		}) {
			t.Errorf("want %q, got %#v", want, all)
		}
	}
}

func TestTooManyClusters(t *testing.T) {
	entries := make(map[uint64]*Entry)
	for id := range uint64(MaxClusters) {
		entries[id+1] = &Entry{ID: id + 1, Name: fmt.Sprint(id), Phase: active, Port: 1}
	}
	next := &Entry{Name: "next"}
	if err := newView(entries, nil).checkFree(next); !isRejection(err) {
		t.Errorf("at the limit: %v", err)
	}
	entries[1].Phase = deleted
	if err := newView(entries, nil).checkFree(next); err != nil {
		t.Errorf("after a deletion: %v", err)
	}
}

func TestErasingNeedsEveryCopyToAgree(t *testing.T) {
	now := time.Now()
	e := &Entry{ID: 1, Version: 3, Phase: deleted, KeepUntil: now, Machines: []string{"m1"}}
	report := func(name string, version uint64, clock time.Duration) *machineStatus {
		return &machineStatus{
			name: name, Now: now.Add(clock),
			Clusters: map[uint64]clusterStatus{1: {Version: version}},
		}
	}
	down := errors.New("down")
	for i, c := range []struct {
		machines []*machineStatus
		want     bool
	}{
		{[]*machineStatus{report("m1", 3, 1), {name: "m2", err: down}}, true},
		{[]*machineStatus{{name: "m1", err: down}, report("m2", 3, 1)}, false},
		{[]*machineStatus{report("m2", 3, 1)}, false},
		{[]*machineStatus{report("m1", 3, 1), report("m2", 4, 1)}, false},
		{[]*machineStatus{report("m1", 3, 1), report("m2", 3, -1)}, false},
	} {
		if got := mayPurge(e, c.machines, nil); got != c.want {
			t.Errorf("case %d: got %t", i, got)
		}
		if !c.want && mayPurge(e.movedTo([]string{"m2"}), c.machines, nil) {
			t.Errorf("case %d: purged during a move away from m1", i)
		}
	}
	again := e.in(deleted)
	again.KeepUntil = now.Add(time.Hour)
	erases := func(old, next *Entry) bool {
		return stored{Entry: old}.receive(next, true, now).erase
	}
	if next := e.in(purged); !erases(e, next) || erases(e.in(active), next) ||
		erases(again, next) || erases(e, e) {
		t.Error("only a machine that saw the same deletion may erase")
	}
}

// A machine that is partitioned, or starts from an old copy of its disk, accepts writes until it
// receives the deletion.
func TestRetentionStartsWhenTheMachineStops(t *testing.T) {
	now, disk := time.Now(), files{vfs.NewMem(), "clusters"}
	e := &Entry{
		ID: 1, Name: "a", Machines: []string{"m1"}, Phase: deleted, Keep: time.Hour,
		KeepUntil: now.Add(-time.Hour),
	}
	if new(observation).checkKept([]*Entry{e}, "m1") == nil {
		t.Error("the machine may be removed before it has received the deletion")
	}
	for _, hasData := range []bool{true, false} {
		saveErr := disk.save(stored{Entry: e.in(active)}.receive(e, hasData, now))
		s, err := disk.read(disk.clusterDir(e) + ".json")
		if err = errors.Join(saveErr, err); err != nil {
			t.Fatal(err)
		}
		s = s.receive(e, hasData, now.Add(time.Minute)) // as after --release-names
		r := &runner{env: env{files: disk}}
		r.entry.Store(&s)
		r.progress.Store(new(progress))
		status := &machineStatus{name: "m1", Now: now, Clusters: map[uint64]clusterStatus{}}
		status.Clusters[e.ID] = r.status()
		if got := mayPurge(e, []*machineStatus{status}, nil); got == hasData {
			t.Errorf("with data %t: mayPurge = %t", hasData, got)
		}
		if got := s.receive(e.in(purged), hasData, now).erase; got == hasData {
			t.Errorf("with data %t: erased at once = %t", hasData, got)
		}
		if !s.receive(e.in(purged), hasData, now.Add(e.Keep)).erase {
			t.Errorf("with data %t: not erased after the retention", hasData)
		}
	}
}

func TestFailureOfADatabaseIsConfined(t *testing.T) {
	var cfg member.Config
	fatal, failure := confineFailure(&cfg), errors.New("disk failure")
	if !unlessFatal(fatal, func() {}) {
		t.Error("failed without a cause")
	}
	if unlessFatal(fatal, func() { cfg.Store.Fatal(failure); t.Error("Fatal returned") }) {
		t.Error("the failure was not reported")
	}
}

// TestReadErrorKeepsTheMachinesCopy has a machine whose records are newer than the catalog's.
func TestReadErrorKeepsTheMachinesCopy(t *testing.T) {
	for fault := range faultfs.EachReadFault() {
		disk := files{vfs.NewMem(), "clusters"}
		old := Entry{ID: 7, Name: "a", Phase: active, Machines: []string{"m1"}, Version: 1}
		recovered := old
		recovered.Version++
		if err := errors.Join(disk.save(stored{Entry: &recovered, pending: true}),
			disk.saveJSON(disk.drainsPath(), drainList{2, []string{"m2"}})); err != nil {
			t.Fatal(err)
		}
		c := &catalog{published: func(*view) {}}
		c.log = slog.New(slog.DiscardHandler)
		// A failed read is repeated, so the error must last until the catalog is loaded.
		lasting := errorfs.InjectorFunc(func(op errorfs.Op) error {
			if err := fault.Err(); err != nil && strings.Contains(err.Error(), op.Path) {
				return err
			}
			return nil
		})
		c.files = files{errorfs.Wrap(fault.On(disk.fs), lasting), disk.dir}
		if c.load() != nil {
			continue // the machine does not start
		}
		c.files = disk
		take := func() error {
			return errors.Join(c.takeLocked(old.ID, encode(&old)),
				c.takeLocked(drainedRecord, encode(drainList{Version: 1})))
		}
		if err := take(); errors.Is(err, errUnread) != (fault.Err() != nil) {
			t.Errorf("%v: before the file is read again: %v", fault.Err(), err)
		}
		reread := c.rereadLocked()
		if err := take(); err != nil || !c.stored[old.ID].pending || c.ownDrains.Version != 2 ||
			c.isContested(old.ID) != slices.Contains(reread, old.ID) {
			t.Errorf("%v: %v, with %+v and %+v", fault.Err(), err, c.stored, c.ownDrains)
		}
		c.problems.Range(func(_, problem any) bool {
			t.Errorf("%v: the problem remains: %v", fault.Err(), problem)
			return true
		})
	}
}

func FuzzEntryFile(f *testing.F) {
	disk := files{vfs.NewMem(), "clusters"}
	e := &Entry{ID: 7, Name: "a", Phase: active, Machines: []string{"<m1>"}}
	if err := disk.save(stored{Entry: e}); err != nil {
		f.Fatal(err)
	}
	if all, unreadable, err := disk.load(); err != nil || len(unreadable) > 0 ||
		!slices.Equal(all[0].Machines, e.Machines) {
		f.Fatal(all, unreadable, err)
	}
	f.Add([]byte(encode(entryFile{Entry: []byte(encode(e))})))
	f.Add([]byte(encode(e)))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = decodeEntryFile(data)
		if e, err := decodeEntry(data); err == nil && strings.ContainsAny(e.dirName(), `/\.`) {
			t.Errorf("the directory %q is not a plain name", e.dirName())
		}
	})
}

func FuzzForwardHeader(f *testing.F) {
	f.Add([]byte("\x00\x0f{\"cluster\":\"1\"}more"))
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(data)
		if _, err := readForwardHeader(r); err == nil &&
			len(data)-r.Len() != 2+int(data[0])<<8+int(data[1]) {
			t.Error("read bytes of the client")
		}
	})
}

// TestRecoveredClusterWaitsForTheCatalog starts a machine whose restored root has no quorum.
func TestRecoveredClusterWaitsForTheCatalog(t *testing.T) {
	fs := vfs.NewMem()
	e := &Entry{ID: 2, Version: 9, Name: "a", Phase: deleted, Machines: []string{"m"}}
	if err := (files{fs, "d/clusters"}).save(stored{Entry: e, pending: true}); err != nil {
		t.Fatal(err)
	}
	m, err := Open(Config{Root: member.Config{FS: fs, DataDir: "d", Logger: slog.Default()}})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if m.Start(nil); m.runners.runner(e.ID) != nil {
		t.Fatal("the cluster runs before the catalog has its entry")
	}
	for _, version := range []uint64{8, 9} {
		record := *e
		record.Version = version
		err := m.catalog.takeLocked(e.ID, encode(record))
		if pending := m.catalog.stored[e.ID].pending; err != nil || pending != (version == 8) {
			t.Errorf("after version %d: pending is %t, %v", version, pending, err)
		}
	}
}
