package checkcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Limits of the Disk parameters.
const (
	MaxWrites     = 10_000_000
	MaxWriteBytes = 1 << 20
)

// diskFile is the name of the temporary test file.
const diskFile = "kvorum-check-disk.tmp"

// Disk measures sync latency with the access pattern of the Raft log: a sequential write to a
// preallocated file, followed by fdatasync.
type Disk struct {
	// Writes is the number of synced writes, and WriteBytes the size of each.
	Writes, WriteBytes int
	// Limit is the maximum acceptable 99th percentile of the sync latency.
	Limit time.Duration
	FS    vfs.FS
}

// DiskReport is the result of Disk.Check.
type DiskReport struct {
	OK             bool      `json:"ok"`
	Directory      string    `json:"directory"`
	SyncsPerSecond float64   `json:"syncs_per_second"`
	Syncs          Summary   `json:"syncs"`
	LimitMS        float64   `json:"limit_ms"`
	Verdicts       []Verdict `json:"verdicts"`
}

// Check runs the test in dir and then removes the test file. It fails on an I/O error or if ctx is
// canceled.
func (d Disk) Check(ctx context.Context, dir string, show ProgressFunc) (DiskReport, error) {
	took, err := d.measure(ctx, dir, show)
	if err != nil {
		return DiskReport{}, err
	}
	return d.evaluate(dir, took), nil
}

func (d Disk) evaluate(dir string, took Latencies) DiskReport {
	sorted := took.sorted()
	mean, _ := took.meanAndStddev()
	r := DiskReport{Directory: dir, Syncs: sorted.Summary(), LimitMS: millis(d.Limit)}
	if mean > 0 {
		r.SyncsPerSecond = float64(int(10/mean.Seconds())) / 10
	}
	p99 := sorted.quantile(0.99)
	v := Verdict{
		OK: p99 <= d.Limit,
		Text: fmt.Sprintf("p99 sync latency is %v (limit %v)",
			p99.Round(10*time.Microsecond), d.Limit),
	}
	if !v.OK {
		v.Text += ": use a faster or dedicated disk, or increase the members' " +
			"--heartbeat-interval and --election-timeout"
	}
	r.Verdicts = []Verdict{v}
	r.OK = AllOK(r.Verdicts)
	return r
}

// measure returns the latency of each sync. Like a Raft log segment, the file is preallocated
// before the first write.
func (d Disk) measure(
	ctx context.Context, dir string, show ProgressFunc,
) (took Latencies, err error) {
	if _, err := d.FS.Stat(dir); err != nil {
		return nil, err
	}
	path := d.FS.PathJoin(dir, diskFile)
	f, err := d.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close(), d.FS.Remove(path)) }()
	block := make([]byte, d.WriteBytes)
	size := min(int64(d.Writes)*int64(d.WriteBytes),
		64<<20) / int64(d.WriteBytes) * int64(d.WriteBytes)
	for at := int64(0); at < size; at += int64(len(block)) {
		if _, err := f.WriteAt(block, at); err != nil {
			return nil, err
		}
	}
	if err := f.Sync(); err != nil {
		return nil, err
	}
	for i := range d.Writes {
		if ctx.Err() != nil {
			return nil,
				fmt.Errorf("interrupted after %d of %d writes: run the check again, with fewer "+
					"--writes if it takes too long", i, d.Writes)
		}
		block[0] = byte(i)
		if _, err := f.WriteAt(block, int64(i)*int64(len(block))%size); err != nil {
			return nil, err
		}
		began := time.Now()
		if err := f.SyncData(); err != nil {
			return nil, err
		}
		took = append(took, time.Since(began))
		show("%d of %d writes synced; the last sync took %v", i+1, d.Writes,
			took[i].Round(10*time.Microsecond))
	}
	return took, nil
}
