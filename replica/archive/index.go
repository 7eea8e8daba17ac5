package archive

import (
	"context"
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// IndexObject describes an object of the application's index. An index lets the application answer
// queries about past states without a restore. Its content is opaque to this package, no restore
// needs it, and retention removes it together with the log up to To.
type IndexObject struct {
	// From and To are the labels of the states that the object describes.
	From, To uint64
	// Part distinguishes the objects with the same labels. It consists of lowercase letters and
	// digits.
	Part      string
	Run       uint32
	SizeBytes int64
}

func (o IndexObject) name() name {
	return name{kind: kindIndex, run: o.Run, fromLabel: o.From, mark: Mark{Label: o.To},
		indexPart: o.Part}
}

// Read returns the verified content of the object.
func (o IndexObject) Read(ctx context.Context, from Store) ([]byte, error) {
	got := readObject(ctx, from, o.name(), func(data []byte) ([]byte, error) {
		return decodeObject(o.name(), data)
	})
	return got.content, got.err
}

// Entries returns the entries of a log object that belong to its history.
func (l Log) Entries(ctx context.Context, from Store) ([]*raftpb.Entry, error) {
	got := readObject(ctx, from, l.name(), l.open)
	if got.err != nil {
		return nil, got.err
	}
	return got.content.entries[:l.To-l.First+1], nil
}

// IndexWriter adds objects to the index of a history. It is not safe for concurrent use.
type IndexWriter struct {
	// History is the history as it was before the first Put.
	History *History

	to           Store
	run          uint32
	buf          []byte
	writtenBytes int64
}

var errNoRun = errors.New("this member has not written the newest history of the archive")

// WriteIndex calls write with a writer for the history that this recorder writes, or has last
// written. The recorders of a Budget make one such call at a time.
func (r *Recorder) WriteIndex(ctx context.Context, write func(*IndexWriter) error) error {
	select {
	case r.cfg.Budget.indexes <- struct{}{}:
		defer func() { <-r.cfg.Budget.indexes }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if err := r.cfg.CheckStore(); err != nil {
		return err
	}
	c, err := Load(ctx, r.cfg.Store)
	if err != nil {
		return err
	}
	if len(c.Histories) == 0 {
		return errNoRun
	}
	// A deposed leader may finish its objects, because they describe only committed states. They
	// must not end up in another history, whose labels may stand for other states.
	h, run := c.Histories[len(c.Histories)-1], r.started.Load()
	if !slices.Contains(h.Runs, run) || !r.isOwn(h.Group, h.signs) {
		return errNoRun
	}
	return write(&IndexWriter{History: h, to: r.cfg.Store, run: run})
}

// Put writes an object with the labels and the part of o, and returns its stored size.
func (w *IndexWriter) Put(ctx context.Context, o IndexObject, body []byte) (int64, error) {
	o.Run = w.run
	w.buf = encodeObjectInto(w.buf, o.name(), body)
	sizeBytes := int64(len(w.buf))
	if err := checkSharedSpace(ctx, w.to, sizeBytes, w.writtenBytes); err != nil {
		return 0, err
	}
	w.writtenBytes += sizeBytes
	return sizeBytes, withRetries(ctx, func() error { return put(ctx, w.to, o.name(), w.buf) })
}
