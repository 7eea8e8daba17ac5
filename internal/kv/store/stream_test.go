package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// sampleStore returns a store with puts, a delete, a transaction and a compaction.
func sampleStore(t testing.TB) *Store {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	mustApply(t, s, put("a", "1"), put("b\x00", "\xff\n"), del("a"),
		&pb.TxnRequest{Success: []*pb.RequestOp{opPut(put("a", "2")), opPut(put("c", ""))}})
	mustApply(t, s, compact(2))
	return s
}

// TestFormats pins the stored and transmitted encodings, which must never change.
func TestFormats(t *testing.T) {
	datadriven.RunTest(t, "testdata/formats", func(t *testing.T, d *datadriven.TestData) string {
		switch d.Cmd {
		case "view":
			s := sampleStore(t)
			defer mustClose(t, s)
			_, b := viewBytes(t, s)
			return hex.Dump(b)
		case "pointer":
			return string(pointer{name: "db-000012", index: 34, term: 5}.encode())
		case "command":
			return hex.Dump(commands(t, &pb.PutRequest{
				Key: []byte("key"), Value: []byte("value"), PrevKv: true,
			})[0])
		case "member-change":
			return string(EncodeMemberChange(MemberChange{
				New: []Member{{ID: 0x8e9e05c52164694d, Name: "one",
					PeerURLs: []string{"http://one:2380"}, ClientURLs: []string{"http://one:2379"},
					AutoPromote: true, Replaces: 7}},
				Set: []Member{{ID: 8, PeerURLs: []string{"http://eight:2380"}}}, MaxLearners: 1,
				Promote: true,
			})) + "\n"
		}
		t.Fatalf("unknown command %s", d.Cmd)
		return ""
	})
}

// TestCorruptStream flips a bit in each byte of a snapshot and truncates it at each offset. Stage
// must reject it with the offset and leave the store unchanged.
func TestCorruptStream(t *testing.T) {
	s := sampleStore(t)
	defer mustClose(t, s)
	pos, b := viewBytes(t, s)
	to := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, to)
	want := dump(t, to)
	refuse := func(name string, damaged []byte) {
		t.Helper()
		err := to.Stage(pos, bytes.NewReader(damaged))
		if err == nil || !strings.Contains(err.Error(), "offset") {
			t.Errorf("%s: %v", name, err)
		}
		if err := to.Install(pos); !errors.Is(err, group.ErrNotStaged) {
			t.Fatalf("%s: install: %v", name, err)
		}
	}
	for at := range b {
		flipped := bytes.Clone(b)
		flipped[at] ^= 1 << (at % 8)
		refuse(fmt.Sprint("flipped at ", at), flipped)
		refuse(fmt.Sprint("cut at ", at), b[:at])
	}
	future := bytes.Clone(b)
	copy(future, "kvorst03")
	refuse("a newer version", future)
	refuse("too large a chunk",
		resum(b, func(b []byte) {
			binary.BigEndian.PutUint32(b[firstChunkOffset(b):], maxChunkBytes+
				1)
		}))
	refuse("too large a position",
		resum(b, func(b []byte) {
			binary.BigEndian.PutUint32(b[len(streamMagic):], maxPositionBytes+1)
		}))
	if got := dump(t, to); got != want {
		t.Errorf("the state became\n%s", got)
	}
	if err := to.Stage(pos, bytes.NewReader(b)); err != nil {
		t.Errorf("the intact snapshot: %v", err)
	}
}

// firstChunkOffset returns the offset of the first chunk in a stream.
func firstChunkOffset(b []byte) int {
	return len(streamMagic) + 4 + int(binary.BigEndian.Uint32(b[len(streamMagic):])) + 8 + 4
}

func resum(b []byte, change func([]byte)) []byte {
	b = bytes.Clone(b)
	change(b)
	return b
}

