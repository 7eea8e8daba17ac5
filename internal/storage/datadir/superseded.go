package datadir

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// supersededFile lists the copies in keptDir after which another member has served clients from the
// data directory, one name per line. Like keptDir, it starts with a dot, so it survives "rm DIR/*".
const supersededFile = ".superseded"

// MarkSuperseded records that the member in the data directory at path serves clients, so every
// copy that was set aside before lacks its writes.
func MarkSuperseded(fs vfs.FS, path string) error {
	copies, err := listCopies(fs, fs.PathJoin(path, keptDir), "")
	if err != nil {
		return err
	}
	var names []string
	for _, c := range copies {
		names = append(names, c.Name)
	}
	slices.Sort(names)
	recorded, err := readSuperseded(fs, path)
	if err != nil || slices.Equal(names, recorded) {
		return err
	}
	text := strings.Join(names, "\n") + "\n"
	return disk.Replace(fs, fs.PathJoin(path, supersededFile), strings.NewReader(text))
}

func readSuperseded(fs vfs.FS, path string) (names []string, err error) {
	f, err := fs.Open(fs.PathJoin(path, supersededFile))
	if diskerr.IsAbsent(err) {
		return nil, nil
	}
	var text []byte
	if err == nil {
		defer f.Close()
		text, err = io.ReadAll(io.LimitReader(f, maxIdentityBytes))
	}
	if err != nil {
		return nil, fmt.Errorf("failed to read which old copies are superseded: %w", err)
	}
	return strings.Fields(string(text)), nil
}
