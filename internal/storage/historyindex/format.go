package historyindex

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"sort"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/wire"
)

// The values of archive.IndexObject.Part, besides the numbers of the parts.
const (
	headPart  = "head"
	timesPart = "times"
)

// The flags of an encoded version.
const (
	flagDeleted = 1 << iota
	flagOmitted
	flagLease
	flagsKnown = flagDeleted | flagOmitted | flagLease
)

var errMalformed = errors.New("malformed index object")

// valueSum identifies a value among those that the log has for one key. The log also has rejected
// writes, so a client must not be able to construct a value with the same sum.
type valueSum [8]byte

func sumOf(value []byte) valueSum {
	sum := sha256.Sum256(value)
	return valueSum(sum[:])
}

// version is one discarded change of a key.
type version struct {
	key []byte
	mvcc.Revision
	// until is the lowest compaction revision that discards the change. A put is the key's value
	// in the revisions [Main, until).
	until                 int64
	create, number, lease int64 // as in etcd's KeyValue, where number is called Version
	attribution           []byte
	valueBytes            int
	value                 []byte
	// omitted is set if the value is only in the log, where sum identifies it.
	omitted bool
	sum     valueSum
	deleted bool
}

// versionOverheadBytes is the memory of a version, besides the bytes that it refers to.
const versionOverheadBytes = 160

// sizeBytes is the memory of v, once it has its value.
func (v *version) sizeBytes() int64 {
	return int64(len(v.key) + len(v.attribution) + v.valueBytes + versionOverheadBytes)
}

// clone returns a copy that shares no memory with v.
func (v *version) clone() *version {
	c := *v
	c.key = bytes.Clone(v.key)
	c.attribution = bytes.Clone(v.attribution)
	c.value = bytes.Clone(v.value)
	return &c
}

func (v *version) isValueAt(revision int64) bool {
	return !v.deleted && v.Main <= revision && revision < v.until
}

func (v *version) keyValue() *mvccpb.KeyValue {
	return &mvccpb.KeyValue{
		Key: v.key, Value: v.value, CreateRevision: v.create, ModRevision: v.Main,
		Version: v.number, Lease: v.lease,
	}
}

func compareKeys(a, b *version) int {
	if order := bytes.Compare(a.key, b.key); order != 0 {
		return order
	}
	return a.Compare(b.Revision)
}

// appendVersion appends v to a part, after previous. The first version follows a zero one.
func appendVersion(b []byte, v, previous *version) []byte {
	shared := 0
	for shared < min(len(v.key), len(previous.key)) && v.key[shared] == previous.key[shared] {
		shared++
	}
	var flags uint64
	if v.deleted {
		flags |= flagDeleted
	}
	if v.omitted {
		flags |= flagOmitted
	}
	if v.lease != 0 {
		flags |= flagLease
	}
	b = binary.AppendUvarint(b, flags)
	b = binary.AppendUvarint(b, uint64(shared))
	b = appendBytes(b, v.key[shared:])
	b = binary.AppendVarint(b, v.Main-previous.until)
	b = binary.AppendUvarint(b, uint64(v.until-v.Main))
	b = binary.AppendUvarint(b, uint64(v.Sub))
	b = appendBytes(b, v.attribution)
	if v.deleted {
		return b
	}
	b = binary.AppendVarint(b, v.create-previous.create)
	b = binary.AppendVarint(b, v.number-previous.number)
	if v.lease != 0 {
		b = binary.AppendUvarint(b, uint64(v.lease))
	}
	if v.omitted {
		return appendBytes(binary.AppendUvarint(b, uint64(v.valueBytes)), v.sum[:])
	}
	return appendBytes(b, v.value)
}

func appendBytes(b, data []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(data))), data...)
}

// signed decodes what binary.AppendVarint has written.
func signed(d *wire.Decoder) int64 {
	n := d.Uint()
	return int64(n>>1) ^ -int64(n&1)
}

// eachVersion visits the versions of a part. A version is valid only until visit returns.
func eachVersion(part []byte, visit func(*version)) error {
	d := wire.Decoder{Rest: part}
	var v version
	for len(d.Rest) > 0 {
		previous := v
		flags := d.Count(flagsKnown)
		v = version{deleted: flags&flagDeleted != 0, omitted: flags&flagOmitted != 0}
		v.key = append(previous.key[:d.Count(uint64(len(previous.key)))], d.Bytes()...)
		v.Main = previous.until + signed(&d)
		v.until = v.Main + int64(d.Uint())
		v.Sub = uint32(d.Uint())
		v.attribution = d.Bytes()
		if !v.deleted {
			v.create = previous.create + signed(&d)
			v.number = previous.number + signed(&d)
			if flags&flagLease != 0 {
				v.lease = int64(d.Uint())
			}
			v.decodeValue(&d)
		}
		if d.Bad {
			return errMalformed
		}
		visit(&v)
	}
	return nil
}