// TestStageRejectsWhatInstallCouldNotOpen sends streams with valid checksums and invalid content.
func TestStageRejectsWhatInstallCouldNotOpen(t *testing.T) {
	s := sampleStore(t)
	defer mustClose(t, s)
	pos, _ := viewBytes(t, s)
	otherPos := pos
	otherPos.Index++
	record := "r\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00"
	for name, c := range map[string]struct {
		key, value string
		want       error
		pos        group.Position
	}{
		"a newer format":       {metaFormat, newerFormat, ErrNewerFormat, pos},
		"no format":            {metaFormat, "", ErrNewerFormat, pos},
		"a malformed position": {metaPosition, "\x09", ErrDamaged, pos},
		"a position of another entry": {metaPosition, string(otherPos.Encode()), ErrDamaged,
			pos},
		"a malformed member table":          {metaMembers, "{", ErrDamaged, pos},
		"a malformed record":                {record, "\xff", group.ErrMalformed, pos},
		"a malformed key":                   {"rx", "", group.ErrMalformed, pos},
		"a snapshot at an unexpected index": {metaMembers, "[]", nil, otherPos},
	} {
		var b bytes.Buffer
		w := &streamWriter{to: &b}
		w.header(pos, 0)
		it, err := s.current.db.NewIter(pebbledb.Bounds{})
		if err != nil {
			t.Fatal(err)
		}
		written := false
		for ok := it.First(); ok; ok = it.Next() {
			if !written && string(it.Key()) >= c.key {
				written = true
				w.record([]byte(c.key), []byte(c.value))
			}
			if string(it.Key()) != c.key {
				w.record(it.Key(), it.Value())
			}
		}
		if !written {
			w.record([]byte(c.key), []byte(c.value))
		}
		if err := it.Close(); err != nil {
			t.Fatal(err)
		}
		w.end()
		to := mustCreate(t, testOptions(vfs.NewMem()))
		err = to.Stage(c.pos, &b)
		if err == nil || (c.want != nil && !errors.Is(err, c.want)) {
			t.Errorf("%s: %v", name, err)
		}
		names, _ := to.opts.FS.List(testDir)
		if strings.Count(strings.Join(names, " "), dbPrefix) != 1 {
			t.Errorf("%s: left %q", name, names)
		}
		mustClose(t, to)
	}
}

// TestStageRejectsMisplacedChunks checks that Stage rejects missing, duplicated and reordered
// chunks, and a trailer with the wrong record count.
func TestStageRejectsMisplacedChunks(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	for i := range 3 {
		mustApply(t, s, put(fmt.Sprint(i), strings.Repeat(fmt.Sprint(i), chunkBytes)))
	}
	pos, b := viewBytes(t, s)
	var parts [][]byte // header, chunks, trailer
	for at, next := 0, firstChunkOffset(b); next > at; {
		parts = append(parts, b[at:next])
		at = next
		if n := int(binary.BigEndian.Uint32(b[at:])); n != 0 {
			next = at + 4 + n + 4
		} else {
			parts = append(parts, b[at:])
		}
	}
	if len(parts) < 5 {
		t.Fatalf("only %d parts", len(parts))
	}
	n := len(parts)
	other := binary.BigEndian.AppendUint64(make([]byte, 4), 99)
	other = append(other, parts[n-1][12:16]...)
	other = append(other, sum(other)...)
	for name, c := range map[string][][]byte{
		"missing":       append(append([][]byte{}, parts[:1]...), parts[2:]...),
		"twice":         append(append([][]byte{}, parts[:2]...), parts[1:]...),
		"other order":   append([][]byte{parts[0], parts[2], parts[1]}, parts[3:]...),
		"only the ends": {parts[0], parts[n-1]},
		"other count":   append(append([][]byte{}, parts[:n-1]...), other),
	} {
		to := mustCreate(t, testOptions(vfs.NewMem()))
		if err := to.Stage(pos, bytes.NewReader(bytes.Join(c, nil))); !errors.Is(err,
			group.ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
		mustClose(t, to)
	}
	to := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, to)
	if err := to.Stage(pos, bytes.NewReader(bytes.Join(parts, nil))); err != nil {
		t.Errorf("all parts: %v", err)
	}
}

func FuzzStream(f *testing.F) {
	s := sampleStore(f)
	const one = "\x00\x00\x00\x00\x00\x00\x00\x01"
	for key, value := range map[string]string{metaCatalog: one + "{}", metaRemoved: "\x01"} {
		if err := s.current.db.Set([]byte(key+one), []byte(value)); err != nil {
			f.Fatal(err)
		}
	}
	pos, b := viewBytes(f, s)
	if err := s.Close(); err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add(b[:len(b)-1])
	f.Add(bytes.Replace(b, []byte("mbytes"), []byte("mbytez"), 1))
	f.Add(bytes.Replace(b, []byte(metaCatalog+one), []byte(metaCatalog+"12345678"), 1))
	f.Add(bytes.Replace(b, []byte("b\x00"), []byte("zz"), 1))
	f.Add(bytes.Replace(b, []byte(one+"\x0a"+one), []byte(one+"\x09"+one), 1))
	if !bytes.Equal(withStreamChecksums(b), b) {
		f.Fatal("withStreamChecksums changed a valid stream")
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		opts := testOptions(vfs.NewMem())
		opts.Fatal = func(error) {} // Install also returns the error
		to := mustCreate(t, opts)
		defer mustClose(t, to)
		data = withStreamChecksums(data)
		err := to.Stage(pos, bytes.NewReader(data))
		if err == nil {
			if err = to.Install(pos); err != nil {
				t.Fatalf("Stage accepted a snapshot that Install rejects: %v", err)
			}
		}
		if (err != nil && bytes.Equal(data, b)) ||
			(err == nil && to.Position().Index != pos.Index) {
			t.Errorf("the snapshot was not installed: %v", err)
		}
	})
}

