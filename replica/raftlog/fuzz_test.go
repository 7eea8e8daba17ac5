package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FuzzDecodeRecord decodes arbitrary bytes as a record and as every type of payload. Whatever
// decodes must survive a round trip.
func FuzzDecodeRecord(f *testing.F) {
	fs, l, _ := smallLog(f)
	b := readAll(f, fs, l.current().path)
	for at := segmentHeaderSize; at < int(l.current().usedBytes); {
		r, ok := decodeRecord(b[at:], l.current().seed, int64(at))
		if !ok {
			f.Fatal("no record at", at)
		}
		f.Add(b[at:r.end()], l.current().seed, int64(at))
		at = int(r.end())
	}
	f.Add([]byte(segmentName(7)), uint32(0), int64(0))
	f.Fuzz(func(t *testing.T, b []byte, seed uint32, offset int64) {
		if seq, ok := parseSegmentName(string(b)); ok && segmentName(seq) != string(b) {
			t.Fatalf("%q names segment %d", b, seq)
		}
		r, ok := decodeRecord(b, seed, offset)
		if !ok {
			r.payload = b
		} else {
			again := finishRecord(append(beginRecord(nil), r.payload...), 0, seed, r)
			if d, ok := decodeRecord(again, seed, offset); !ok || d.typ != r.typ ||
				d.boot != r.boot || d.syncedTo != r.syncedTo {
				t.Fatalf("%+v became %+v", r, d)
			}
		}
		if c, ok := decodeCheckpoint(r.payload); ok {
			if d, ok := decodeCheckpoint(c.append(nil)); !ok || d != c {
				t.Fatalf("%+v became %+v", c, d)
			}
		}
		if h, ok := decodeEntry(r.payload); ok {
			if d, ok := decodeEntry(appendEntry(nil, new(storedEntry).set(h))); !ok ||
				d.entryID != h.entryID || string(d.data) != string(h.data) {
				t.Fatalf("%+v became %+v", h, d)
			}
		}
		decodeHardState(r.payload)
		decodeSnapshot(r.payload)
		decodeTruncation(r.payload)
	})
}

// FuzzOpen opens a log whose last segment holds arbitrary bytes, optionally after a valid header
// and checkpoint. Open must either fail or return a log that can be written, closed and reopened.
func FuzzOpen(f *testing.F) {
	fs, l, _ := smallLog(f)
	first := readAll(f, fs, l.segments[0].path)
	f.Add(readAll(f, fs, l.current().path), false)
	f.Add([]byte{}, false)
	f.Add([]byte{}, true)
	f.Add(first[:200], true)
	f.Add(first[200:], true)
	f.Add(readAll(f, fs, l.current().path)[int64(segmentHeaderSize)+recordBytes(10):], true)
	head := readAll(f, fs, l.current().path)
	if !bytes.Equal(withChecksums(head, l.current().seed), head) {
		f.Fatal("withChecksums changed a valid segment")
	}
	for i := range 10 { // each field of the checkpoint
		b := bytes.Clone(head)
		b[segmentHeaderSize+recordHeaderSize+i]++
		f.Add(b, false)
	}
	f.Fuzz(func(t *testing.T, b []byte, behind bool) {
		c := fs.CrashClone(vfs.CrashCloneCfg{})
		if behind {
			r, _ := decodeRecord(head[segmentHeaderSize:], l.current().seed, segmentHeaderSize)
			whole := append([]byte(nil), head...)
			clear(whole[r.end():])
			copy(whole[r.end():], b)
			b = whole
		}
		// With valid checksums, the indexes and terms are arbitrary, so an append may be invalid.
		if valid := withChecksums(b, l.current().seed); !bytes.Equal(valid, b) {
			c := fs.CrashClone(vfs.CrashCloneCfg{})
			writeAll(t, c, l.current().path, valid)
			if o, err := Open(testOptions(c)); err == nil {
				if _, err := describe(o); err != nil {
					t.Errorf("the log was opened, but is unreadable: %v", err)
				}
				mustClose(t, o)
			}
		}
		writeAll(t, c, l.current().path, b)
		o, err := Open(testOptions(c))
		if err != nil {
			if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrNewerFormat) &&
				!errors.Is(err, ErrForeign) {
				t.Fatal(err)
			}
			return
		}
		last, _ := o.LastIndex()
		mustAppend(t, o, Batch{Entries: testEntries(last+1, last+30, 1<<40), Sync: true})
		want, err := describe(o)
		if err != nil {
			t.Fatal(err)
		}
		mustClose(t, o)
		o = mustOpen(t, testOptions(c))
		if got, err := describe(o); got != want || err != nil {
			t.Fatalf("%v\n%s\nwant\n%s", err, got, want)
		}
		mustClose(t, o)
	})
}

// withChecksums returns a copy of a segment with its checksums recomputed.
func withChecksums(b []byte, seed uint32) []byte {
	if len(b) < segmentHeaderSize {
		return b
	}
	b, le := bytes.Clone(b), binary.LittleEndian
	le.PutUint32(b[segmentHeaderSize-4:], crc32.Checksum(b[:segmentHeaderSize-4], castagnoli))
	for h := b[segmentHeaderSize:]; len(h) >= recordHeaderSize && h[8] != 0; {
		size := recordBytes(int(min(le.Uint32(h[4:]), maxPayloadBytes)))
		if size > int64(len(h)) {
			break
		}
		sum := headerSum(h, seed, int64(len(b)-len(h)))
		le.PutUint32(h[8:], uint32(h[8])|sum<<8)
		le.PutUint32(h, crc32.Update(sum, castagnoli, h[recordHeaderSize:size]))
		h = h[size:]
	}
	return b
}
