package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

// TestSnapshotOnANearlyFullDisk receives a snapshot of 4 MiB. It must be denied without a trace
// unless a reserve remains, and accepted if one does.
func TestSnapshotOnANearlyFullDisk(t *testing.T) {
	const sizeBytes = 4 << 20
	large := make([]byte, sizeBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)
	onDisk := testDisk(t, vfs.NewMem(), onDiskOf(appendTo))
	defer onDisk.Close()
	for i := range 64 {
		err := onDisk.current.db.Set([]byte{0xf0, byte(i)}, large[i*sizeBytes/64:][:sizeBytes/64])
		if err != nil {
			t.Fatal(err)
		}
	}
	pos, stream := onDisk.Position(), streamOf(t, onDisk)
	for _, freeBytes := range []int64{sizeBytes / 2, sizeBytes * 3 / 2, sizeBytes * 9 / 4} {
		fs := simdisk.New(simdisk.Options{})
		m := testDisk(t, fs, onDiskOf(appendTo))
		before, _ := fs.GetDiskUsage("")
		fs.SetLimit(int64(before.UsedBytes) + freeBytes)
		err := m.Stage(pos, bytes.NewReader(stream))
		after, _ := fs.GetDiskUsage("")
		denied := disk.IsInsufficient(err) && after.UsedBytes <= before.UsedBytes
		if fits := freeBytes > 2*sizeBytes; (fits && err != nil) || (!fits && !denied) {
			t.Errorf("with %d bytes: got %v, and %d bytes left", freeBytes, err, after.AvailBytes)
		}
		next := m.Position()
		next.Index++
		if err := errors.Join(m.Apply([]group.Entry{{}}, next), m.Flush(), m.Close()); err != nil {
			t.Errorf("with %d bytes, the member has failed: %v", freeBytes, err)
		}
	}
}