// maxValueBytes is above the size of any value that a store accepts.
const maxValueBytes = 1 << 30

func (v *version) decodeValue(d *wire.Decoder) {
	if !v.omitted {
		v.value = d.Bytes()
		v.valueBytes = len(v.value)
		return
	}
	v.valueBytes = int(d.Count(maxValueBytes))
	copy(v.sum[:], d.Bytes())
}

// head lists the parts of one compaction. It is written after them.
type head struct {
	// millis is the time of the compaction revision, or 0 if it has none.
	millis int64
	// hasTimes is set if few of the compaction's revisions have lost a change, and times then lists
	// them. Until the next compaction, the store has the times of the others.
	hasTimes bool
	times    []byte
	parts    []partSummary
}

// partSummary has the bounds of the versions in a part, all of which are inclusive.
type partSummary struct {
	firstKey, lastKey  []byte
	minMain, maxMain   int64
	minUntil, maxUntil int64
}

// summarize returns the summary of versions that are sorted by key.
func summarize(versions []*version) partSummary {
	first, last := versions[0], versions[len(versions)-1]
	s := partSummary{
		firstKey: bytes.Clone(first.key), lastKey: bytes.Clone(last.key),
		minMain: first.Main, minUntil: first.until,
	}
	for _, v := range versions {
		s.minMain = min(s.minMain, v.Main)
		s.maxMain = max(s.maxMain, v.Main)
		s.minUntil = min(s.minUntil, v.until)
		s.maxUntil = max(s.maxUntil, v.until)
	}
	return s
}

// partName returns the archive.IndexObject.Part of the part at a position in the head.
func partName(position int) string { return fmt.Sprintf("%06d", position+1) }

func (h head) encode() []byte {
	b := binary.AppendUvarint(nil, uint64(h.millis))
	if h.hasTimes {
		b = appendBytes(append(b, 1), h.times)
	} else {
		b = append(b, 0)
	}
	for _, p := range h.parts {
		b = appendBytes(appendBytes(b, p.firstKey), p.lastKey)
		for _, n := range [...]int64{p.minMain, p.maxMain, p.minUntil, p.maxUntil} {
			b = binary.AppendUvarint(b, uint64(n))
		}
	}
	return b
}

// decodeHead decodes a head, which aliases b.
func decodeHead(b []byte) (head, error) {
	d := wire.Decoder{Rest: b}
	h := head{millis: int64(d.Uint()), hasTimes: d.Count(1) == 1}
	if h.hasTimes {
		h.times = d.Bytes()
	}
	for len(d.Rest) > 0 {
		p := partSummary{firstKey: d.Bytes(), lastKey: d.Bytes()}
		for _, n := range [...]*int64{&p.minMain, &p.maxMain, &p.minUntil, &p.maxUntil} {
			*n = int64(d.Uint())
		}
		h.parts = append(h.parts, p)
	}
	if d.Bad {
		return head{}, errMalformed
	}
	return h, nil
}

// timeRun is consecutive revisions with the same time, which is 0 if they have none.
type timeRun struct{ first, last, millis int64 }

// encodeTimes encodes ascending runs.
func encodeTimes(runs []timeRun) (b []byte) {
	var previous timeRun
	for _, r := range runs {
		b = binary.AppendUvarint(b, uint64(r.first-previous.last))
		b = binary.AppendUvarint(b, uint64(r.last-r.first))
		b = binary.AppendVarint(b, r.millis-previous.millis)
		previous = r
	}
	return b
}

func decodeTimes(b []byte) (runs []timeRun, err error) {
	d := wire.Decoder{Rest: b}
	var r timeRun
	for len(d.Rest) > 0 {
		r.first = r.last + int64(d.Uint())
		r.last = r.first + int64(d.Uint())
		r.millis += signed(&d)
		runs = append(runs, r)
	}
	if d.Bad {
		return nil, errMalformed
	}
	return runs, nil
}

// findTime returns the first revision from the given one onward, and its time. The revision is 0 if
// there is none.
func findTime(runs []timeRun, from int64) (revision, millis int64) {
	i := sort.Search(len(runs), func(i int) bool { return runs[i].last >= from })
	if i == len(runs) {
		return 0, 0
	}
	return max(runs[i].first, from), runs[i].millis
}
