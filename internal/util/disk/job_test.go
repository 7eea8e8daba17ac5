package disk

import (
	"bytes"
	"io"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// disks reports the usage of each directory.
type disks struct {
	vfs.FS
	usage map[string]vfs.DiskUsage
}

func (d disks) GetDiskUsage(dir string) (vfs.DiskUsage, error) { return d.usage[dir], nil }

func diskWith(freeBytes int64) disks {
	return disks{usage: map[string]vfs.DiskUsage{
		"data": {AvailBytes: uint64(freeBytes), TotalBytes: 1 << 40},
	}}
}

func TestJobIsDeniedOnlyBelowItsRequirement(t *testing.T) {
	for _, c := range []struct{ more, written, required int64 }{
		{1, 0, 1 + MinReserveBytes},
		{10 << 20, 0, 20 << 20},
		{1 << 20, 9 << 20, 11 << 20},
		{1 << 30, 0, 1152 << 20},
		{0, 1 << 30, MaxReserveBytes},
	} {
		fits := CheckSpace(diskWith(c.required), "data", c.more, c.written)
		denied := CheckSpace(diskWith(c.required-1), "data", c.more, c.written)
		if fits != nil || !IsInsufficient(denied) {
			t.Errorf("%+v: got %v, and with a byte less %v", c, fits, denied)
		}
	}
	if err := CheckSpace(disks{}, "data", 1<<40, 0); err != nil {
		t.Errorf("on a disk that reports no size: %v", err)
	}
}

// Unwrap implements vfs.FS.
func (disks) Unwrap() vfs.FS { return nil }

func TestOptionalJobStopsBeforeWritesAreSlowed(t *testing.T) {
	for _, sizeBytes := range []int64{16 << 20, 200 << 20, 1400 << 20, 1 << 40} {
		for _, databaseBytes := range []int64{0, sizeBytes / 4} {
			h := Headroom{FreeBytes: sizeBytes * 3 / 4, UsedBytes: sizeBytes / 4}
			h.DatabaseBytes = databaseBytes
			usage := map[string]vfs.DiskUsage{}
			fs := BesideWrites(disks{usage: usage}, func() int64 { return databaseBytes })
			fs = AwaitingSpace(fs, nil) // any wrapper
			for {
				usage["data"] = vfs.DiskUsage{
					AvailBytes: uint64(h.FreeBytes), UsedBytes: uint64(h.UsedBytes),
					TotalBytes: uint64(sizeBytes),
				}
				stepBytes := h.FreeBytes / 64
				if CheckSpace(fs, "data", stepBytes, 0) != nil || stepBytes == 0 {
					break
				}
				h.FreeBytes, h.UsedBytes = h.FreeBytes-stepBytes, h.UsedBytes+stepBytes
			}
			if h.IsShort() || h.FreeBytes > 3*h.ReserveBytes() {
				t.Errorf("the job stopped at %+v, with a reserve of %d", h, h.ReserveBytes())
			}
		}
	}
}

func TestJobWithoutAnEstimateTakesHalfOfTheSpace(t *testing.T) {
	const freeBytes = 8 << 20
	job := &Job{Check: func(moreBytes, writtenBytes int64) error {
		return CheckSpace(diskWith(freeBytes-writtenBytes), "data", moreBytes, writtenBytes)
	}}
	r := job.Reader(bytes.NewReader(make([]byte, freeBytes)))
	n, err := io.Copy(io.Discard, r)
	if !IsInsufficient(err) || n > freeBytes/2 || n < freeBytes/2*7/8 {
		t.Errorf("got %v after %d bytes", err, n)
	}
	job.Check = func(int64, int64) error { return nil }
	if _, err := r.Read(make([]byte, 1)); !IsInsufficient(err) {
		t.Errorf("the reader continues after it has dropped data: %v", err)
	}
}

func TestOnlyTheMembersDiskHasAReserve(t *testing.T) {
	fs := diskWith(10 << 20)
	fs.usage["same"] = fs.usage["data"]
	// A dataset of the same ZFS pool reports another size.
	fs.usage["dataset"] = vfs.DiskUsage{AvailBytes: 10 << 20, TotalBytes: 1 << 30}
	fs.usage["emptier"] = vfs.DiskUsage{AvailBytes: 1 << 30, TotalBytes: 1 << 40}
	ctx := WithMemberDir(t.Context(), fs, "data")
	for _, dir := range []string{"same", "dataset", "emptier", "unknown"} {
		isShared := dir == "same" || dir == "dataset"
		if err := CheckSharedSpace(ctx, dir, 8<<20, 0); IsInsufficient(err) != isShared {
			t.Errorf("%s: %v", dir, err)
		}
	}
}