// withStreamChecksums returns a copy of a snapshot stream with its checksums recomputed.
func withStreamChecksums(stream []byte) []byte {
	stream = bytes.Clone(stream)
	var sums []byte
	for b, magic := stream, len(streamMagic); len(b) >= 20; magic = 0 {
		end := int64(magic) + 4 + int64(binary.BigEndian.Uint32(b[magic:]))
		if bytes.HasPrefix(b, []byte(streamMagic)) {
			end += 8 // the disk size
		} else if end == 4 { // the trailer
			end = 16
			copy(b[12:], sum(sums[4:]))
		}
		if end+4 > int64(len(b)) {
			break
		}
		copy(b[end:], sum(b[:end]))
		sums, b = append(sums, b[end:end+4]...), b[end+4:]
	}
	return stream
}

// TestViewIsConsistent checks that a view does not include changes applied after it was taken.
func TestViewIsConsistent(t *testing.T) {
	s := sampleStore(t)
	defer mustClose(t, s)
	want := dump(t, s)
	v, err := s.View()
	if err != nil {
		t.Fatal(err)
	}
	mustApply(t, s, put("later", "x"), del("c"), compact(s.Revision()))
	pruneAndCount(t, s)
	mustFlush(t, s)
	var b bytes.Buffer
	if _, err := v.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	to := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, to)
	if err := errors.Join(to.Stage(v.Position(),
		&b), to.Install(v.Position()), v.Close()); err != nil {
		t.Fatal(err)
	}
	if got := dump(t, to); got != want {
		t.Errorf("the view had\n%s\nwant\n%s", got, want)
	}
}

// TestOldReadersKeepTheirState checks that a view that is open during a snapshot installation still
// reads the old database, whose files are deleted when the view is closed.
func TestOldReadersKeepTheirState(t *testing.T) {
	s := sampleStore(t)
	defer mustClose(t, s)
	want := dump(t, s)
	v, err := s.View()
	if err != nil {
		t.Fatal(err)
	}
	source := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, source)
	mustApply(t, source, put("new", "state"))
	transfer(t, source, s)
	if _, err := s.opts.FS.Stat(s.opts.join("db-000001")); err != nil {
		t.Error("the old database was deleted while it was being read")
	}
	var b bytes.Buffer
	if _, err := v.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	pos := v.Position()
	if err := v.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := s.opts.FS.Stat(s.opts.join("db-000001")); err == nil {
		t.Error("the old database was not deleted")
	}
	to := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, to)
	if err := errors.Join(to.Stage(pos, &b), to.Install(pos)); err != nil {
		t.Fatal(err)
	}
	if got := dump(t, to); got != want {
		t.Errorf("the old view had\n%s\nwant\n%s", got, want)
	}
}

func TestInstallOfAnotherPosition(t *testing.T) {
	s := sampleStore(t)
	defer mustClose(t, s)
	pos, b := viewBytes(t, s)
	to := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, to)
	if err := to.Install(pos); !errors.Is(err, group.ErrNotStaged) {
		t.Errorf("nothing staged: %v", err)
	}
	if err := to.Stage(pos, bytes.NewReader(b)); err != nil {
		t.Fatal(err)
	}
	other := pos
	other.Term++
	if err := to.Install(other); !errors.Is(err, group.ErrNotStaged) {
		t.Errorf("another term: %v", err)
	}
	if err := to.Stage(pos, bytes.NewReader(b)); err != nil {
		t.Errorf("a second Stage: %v", err)
	}
	if err := to.Install(pos); err != nil {
		t.Error(err)
	}
	if err := to.Install(pos); !errors.Is(err, group.ErrNotStaged) {
		t.Errorf("installed twice: %v", err)
	}
}

