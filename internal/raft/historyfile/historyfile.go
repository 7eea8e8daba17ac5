package historyfile

import (
	"errors"
	"github.com/kvorum/kvorum/internal/raft/history"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// Read returns the History that was last saved in the directory of a Raft log. The error wraps
// fs.ErrNotExist if only older releases have used the log.
func Read(fs vfs.FS, logDir string) (history.History, error) {
	f, err := fs.Open(fs.PathJoin(logDir, history.File))
	if err != nil {
		return history.History{}, err
	}
	b, err := io.ReadAll(io.LimitReader(f, history.MaxEncodedBytes))
	if err = errors.Join(err, f.Close()); err != nil {
		return history.History{}, err
	}
	return history.Decode(b)
}

// ReadStopped is like Read, but adds what the log has received since, as far as it is readable. The
// member must not be running.
func ReadStopped(fs vfs.FS, logDir string) (history.History, error) {
	saved, err := Read(fs, logDir)
	if err != nil {
		return saved, err
	}
	return history.Extend(saved, func(yield func(history.Record) bool) {
		// Corruption only ends the scan. The caller has other means to report it.
		_ = raftlog.Inspect(fs, logDir, func(r raftlog.Record) error {
			if !yield(history.Record{
				Type: r.Type, Commit: group.Index(r.Commit), LastTerm: group.Term(r.LastTerm),
				At: history.Point{Term: group.Term(r.Term), Index: group.Index(r.Index)},
			}) {
				return io.EOF
			}
			return nil
		})
	}), nil
}
