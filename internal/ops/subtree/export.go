package subtree

import (
	"context"
	"io"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Exported is the result of an export.
type Exported struct {
	File
	// Revision is the revision at which all keys were read.
	Revision int64
	// Keys counts the exported keys, and SizeBytes is what they count toward Source.MaxBytes.
	Keys      int
	SizeBytes int64
}

// Export reads the keys under prefix at a moment. Keys with a lease are omitted unless
// includeLeased is set, because an import would make them permanent.
func (s Source) Export(
	ctx context.Context, prefix string, at Moment, includeLeased bool,
) (Exported, error) {
	var entries []Entry
	var sizeBytes int64
	add := func(key []byte, kv *mvccpb.KeyValue) error {
		entries = append(entries, Entry{string(key), retain(at, kv.Value)})
		sizeBytes += sizeOf(kv)
		return s.checkSize(sizeBytes, prefix)
	}
	out, err := s.export(ctx, prefix, at, includeLeased, add)
	if err != nil {
		return Exported{}, err
	}
	out.Entries = entries
	return out, nil
}

// ExportJSON is like Export, but writes the keys while they arrive, so their size is not limited.
// The result has no Entries. After an error, the output is not valid JSON.
//
// The other formats cannot be written this way. A part of them is a valid file, whose import could
// delete the missing keys.
func (s Source) ExportJSON(
	ctx context.Context, w io.Writer, prefix string, at Moment, includeLeased bool,
) (Exported, error) {
	list := newJSONWriter(w, prefix)
	add := func(key []byte, kv *mvccpb.KeyValue) error { return list.add(key, kv.Value) }
	out, err := s.export(ctx, prefix, at, includeLeased, add)
	if err != nil {
		return Exported{}, err
	}
	return out, list.end()
}

// export passes the pairs of an export to add, with their keys relative to the prefix.
func (s Source) export(
	ctx context.Context, prefix string, at Moment, includeLeased bool,
	add func(key []byte, kv *mvccpb.KeyValue) error,
) (out Exported, err error) {
	out.Prefix = prefix
	out.Revision, err = s.scan(ctx, prefix, at, func(kv *mvccpb.KeyValue) error {
		if kv.Lease != 0 && !includeLeased {
			out.Leased++
			return nil
		}
		out.Keys++
		out.SizeBytes += sizeOf(kv)
		return add(kv.Key[len(prefix):], kv)
	})
	return out, err
}
