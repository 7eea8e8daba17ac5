package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
)

func TestImportBumpsRevision(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	file := filepath.Join(t.TempDir(), "backup.db")
	writeSnapshot(t, file, 9)
	for flags, want := range map[string]int64{
		"":                                     10,
		"--bump-revision 100":                  110,
		"--bump-revision 100 --mark-compacted": 110,
		"--mark-compacted":                     1_000_000_010,
		"--bump-revision -1":                   0,
		"--bump-revision 1 --mark-compacted=false": 0,
	} {
		dir := filepath.Join(t.TempDir(), "data")
		r := runLine(t, "", append([]string{
			"snapshot", "restore", file, "--data-dir", dir, "-o", "json",
		}, strings.Fields(flags)...)...)
		if want == 0 {
			if r.status != exitUsage {
				t.Errorf("%s: %+v", flags, r)
			}
			continue
		}
		var got struct {
			Revision  int64
			Compacted int64 `json:"compact_revision"`
		}
		bumped := flags != ""
		if err := json.Unmarshal([]byte(r.out), &got); err != nil || got.Revision != want ||
			bumped != (got.Compacted == want) ||
			bumped == strings.Contains(r.errOut, "--bump-revision") {
			t.Errorf("%s: %+v", flags, r)
		}
	}
}
