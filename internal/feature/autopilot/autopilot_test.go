package autopilot

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
)

type request = bootstrap.RepairRequest

const newID = 9

// threeMembers returns a cluster in which member 3, named c, has lost its data, and its request.
func threeMembers() (Cluster, request) {
	c := Cluster{
		ID: 7, Active: []group.MemberID{1, 2}, Healthy: []group.MemberID{1, 2},
		Interval: time.Minute, Now: time.Unix(1e9, 0),
	}
	c.Table.ConfigIndex, c.Table.Config.Voters = 5, []group.MemberID{1, 2, 3}
	for i, name := range []string{"a", "b", "c"} {
		c.Table.Rows = append(c.Table.Rows, store.Member{
			ID: group.MemberID(i + 1), Name: name, PeerURLs: []string{"http://" + name}, Disk: name,
		})
	}
	location := command.Location{Member: 3, DataDir: "/mnt/disk/data", DataMount: "/mnt/disk"}
	c.State.Locations = []command.Location{location}
	return c, request{Name: "c", Empty: true, Reason: "empty", Location: location, FreeBytes: -1}
}

// addLearner adds member 4 as the replacement of another member.
func addLearner(c *Cluster, replaces group.MemberID, disk string) {
	m := c.Table.Rows[replaces-1]
	m.ID, m.IsLearner, m.AutoPromote, m.Replaces, m.Disk = 4, true, true, replaces, disk
	c.Table.Rows = append(c.Table.Rows, m)
}

func plan(c Cluster, r request) (group.MemberID, error) {
	id, _, err := c.Plan(At(c.Table, c.Table.Rows[2]), r, newID)
	return id, err
}

func TestReplacementPlan(t *testing.T) {
	twoMembers := func(c *Cluster) {
		c.Table.Config.Voters, c.Healthy = []group.MemberID{1, 3}, []group.MemberID{1}
	}
	for name, tc := range map[string]struct {
		change func(*Cluster, *request)
		id     group.MemberID
		err    error
	}{
		"healthy quorum": {func(*Cluster, *request) {}, newID, nil},
		"no leader":      {func(c *Cluster, _ *request) { c.Healthy = nil }, 0, ErrNoQuorum},
		"second damaged": {
			func(c *Cluster, _ *request) { c.Healthy = c.Healthy[:1] }, 0, ErrNoQuorum,
		},
		"two members": {func(c *Cluster, _ *request) { twoMembers(c) }, 0, ErrNoQuorum},
		"two members and a witness": {func(c *Cluster, _ *request) {
			twoMembers(c)
			c.Table.Config.Witness = 99
		}, newID, nil},
		"only copy of writes with a witness": {func(c *Cluster, _ *request) {
			twoMembers(c)
			c.Table.Config.Witness, c.EngagedBy = 99, 3
		}, 0, ErrNoQuorum},
		"still alive": {
			func(c *Cluster, _ *request) { c.Active = append(c.Active, 3) }, 0, ErrAlive,
		},
		"other name": {func(_ *Cluster, r *request) { r.Name = "x" }, 0, ErrMismatch},
		"other path": {func(_ *Cluster, r *request) { r.Location.DataDir = "/x" }, 0, ErrMismatch},
		"other log":  {func(_ *Cluster, r *request) { r.Location.LogDir = "/x" }, 0, ErrMismatch},
		"unmounted": {
			func(_ *Cluster, r *request) { r.Location.DataMount = "/" }, 0, ErrMismatch,
		},
		"mounts unreadable": {
			func(_ *Cluster, r *request) { r.Location.DataMount = "" }, 0, ErrMismatch,
		},
		"new disk": {
			func(_ *Cluster, r *request) { r.Location.DataMount = "/mnt/disk/data" }, newID, nil,
		},
		"other cluster": {func(_ *Cluster, r *request) { r.Cluster = 8 }, 0, ErrMismatch},
		"other member":  {func(_ *Cluster, r *request) { r.Member = 2 }, 0, ErrMismatch},
		"full disk": {
			func(_ *Cluster, r *request) { r.FreeBytes = spareBytes - 1 }, 0, ErrNoSpace,
		},
		"too many kept": {func(_ *Cluster, r *request) { r.Kept = MaxKept }, 0, ErrNoSpace},
		"first start": {
			func(c *Cluster, _ *request) { c.Table.Rows[2].Disk = "" }, 0, ErrFirstStart,
		},
		"other replacement": {
			func(c *Cluster, _ *request) { addLearner(c, 2, "") }, 0, ErrInProgress,
		},
		"repeated grant": {func(c *Cluster, _ *request) { addLearner(c, 3, "") }, 4, nil},
		"learner wiped":  {func(c *Cluster, _ *request) { addLearner(c, 3, "d") }, newID, nil},
		"learner unmounted": {func(c *Cluster, r *request) {
			addLearner(c, 3, "d")
			c.State.Last, r.Location.DataMount = store.Replacement{Old: 3, New: 4}, "/"
		}, 0, ErrMismatch},
		"learner failed before it published": {func(c *Cluster, r *request) {
			addLearner(c, 3, "")
			r.Empty, r.Member = false, 4
		}, newID, nil},
	} {
		c, r := threeMembers()
		tc.change(&c, &r)
		if id, err := plan(c, r); id != tc.id || !errors.Is(err, tc.err) {
			t.Errorf("%s: got %d, %v, want %d, %v", name, id, err, tc.id, tc.err)
		}
	}
}

