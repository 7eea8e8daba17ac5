package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
)

// snapshot reads a file once for each request, and holds only the selected keys in memory.
type snapshot struct {
	*os.File
	reader            *etcdsnap.Reader
	compacted, latest int64
	times             map[int64]time.Time // by revision; empty in a snapshot of etcd
}

// OpenSnapshot returns the history in a snapshot file of etcd or Kvorum.
func OpenSnapshot(path string) (Source, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	s := &snapshot{File: file, times: map[int64]time.Time{}}
	if err := s.load(); err != nil {
		_ = file.Close() // the first error matters
		return nil, err
	}
	return s, nil
}

func (s *snapshot) load() error {
	info, err := s.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file: specify one snapshot file", s.Name())
	}
	s.reader, err = etcdsnap.NewReader(s.Name(), s.File, info.Size(), false)
	if errors.Is(err, etcdsnap.ErrNoHash) {
		// A copy of etcd's member/snap/db has no hash. Its header still reveals a truncation.
		s.reader, err = etcdsnap.NewReader(s.Name(), s.File, info.Size(), true)
	}
	if errors.Is(err, etcdsnap.ErrNotSnapshot) {
		return fmt.Errorf("%w: if it is compressed, decompress it first", err)
	}
	if err != nil {
		return err
	}
	if err := s.reader.CheckHash(nil, nil); err != nil {
		return err
	}
	head, err := s.reader.Head()
	if err != nil {
		return err
	}
	last, err := s.reader.LastRevision()
	if err != nil {
		return err
	}
	// A compaction that is only scheduled may already have removed some revisions.
	s.compacted = max(head.ScheduledCompact, head.FinishedCompact)
	s.latest = max(last, s.compacted, 1)
	return s.reader.Attributions(func(a etcdsnap.Attribution) error {
		at := parseTime(attribution.Decode(string(a.Source)).GetTime())
		if a.Main >= s.compacted && !at.IsZero() {
			s.times[a.Main] = at
		}
		return nil
	})
}

func (s *snapshot) Revision(_ context.Context, at moment.Moment) (int64, error) {
	if at.Time.IsZero() {
		return atMost(at.Revision, s.latest)
	}
	if len(s.times) == 0 {
		return 0, errNoTimes
	}
	found := s.revisionAt(at.Time)
	if found == 0 {
		return 0, fmt.Errorf("the history in %s begins after that time: specify a later one, or "+
			"an older snapshot", s.Name())
	}
	return found, nil
}

// revisionAt returns the last revision up to a time, or 0.
func (s *snapshot) revisionAt(at time.Time) (found int64) {
	for revision, written := range s.times {
		if !written.After(at) {
			found = max(found, revision)
		}
	}
	return found
}

func (s *snapshot) Read(
	ctx context.Context, revision int64, ranges []Range, want func(string) bool,
	visit func(string, []byte),
) error {
	if revision < s.compacted {
		return fmt.Errorf("the history in %s begins at revision %d: specify an older snapshot",
			s.Name(), s.compacted)
	}
	values, err := s.replay(ctx, revision, ranges, want, func(Change) {})
	if err != nil {
		return err
	}
	for key, value := range values {
		visit(key, value)
	}
	return nil
}

func (s *snapshot) Changes(
	ctx context.Context, ranges []Range, since moment.Moment, until int64, visit func(Change),
) (gaps Gaps, err error) {
	first := max(since.Revision, s.revisionAt(since.Time)+1)
	if s.compacted > 0 && first <= s.compacted {
		gaps = Gaps{{Last: s.compacted, Reason: "they were compacted before the snapshot"}}
	}
	_, err = s.replay(ctx, until, ranges, nil, func(c Change) {
		if c.Revision >= first && c.Revision > s.compacted {
			visit(c)
		}
	})
	return gaps, err
}

// replay applies the revisions up to last to the selected keys, and returns their values.
func (s *snapshot) replay(
	ctx context.Context, last int64, ranges []Range, want func(string) bool, visit func(Change),
) (map[string][]byte, error) {
	values := map[string][]byte{}
	err := s.reader.Revisions(func(r etcdsnap.Revision) error {
		key := string(r.KV.GetKey())
		if r.Main > last || !contains(ranges, key) || (want != nil && !want(key)) {
			return ctx.Err()
		}
		c := Change{Key: key, Revision: r.Main, Time: s.times[r.Main], Previous: values[key]}
		if r.Tombstone {
			delete(values, key)
		} else {
			c.Value = bytes.Clone(r.KV.Value)
			values[key] = c.Value
		}
		visit(c)
		return ctx.Err()
	})
	return values, err
}
