package memberops

import (
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
)

// TestArchiveLine checks that the writer's report takes precedence and that problems are shown.
func TestArchiveLine(t *testing.T) {
	now := time.Date(2026, 12, 20, 14, 3, 9, 0, time.UTC)
	to := now.Add(-2 * time.Second)
	row := func(a memberspb.Archive) Status {
		resp := new(pb.StatusResponse)
		memberspb.SetArchive(resp, a)
		got, ok := memberspb.ArchiveOf(resp)
		if !ok {
			t.Fatalf("%+v did not survive encoding", a)
		}
		return Status{Archive: &got}
	}
	const empty = "archive: no restore point for the current data yet; existing backups are kept"
	old := row(memberspb.Archive{To: to.Add(-time.Hour)})
	for want, rows := range map[string][]Status{
		"": {{}},
		"archive: restorable to 2026-12-20T14:03:07Z, 2s ago; " +
			"last restore test passed 5h0m0s ago": {
			{}, old, row(memberspb.Archive{
				Writes: true, To: to, Tried: now.Add(-5*time.Hour - 3*time.Second),
			}),
			row(memberspb.Archive{To: now}),
		},
		"archive: restorable to 2026-12-20T14:03:07Z, 2s ago; no member is currently writing to " +
			"it": {
			old, row(memberspb.Archive{To: to}),
		},
		"archive: restorable to 2026-12-20T14:03:07Z, 2s ago; PROBLEM: no member is writing to " +
			"the archive because the leader, c, runs without --archive: restart it with the same " +
			"--archive as the other members": {
			row(memberspb.Archive{To: to}), {Name: "c", Role: "leader", Kvorum: "0.1.0"},
		},
		empty: {{}, row(memberspb.Archive{})},
		"archive: not read since the member started, so its restore points are unknown": {
			row(memberspb.Archive{Writes: true, Unread: true}),
		},
		empty + "; PROBLEM: full": {
			row(memberspb.Archive{Writes: true, Problem: "full", Tried: to}),
		},
		empty + "; PROBLEM: no member is writing to the archive because the " +
			"leader, c, runs without --archive: restart it with the same --archive as the other " +
			"members": {
			row(memberspb.Archive{}), {Name: "c", Role: "leader", Kvorum: "0.1.0"},
		},
		"archive: restorable to 2026-12-20T14:03:07Z, 2s ago; PROBLEM: member b: wrong key": {
			row(memberspb.Archive{Writes: true, To: to}),
			{Name: "b", Archive: &memberspb.Archive{Problem: "wrong key"}},
		},
	} {
		if got := assessRows(rows).ArchiveLine(now); got != want {
			t.Errorf("got  %q\nwant %q", got, want)
		}
		if got := assessRows(rows).Findings.Healthy(); got == strings.Contains(want, "PROBLEM") {
			t.Errorf("Healthy is %v for %q", got, want)
		}
	}
}