func TestFailedReplacementStillReplacesTheVoter(t *testing.T) {
	c, r := threeMembers()
	addLearner(&c, 3, "d")
	_, change, err := c.Plan(At(c.Table, c.Table.Rows[2]), r, newID)
	if err != nil || change.If != 5 || !slices.Equal(change.Remove, []group.MemberID{4}) ||
		change.New[0].Replaces != 3 || !change.New[0].AutoPromote {
		t.Errorf("got %+v, %v", change, err)
	}
}

func TestReplacementsAreRateLimited(t *testing.T) {
	c, r := threeMembers()
	c.Interval = time.Second
	var waits []int
	for range 12 {
		began := c.Now
		_, err := plan(c, r)
		for ; errors.Is(err, ErrRateLimited); _, err = plan(c, r) {
			c.Now = c.Now.Add(time.Second)
		}
		_, change, err := c.Plan(c.Table.Rows[2:], r, newID)
		if err != nil {
			t.Fatal(err)
		}
		c.State.Last = change.Autopilot.Replacement
		waits = append(waits, int(c.Now.Sub(began).Seconds()))
	}
	if want := []int{0, 1, 1, 2, 4, 8, 16, 32, 64, 128, 128, 128}; !slices.Equal(waits, want) {
		t.Errorf("waited %v seconds, want %v", waits, want)
	}
	if c.wait("b") != time.Second {
		t.Errorf("another member waits %v", c.wait("b"))
	}
	c.Now = c.Now.Add(-24 * time.Hour)
	if _, err := plan(c, r); err != nil {
		t.Errorf("after a replacement by a member whose clock was a day ahead: %v", err)
	}
}

func TestQuotaFor(t *testing.T) {
	q := QuotaFor("a", Report{DiskBytes: 8 << 30, MachineBytes: 16 << 30})
	if q.Bytes != 2<<30 || !strings.Contains(q.Reason, "a has 8.0 GiB of disk") {
		t.Errorf("got %+v", q)
	}
	q = QuotaFor("b", Report{DiskBytes: 80 << 30, BudgetBytes: 512 << 20, MachineBytes: 1 << 20})
	if q.Bytes != 1<<30 || !strings.Contains(q.Reason, "b has 512.0 MiB of memory budget") {
		t.Errorf("got %+v", q)
	}
	onDisk := Report{DiskBytes: 80 << 30, BudgetBytes: 512 << 20, DiskIndex: true}
	if q := QuotaFor("b", onDisk); q.Bytes != 20<<30 {
		t.Errorf("with a disk index: %+v", q)
	}
	onDisk.DiskBytes = 0
	if QuotaFor("b", onDisk).Bytes != 1<<30 {
		t.Error("a member whose disk is unknown has no limit")
	}
	if QuotaFor("c", Report{DiskBytes: 1}).Bytes != MinQuotaBytes ||
		QuotaFor("unknown", Report{}).Bytes != 0 {
		t.Error("a known quota must have the minimum, and an unknown one must be 0")
	}
}

func TestQuotaAllowsExistingData(t *testing.T) {
	for name, c := range map[string]struct{ planned, current, size, free, want int64 }{ // in MiB
		"small database":      {250, 2048, 10, 1000, 250},
		"migrated database":   {150, 2048, 160, 500, 320},
		"that has grown":      {150, 320, 300, 360, 320},
		"little free space":   {80, 2048, 160, 264, 260},
		"full disk":           {50, 320, 160, 40, 240},
		"disk that was grown": {1000, 320, 300, 3700, 1000},
	} {
		usage := Usage{QuotaBytes: c.current << 20, SizeBytes: c.size << 20}
		got := Quota{Bytes: c.planned << 20}.allowing(usage, c.free<<20)
		if got.Bytes != c.want<<20 {
			t.Errorf("%s: got %d MiB, want %d", name, got.Bytes>>20, c.want)
		}
	}
}