// TestRangeStreamIsChunked streams a range that is larger than one chunk.
func TestRangeStreamIsChunked(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	large := strings.Repeat("x", rangeStreamChunkBytes/4)
	for i := range 10 {
		mustApply(t, s, put(fmt.Sprint("key ", i), large))
	}
	for name, req := range map[string]*pb.RangeRequest{
		"in order": {Key: []byte{0}, RangeEnd: []byte{0}},
		"sorted": {
			Key: []byte{0}, RangeEnd: []byte{0}, SortTarget: pb.RangeRequest_VALUE,
			SortOrder: pb.RangeRequest_DESCEND,
		},
	} {
		var chunks, keys int
		err := s.RangeStream(context.Background(), req, func(r *pb.RangeStreamResponse) error {
			resp := r.RangeResponse
			chunks++
			keys += len(resp.Kvs)
			if last := keys == 10; last != (resp.Header != nil) || (last && resp.Count != 10) ||
				len(resp.Kvs) > 4 {
				return fmt.Errorf("chunk %d has %d keys, header %v, count %d", chunks,
					len(resp.Kvs), resp.Header, resp.Count)
			}
			return nil
		})
		if err != nil || chunks != 3 || keys != 10 {
			t.Errorf("%s: %d chunks, %d keys, %v", name, chunks, keys, err)
		}
	}
	stop := errors.New("enough")
	err := s.RangeStream(context.Background(),
		&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}},
		func(*pb.RangeStreamResponse) error { return stop })
	if !errors.Is(err, stop) {
		t.Errorf("a receiver that stops: %v", err)
	}
}

// TestOpenErrors checks that Open rejects a corrupt or newer database with an error that identifies
// the problem.
func TestOpenErrors(t *testing.T) {
	set := func(key, value string) func(Options) {
		return func(o Options) {
			full := o.withDefaults()
			db, err := full.openPebble("db-000001", openExisting, full.newDiskMonitor())
			if err != nil {
				t.Fatal(err)
			}
			if value == "" {
				err = db.Delete([]byte(key))
			} else {
				err = db.Set([]byte(key), []byte(value))
			}
			if err := errors.Join(err, db.Flush(), db.Close()); err != nil {
				t.Fatal(err)
			}
		}
	}
	file := func(name, content string) func(Options) {
		return func(o Options) { writeFile(t, o.FS, o.join(name), []byte(content)) }
	}
	for name, c := range map[string]struct {
		do       func(Options)
		want     error
		wantText string
	}{
		"newer format": {set(metaFormat, newerFormat), ErrNewerFormat, "run the newer Kvorum"},
		"no format":    {set(metaFormat, ""), ErrDamaged, testDir},
		"no position":  {set(metaPosition, ""), ErrDamaged, testDir},
		"position":     {set(metaPosition, "\x01\x02"), ErrDamaged, testDir},
		"members":      {set(metaMembers, "nobody"), ErrDamaged, testDir},
		"revision":     {set("mrevision", "1"), nil, "mrevision"},
		"no hash":      {set("mhash", ""), nil, "mhash"},
		"record": {
			set("r\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00", "\xff"), nil, "revision 2",
		},
		"record's key": {set("r123", "\x00"), nil, "72313233"},
		"pointer": {
			file(currentFile, "db-000001 0 0\ncrc32c=00000000\n"), ErrDamaged, testDir + "/CURRENT",
		},
		"empty pointer": {file(currentFile, ""), ErrDamaged, testDir + "/CURRENT"},
		"pointer elsewhere": {
			file(currentFile, string(pointer{name: "db-000009"}.encode())), nil, "db-000009",
		},
		"staged pointer": {file(stagedFile, "x"), ErrDamaged, testDir + "/STAGED"},
	} {
		opts := testOptions(vfs.NewMem())
		mustClose(t, mustCreate(t, opts))
		c.do(opts)
		s, err := Open(opts)
		if err == nil {
			mustClose(t, s)
		}
		if err == nil || (c.want != nil && !errors.Is(err, c.want)) ||
			!strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := Open(testOptions(vfs.NewMem())); err == nil {
		t.Error("Open succeeded in a directory without a database")
	}
}

func TestDecodePointer(t *testing.T) {
	whole := pointer{name: "db-000012", index: 34, term: 5}
	if got, err := decodePointer(whole.encode()); err != nil || got != whole {
		t.Errorf("came back as %+v, %v", got, err)
	}
	for i := range whole.encode() {
		b := whole.encode()
		if _, err := decodePointer(b[:i]); !errors.Is(err, ErrDamaged) {
			t.Errorf("cut to %d bytes: %v", i, err)
		}
		b[i] ^= 4
		if _, err := decodePointer(b); !errors.Is(err, ErrDamaged) {
			t.Errorf("flipped at %d: %v", i, err)
		}
	}
	for _, line := range []string{
		"db-1 0 0", "db-000001 0", "db-000000 0 0", "db-000001 -1 0", "../etc 0 0",
		"db-000001 0 0 0",
	} {
		if got, err := decodePointer(signed(line)); !errors.Is(err, ErrDamaged) {
			t.Errorf("%q: %+v, %v", line, got, err)
		}
	}
}

func signed(line string) []byte {
	return fmt.Appendf(nil, "%s\ncrc32c=%x\n", line, sum([]byte(line+"\n")))
}

// newerFormat is the format record of the next feature level.
var newerFormat = string(formatRecord(level.Max + 1))
