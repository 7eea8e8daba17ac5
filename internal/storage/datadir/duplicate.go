package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// ErrCopy is returned for a copy of the data directory of a member that is running elsewhere.
var ErrCopy = errors.New("the data directory is a copy of a running member's")

// copyMarker, in the directory of the Raft log, marks a data directory as a copy.
const copyMarker = "COPY"

// MarkCopy records that the member of this directory responds at another address, and returns an
// error that wraps ErrCopy. Without the record, a supervisor would restart the copy until the
// original is briefly down, and the copy would then take its place (invariant R64).
// remedy, if not empty, replaces the general advice in the error.
func (d *Dir) MarkCopy(address, remedy string) error {
	err := disk.Replace(d.fs, d.copyPath(), strings.NewReader(address+"\n"))
	return errors.Join(d.copyError("the same member is running at "+address, remedy), err)
}

// CheckNotCopy returns an error that wraps ErrCopy if MarkCopy has been called.
func (d *Dir) CheckNotCopy(remedy string) error {
	marked, err := disk.Exists(d.fs, d.copyPath())
	if marked {
		return d.copyError("an earlier start found the same member running at another address",
			remedy)
	}
	return err
}

func (d *Dir) copyPath() string { return d.fs.PathJoin(d.LogPath(), copyMarker) }

func (d *Dir) copyError(evidence, remedy string) error {
	return fmt.Errorf("%s: %w: %s. %s", d.path, ErrCopy, evidence, cmp.Or(remedy,
		"To start a separate cluster with the same data, restore a snapshot into a new "+
			"directory. To move the member, stop it and copy its directory again. If the "+
			"cluster is lost, run \"kvorum recover\" on this copy. If this directory is not a "+
			"copy, stop the other process and delete "+d.copyPath()))
}
