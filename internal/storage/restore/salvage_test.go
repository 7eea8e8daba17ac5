package restore

import (
	"bytes"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/disk"
)

// corrupt flips a bit of text in every file below path that contains it.
func corrupt(t *testing.T, fs vfs.FS, path, text string) {
	info, err := fs.Stat(path)
	if must(t, err); info.IsDir() {
		names, _ := fs.List(path)
		for _, name := range names {
			corrupt(t, fs, fs.PathJoin(path, name), text)
		}
		return
	}
	f, err := fs.Open(path)
	must(t, err)
	data, err := io.ReadAll(f)
	must(t, err, f.Close())
	if at := bytes.Index(data, []byte(text)); at >= 0 {
		data[at] ^= 1
		must(t, disk.Replace(fs, path, bytes.NewReader(data)))
	}
}

func TestSalvageReportsWhatTheLogCannotReplace(t *testing.T) {
	padding := make([]byte, 8<<10) // incompressible, so that each value fills a block
	_, _ = rand.NewChaCha8([32]byte{}).Read(padding)
	const intact, doubtful = "No current value is lost", "MAY BE LOST"
	for _, c := range []struct {
		database, log string // the corrupt values
		founders      bool
		keys          int
		want          string // empty for an error
	}{
		{"none", "none", false, 4, intact},
		{"none", "second", true, 4, intact},
		{"none", "unapplied", false, 2, doubtful},
		{"second", "none", false, 4, intact},
		{"second", "none", true, 4, intact},
		{"second", "second", false, 3, doubtful},
		{"second", "second", true, 0, ""},
	} {
		m := bootstrap(t)
		m.write(put("a", "first"+string(padding)))
		m.write(put("b", "second"+string(padding)))
		m.write(put("a", "third"+string(padding)))
		m.append(put("c", "unapplied"))
		m.append(put("d", "last"))
		must(t, m.close())
		fs, source := m.Store.FS, Salvage{Directory: Directory{Path: m.DataDir}}
		corrupt(t, fs, m.Store.Dir, c.database+string(padding[:8]))
		corrupt(t, fs, m.Identity().LogPath(fs, m.DataDir), c.log)
		if c.founders {
			source.Founders = founders
		}
		j := &Job{Plan: restoreplan.New(), Source: source}
		if err := j.DryRun(t.Context(), options(fs, "new")); (err != nil) != (c.want == "") {
			t.Fatalf("%+v: error %v", c, err)
		} else if err != nil {
			continue
		}
		var out strings.Builder
		j.Plan.Print(&out)
		plan := out.String()
		if j.Plan.Stores[0].Contents.Keys != c.keys || !strings.Contains(plan, c.want) ||
			strings.Contains(plan, "LOST") == (c.want == intact) ||
			strings.Contains(plan, "incomplete data") != (c.keys == 3) ||
			!strings.Contains(plan, "No witness or archive is fenced") ||
			len(j.Plan.Warnings) > 0 || j.Highest.Term > formerTerm+maxLostTerms {
			t.Errorf("%+v: term %d, plan:\n%s", c, j.Highest.Term, plan)
		}
	}
}
