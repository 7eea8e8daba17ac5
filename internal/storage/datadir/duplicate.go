package datadir

import (
	"errors"
	"fmt"
	"strings"

	"github.com/kvorum/kvorum/internal/util/durable"
)

// ErrCopy is returned for a copy of the data directory of a member that is running elsewhere.
var ErrCopy = errors.New("the data directory is a copy of a running member's")

// copyMarker, in the directory of the Raft log, marks a data directory as a copy.
const copyMarker = "COPY"

// MarkCopy records that the member of this directory responds at another address, and returns an
// error that wraps ErrCopy. Without the record, a supervisor would restart the copy until the
// original is briefly down, and the copy would then take its place (invariant R64).
func (d *Dir) MarkCopy(address string) error {
	err := durable.Replace(d.fs, d.copyPath(), strings.NewReader(address+"\n"))
	return errors.Join(d.copyError("the same member is running at "+address), err)
}

// CheckNotCopy returns an error that wraps ErrCopy if MarkCopy has been called.
func (d *Dir) CheckNotCopy() error {
	marked, err := durable.Exists(d.fs, d.copyPath())
	if marked {
		return d.copyError("an earlier start found the same member running at another address")
	}
	return err
}

func (d *Dir) copyPath() string { return d.fs.PathJoin(d.LogPath(), copyMarker) }

func (d *Dir) copyError(evidence string) error {
	return fmt.Errorf("%s: %w: %s. To start a separate cluster with the same data, restore a "+
		"snapshot into a new directory. To move the member, stop it and copy its directory "+
		"again. If the cluster is lost, run \"kvorum recover\" on this copy. If this directory "+
		"is not a copy, stop the other process and delete %s",
		d.path, ErrCopy, evidence, d.copyPath())
}
