package disk

import (
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// MaxReserveBytes is enough for the Raft log that a member retains and for its memtables.
	MaxReserveBytes = 128 << 20
	// MinReserveBytes covers what no estimate includes: manifests, footers and partly used blocks.
	MinReserveBytes = 256 << 10
	// maxStepBytes is the most that a Job writes between two checks.
	maxStepBytes = 1 << 20
)

// ErrInsufficient is wrapped by the error for a job that is denied.
var ErrInsufficient = errors.New("not enough disk space")

// CheckSpace returns ErrInsufficient unless a job that has written writtenBytes to the disk of dir
// may write moreBytes. If the free space is unknown, the job runs, and its writes report a full
// disk.
func CheckSpace(fs vfs.FS, dir string, moreBytes, writtenBytes int64) error {
	usage, err := Usage(fs, dir)
	if err != nil {
		return nil //nolint:nilerr // see above
	}
	reserveBytes := min(max(writtenBytes+moreBytes, MinReserveBytes), MaxReserveBytes)
	reserveBytes = max(reserveBytes, keptForWrites(fs, usage))
	if requiredBytes := moreBytes + reserveBytes; usage.AvailBytes < uint64(requiredBytes) {
		return fmt.Errorf("%w in %s: %d bytes required, %d available", ErrInsufficient, dir,
			requiredBytes, usage.AvailBytes)
	}
	return nil
}

// IsInsufficient reports whether err is that of a job that was denied.
func IsInsufficient(err error) bool { return errors.Is(err, ErrInsufficient) }

// Job repeats the check while a job writes. It is not safe for concurrent use.
type Job struct {
	// Check is like the function CheckSpace, for the job's disk.
	Check func(moreBytes, writtenBytes int64) error

	// Invariant: writtenBytes <= checkedBytes.
	writtenBytes, checkedBytes int64
}

// NewJob returns a Job that writes to the disk of dir.
func NewJob(fs vfs.FS, dir string) *Job {
	return &Job{Check: func(moreBytes, writtenBytes int64) error {
		return CheckSpace(fs, dir, moreBytes, writtenBytes)
	}}
}

// Grow must precede each write. After an error, the job must not write.
func (j *Job) Grow(sizeBytes int) error {
	if j.writtenBytes+int64(sizeBytes) > j.checkedBytes {
		// The steps grow with the job, so that a small job is not denied for a step that it would
		// never take.
		stepBytes := max(int64(sizeBytes), min(j.writtenBytes/8, maxStepBytes))
		if err := j.Check(stepBytes, j.writtenBytes); err != nil {
			return err
		}
		j.checkedBytes = j.writtenBytes + stepBytes
	}
	j.writtenBytes += int64(sizeBytes)
	return nil
}

// File returns a file whose calls of Write count toward the job.
func (j *Job) File(f vfs.File) vfs.File { return &jobFile{f, j} }

type jobFile struct {
	vfs.File
	job *Job
}

// Write implements vfs.File.
func (f *jobFile) Write(b []byte) (int, error) {
	if err := f.job.Grow(len(b)); err != nil {
		return 0, err
	}
	return f.File.Write(b)
}

// Reader returns a reader whose output counts toward the job. After a denial, all reads fail.
func (j *Job) Reader(r io.Reader) io.Reader { return &jobReader{from: r, job: j} }

type jobReader struct {
	from   io.Reader
	job    *Job
	denial error
}

// Read implements io.Reader.
func (r *jobReader) Read(b []byte) (int, error) {
	if r.denial != nil {
		return 0, r.denial
	}
	n, err := r.from.Read(b)
	r.denial = r.job.Grow(n)
	if r.denial != nil {
		return 0, r.denial
	}
	return n, err
}