func TestShortDiskCompactsOnlyALargeHistory(t *testing.T) {
	for historyBytes, want := range map[int64]bool{5 << 20: false, 50 << 20: true} {
		for _, quotaBytes := range []int64{-1, 2 << 30} {
			u := Usage{QuotaBytes: quotaBytes, SizeBytes: 100 << 20, HistoryBytes: historyBytes}
			if _, due := u.onShortDisk().Compaction(); due != want {
				t.Errorf("%v: a compaction is due: %v", u, due)
			}
		}
	}
}

func TestMinorityDoesNotLimitTheQuota(t *testing.T) {
	for name, c := range map[string]struct {
		limits        []int64 // of the voters; 0 if one does not respond
		witness       group.MemberID
		current, want int64 // want is 0 if the quota stays
	}{
		"first":                   {[]int64{900, 1000, 10}, 0, 0, 900},
		"first without a quorum":  {[]int64{900, 0, 0}, 0, 0, 0},
		"one disk fills":          {[]int64{1000, 1000, 10}, 0, 1000, 0},
		"one fills, one is down":  {[]int64{1000, 0, 10}, 0, 1000, 0},
		"two disks fill":          {[]int64{1000, 20, 10}, 0, 1000, 20},
		"the full one is stopped": {[]int64{1000, 1000, 0}, 0, 10, 1000},
		"one large disk":          {[]int64{5000, 0, 1000}, 0, 1000, 0},
		"small change":            {[]int64{1050, 1050, 950}, 0, 1000, 0},
		"two of five":             {[]int64{10, 10, 1000, 1000, 1000}, 0, 1000, 0},
		"pair":                    {[]int64{1000, 10}, 0, 1000, 10},
		"pair with a witness":     {[]int64{1000, 10}, 99, 1000, 0},
	} {
		config := group.Configuration{Witness: c.witness, Learners: []group.MemberID{50}}
		limits := map[group.MemberID]Quota{50: {Bytes: 1}}
		for i, limit := range c.limits {
			config.Voters = append(config.Voters, group.MemberID(i+1))
			limits[group.MemberID(i+1)] = Quota{Bytes: limit}
		}
		got, changed := NextQuota(config, limits, c.current)
		if changed != (c.want != 0) || changed && got.Bytes != c.want {
			t.Errorf("%s: got %d, %t, want %d", name, got.Bytes, changed, c.want)
		}
	}
}

// TestContainerVolumes starts a member whose /data is a volume, with different mounts on the host.
func TestContainerVolumes(t *testing.T) {
	location := func(root string) command.Location {
		return command.Location{Member: 3, DataDir: "/data", DataMount: "/data", DataSource: root}
	}
	for name, tc := range map[string]struct {
		was, now string
		err      error
	}{
		"emptied":               {"/kvorum", "/kvorum", nil},
		"new block volume":      {"/", "/", nil},
		"new local volume":      {"/opt/volumes/pvc-1", "/opt/volumes/pvc-2", nil},
		"host disk unmounted":   {"/kvorum", "/mnt/disk/kvorum", ErrMismatch},
		"whole disk unmounted":  {"/", "/data", ErrMismatch},
		"driver failed to bind": {"/", "/var/lib/kubelet/pods/1/volumes/csi/mount", ErrMismatch},
	} {
		c, r := threeMembers()
		c.State.Locations[0], r.Location = location(tc.was), location(tc.now)
		if _, err := plan(c, r); !errors.Is(err, tc.err) {
			t.Errorf("%s: got %v, want %v", name, err, tc.err)
		}
	}
}

// TestOverwritesNeverExhaustTheQuota checks, for every size of the current keys up to 97% of the
// quota, that a compaction makes room at the quota, and keeps the safe minimum.
func TestOverwritesNeverExhaustTheQuota(t *testing.T) {
	const quota = 1000
	for live := int64(0); live <= 970; live++ {
		u := Usage{QuotaBytes: quota, SizeBytes: quota - 1, HistoryBytes: quota - 1 - live}
		if _, _, ok := u.shortfall(); ok || u.HasSpace() != (live <= 900) {
			t.Fatalf("%+v: a shortfall: %t, space: %t", u, ok, u.HasSpace())
		}
		u.SizeBytes++
		u.HistoryBytes++
		needed, wanted, ok := u.shortfall()
		if kept := u.HistoryBytes - wanted; !ok || needed != 1 || kept < u.HistoryBytes/2 {
			t.Fatalf("%+v needs %d and keeps %d", u, needed, kept)
		}
	}
}

func TestQuotaDoesNotFallBelowTheHistory(t *testing.T) {
	deleted := Usage{QuotaBytes: 320 << 20, SizeBytes: 160 << 20, HistoryBytes: 160 << 20}
	got := Quota{Bytes: 50 << 20}.allowing(deleted, 40<<20)
	if got.Bytes <= deleted.SizeBytes {
		t.Errorf("got %d MiB", got.Bytes>>20)
	}
}
