package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/storage/restoreplan"
)

func TestImportBumpsRevision(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	file := filepath.Join(t.TempDir(), "backup.db")
	writeSnapshot(t, file, 9)
	const fromClock, rejected = -1, 0
	const peers = "--name a --initial-cluster a=http://10.0.0.1:2380,b=http://10.0.0.2:2380"
	for flags, want := range map[string]int64{
		"":                                     fromClock,
		"--mark-compacted":                     fromClock,
		peers:                                  1_000_000_010,
		"--bump-revision 0":                    10,
		"--mark-compacted=false":               10,
		"--bump-revision 100":                  110,
		"--bump-revision 100 --mark-compacted": 110,
		"--bump-revision -1":                   rejected,
		"--bump-revision 0 --mark-compacted":   rejected,
		"--bump-revision 1 --mark-compacted=false": rejected,
	} {
		began := restoreplan.ClockRevision(time.Now())
		dir := filepath.Join(t.TempDir(), "data")
		r := runLine(t, "", append([]string{
			"snapshot", "restore", file, "--data-dir", dir, "-o", "json",
		}, strings.Fields(flags)...)...)
		if want == rejected {
			if r.status != exitUsage {
				t.Errorf("%s: %+v", flags, r)
			}
			continue
		}
		var got struct {
			Revision  int64
			Compacted int64 `json:"compact_revision"`
		}
		err := json.Unmarshal([]byte(r.out), &got)
		if want == fromClock {
			want = max(began, got.Revision)
		}
		bumped := want != 10
		if err != nil || got.Revision != want || bumped != (got.Compacted == want) ||
			bumped == strings.Contains(r.errOut, "issued again") {
			t.Errorf("%s: %+v", flags, r)
		}
	}
}
