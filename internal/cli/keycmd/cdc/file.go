package cdc

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/kvorum/kvorum/internal/util/osfile"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const (
	// maxLineBytes exceeds the size of any line, because a value is at most a few MiB.
	maxLineBytes = 64 << 20
	// latestBytes is how much of the end of a file is read to identify the cluster that it came
	// from. latestKeys is the number of keys that are compared with the cluster's.
	latestBytes, latestKeys = 1 << 20, 10
)

// file appends lines to a file and syncs them. The last lines of the file determine where delivery
// resumes.
type file struct {
	f *os.File
	// revision is the revision up to which the file is complete, or 0 if the file is empty.
	revision int64
	// unfinished is true if the file ends in the middle of a full state.
	unfinished bool
	// tail describes the end of the file at revision.
	tail tail
	// sizeBytes is the size of the file unless another process has changed it.
	sizeBytes int64
}

// tail summarizes the last lines of a feed, to check whether they match the cluster's revision
// history.
type tail struct {
	cluster string // "" if the lines do not name one
	latest  []line // the last keys that were written and not changed again
}

func openFile(path string) (*file, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if errors.Is(err, os.ErrNotExist) {
		err = fmt.Errorf("%w: create the parent directory first", err)
	}
	if err != nil {
		return nil, &usage.Error{Err: fmt.Errorf("--to: %w", err)}
	}
	out := &file{f: f}
	err = out.readEnd()
	switch {
	case err != nil:
	case out.revision > 0:
		err = out.readLatest()
	default:
		err = osfile.SyncDir(filepath.Dir(path))
		if errors.Is(err, fs.ErrPermission) {
			err = nil // a directory can be writable without being readable
		}
	}
	if err == nil {
		out.sizeBytes, err = f.Seek(0, io.SeekEnd)
	}
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return out, nil
}

// readEnd determines the last complete revision in the file, and truncates any partial line or
// revision left by a crash.
func (t *file) readEnd() error {
	end, err := t.f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	for size := end; end > 0; {
		start, text, err := lastLine(t.f, end)
		if err != nil {
			return fmt.Errorf("failed to read the end of %s: %w", t.f.Name(), err)
		}
		var l line
		if !bytes.HasSuffix(text, []byte("\n")) {
			if !bytes.HasPrefix(text, []byte(`{"type":"`)) && !bytes.HasPrefix([]byte(`{"type":"`),
				text) {
				return t.errUnrecognized()
			}
		} else if err := json.Unmarshal(text, &l); err != nil || l.Type == "" || l.Revision == 0 {
			return t.errUnrecognized()
		}
		switch l.Type {
		case linePut, lineDelete:
			t.revision = l.Revision
		case lineProgress, lineStateEnd:
			t.revision, l.Last = l.Revision, true
		case lineState, lineKey:
			t.revision, l.Last, t.unfinished = l.Revision, true, true
		}
		if l.Last {
			if end == size {
				return nil
			}
			return t.f.Truncate(end)
		}
		t.revision, end = 0, start
	}
	return t.f.Truncate(0)
}

// readLatest reads the last lines of the file, which identify the cluster and revision history that
// they came from.
func (t *file) readLatest() error {
	end, err := t.f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	start := max(end-latestBytes, 0)
	text := make([]byte, end-start)
	if _, err := t.f.ReadAt(text, start); err != nil {
		return fmt.Errorf("failed to read the end of %s: %w", t.f.Name(), err)
	}
	t.tail = parseTail(text)
	return nil
}

func parseTail(text []byte) (t tail) {
	later := make(map[string]bool) // keys that were changed by a later line
	for _, text := range slices.Backward(bytes.Split(text, []byte("\n"))) {
		var l line
		if json.Unmarshal(text, &l) != nil {
			continue // the read began in the middle of this line
		}
		switch l.Type {
		case lineState: // earlier lines may come from another cluster
			return t
		case lineProgress:
			t.cluster = cmp.Or(t.cluster, l.ClusterID)
		case linePut, lineKey, lineDelete:
			key := string(l.key())
			if l.Type != lineDelete && !later[key] && len(t.latest) < latestKeys {
				t.latest = append(t.latest, l)
			}
			later[key] = true
		}
	}
	return t
}

func (t *file) errUnrecognized() error {
	return usage.Errorf("--to %s: the file does not end with change records: specify another file",
		t.f.Name())
}

// lastLine returns the line that ends at offset end, including its newline if it has one, and the
// offset at which it starts.
func lastLine(f io.ReaderAt, end int64) (start int64, text []byte, err error) {
	for size := int64(4096); ; size *= 4 {
		start = max(end-size, 0)
		text = make([]byte, end-start)
		if _, err := f.ReadAt(text, start); err != nil {
			return 0, nil, err
		}
		if i := bytes.LastIndexByte(text[:len(text)-1], '\n'); i >= 0 {
			return start + int64(i) + 1, text[i+1:], nil
		}
		if start == 0 || size >= maxLineBytes {
			return start, text, nil
		}
	}
}

// append writes lines and syncs them.
func (t *file) append(lines []byte) error {
	n, err := t.f.Write(lines)
	if t.sizeBytes += int64(n); err != nil {
		return err
	}
	return t.f.Sync()
}

func (t *file) Close() error { return t.f.Close() }
