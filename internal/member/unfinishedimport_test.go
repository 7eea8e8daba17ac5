package member_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// TestNoBootstrapBesideAnUnfinishedImport starts a member on what a killed import leaves behind.
func TestNoBootstrapBesideAnUnfinishedImport(t *testing.T) {
	fs := vfs.NewMem()
	err := datadir.Make(fs, "data", func(*datadir.Dir) error {
		s, err := membertest.Open(member.Config{DataDir: "data/", FS: fs})
		if err == nil {
			return errors.Join(errors.New("an empty cluster has started"), s.Close())
		} else if !errors.Is(err, datadir.ErrForeign) {
			return err
		}
		return datadir.CheckNew(fs, "data") // the import can be repeated
	})
	if err != nil {
		t.Fatal(err)
	}
}
