package datadir

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/testutil/faultfs"
	"github.com/kvorum/kvorum/internal/util/disk"
)

func TestReadErrorDoesNotSelectAStaleDatabase(t *testing.T) {
	for fault := range faultfs.EachReadFault() {
		fs := vfs.NewMem()
		d := flat(fault.On(fs), "data")
		d.mixed = true
		p := d.statePart()
		for _, dir := range []string{p.flat, p.nested} {
			if err := errors.Join(disk.MakeDir(fs, dir),
				disk.Replace(fs, fs.PathJoin(dir, stateMarker),
					strings.NewReader(""))); err != nil {
				t.Fatal(err)
			}
		}
		if found := d.find(p); found != p.flat {
			t.Errorf("%v: found %s", fault.Err(), found)
		}
		if moved, err := d.movePart(p); moved != absent(fs, p.flat) && err == nil {
			t.Errorf("%v: moved is %t", fault.Err(), moved)
		}
	}
}

func TestReadErrorDoesNotHideAnOrphan(t *testing.T) {
	for fault := range faultfs.EachReadFault() {
		fs := vfs.NewMem()
		dir := fs.PathJoin("data", stateDir)
		err := errors.Join(disk.MakeDir(fs, dir),
			disk.Replace(fs, fs.PathJoin(dir, stateMarker), strings.NewReader("")))
		if err != nil || Nest(fault.On(fs), "data") == nil {
			t.Errorf("%v: the directory was not rejected (setup: %v)", fault.Err(), err)
		}
	}
}
