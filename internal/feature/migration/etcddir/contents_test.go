package etcddir

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// testDirectory builds an etcd 3.5 directory. Its database is a real one, and its member table has
// a member that does not appear in the WAL, as after a restore by etcdctl 3.4.
type testDirectory struct {
	t     *testing.T
	path  string
	log   logWriter
	index uint64
}

func newTestDirectory(t *testing.T) *testDirectory {
	d := &testDirectory{t: t, path: t.TempDir()}
	if err := os.CopyFS(d.path, os.DirFS(filepath.Join("testdata", "3.5.21"))); err != nil {
		t.Fatal(err)
	}
	d.log.begin()
	return d
}

func (d *testDirectory) write(name string, data []byte) {
	if err := os.WriteFile(filepath.Join(d.path, memberDir, name), data, 0o600); err != nil {
		d.t.Fatal(err)
	}
}

func (d *testDirectory) add(kind raftpb.EntryType, data []byte) {
	d.index++
	d.log.message(typeEntry,
		&raftpb.Entry{Index: new(d.index), Term: new(uint64(2)), Type: &kind, Data: data})
}

func (d *testDirectory) change(kind raftpb.ConfChangeType, id uint64, url string) {
	data, _ := proto.Marshal(&raftpb.ConfChange{
		Type: &kind, NodeId: &id, Context: fmt.Appendf(nil, `{"id":%d,"peerURLs":[%q]}`, id, url),
	})
	d.add(raftpb.EntryConfChange, data)
}

func text(number protowire.Number, value string) []byte {
	return protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value)
}

func (d *testDirectory) v2(method, path, value string) {
	d.add(raftpb.EntryNormal, []byte(string(text(2, method))+string(text(3, path))+
		string(text(4, value))))
}

// snapshot starts the log after a snapshot of member 7, with more v2 nodes below the root.
func (d *testDirectory) snapshot(nodes string) []byte {
	data, _ := proto.Marshal(&raftpb.Snapshot{
		Metadata: &raftpb.SnapshotMetadata{ConfState: &raftpb.ConfState{Voters: []uint64{7}}},
		Data: []byte(`{"Root":{"Children":{"0":{"Children":{"members":{"Children":{"7":` +
			`{"Children":{"raftAttributes":{"Value":"{\"peerURLs\":[\"a\"]}"}}}}}}}` +
			nodes + `}}}`),
	})
	file := append(numbers(uint64(crc32.Checksum(data, castagnoli))), text(2, string(data))...)
	d.index = 1
	d.log.record(typeSnapshot, numbers(1, 1))
	d.write(snapshotName, file)
	return file
}

const snapshotName = "snap/0000000000000001-0000000000000001.snap"

// pad moves the log past the index of the database.
func (d *testDirectory) pad() {
	for d.index < 30 {
		d.add(raftpb.EntryNormal, nil)
	}
}

func (d *testDirectory) open() (*Directory, error) {
	d.pad()
	d.log.state(2, d.index)
	d.write("wal/"+logName, d.log.Bytes())
	dir, err := Open(vfs.Default, d.path, "")
	if err != nil {
		return nil, err
	}
	d.t.Cleanup(func() { _ = dir.Close() })
	return dir, dir.CheckContents()
}

func TestMembersAreThoseThatEtcdApplied(t *testing.T) {
	d := newTestDirectory(t)
	d.snapshot("")
	d.change(raftpb.ConfChangeAddNode, 8, "a") // rejected: the URL is taken
	d.change(raftpb.ConfChangeAddLearnerNode, 9, "b")
	d.change(raftpb.ConfChangeAddLearnerNode, 10, "c") // rejected: too many learners
	d.change(raftpb.ConfChangeUpdateNode, 7, "b")      // rejected: the URL is taken
	d.change(raftpb.ConfChangeRemoveNode, 11, "")      // rejected: not a member
	d.v2("PUT", "/0/members/7/attributes", `{"name":"seven"}`)
	dir, err := d.open()
	if err != nil {
		t.Fatal(err)
	}
	const want = "[{7 [a] false seven []} {9 [b] true  []}] []"
	if got := fmt.Sprint(dir.Members, dir.Removed); got != want {
		t.Errorf("members and removed members are %s, want %s", got, want)
	}
}

func TestUnsupportedContents(t *testing.T) {
	const key = `,"1":{"Children":{"k":{"Value":"v"}}}`
	for name, c := range map[string]struct {
		nodes string
		log   func(d *testDirectory)
		want  string // in the error
	}{
		"key in the snapshot": {key, func(*testDirectory) {}, `v2 keys, such as "/k"`},
		"key in the log":      {"", func(d *testDirectory) { d.v2("PUT", "/1/a/b", "") }, `"/a/b"`},
		"queue":               {"", func(d *testDirectory) { d.v2("POST", "/1/q", "") }, `"/q/`},
		"deleted key":         {key, func(d *testDirectory) { d.v2("DELETE", "/1/k", "") }, ""},
		"user": {
			"", func(d *testDirectory) { d.v2("PUT", "/2/users/u", "") }, "users or roles",
		},
		"newer cluster": {
			"", func(d *testDirectory) { d.v2("PUT", "/0/version", "3.8.0") }, "newest supported",
		},
		"unknown request": {"", func(d *testDirectory) {
			d.pad()
			d.add(raftpb.EntryNormal, text(1500, ""))
		}, "entry 31 has an unknown type"},
	} {
		d := newTestDirectory(t)
		d.snapshot(c.nodes)
		c.log(d)
		_, err := d.open()
		refused := errors.Is(err, ErrUnsupported) && strings.Contains(err.Error(), c.want)
		if c.want == "" && err != nil || c.want != "" && !refused {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestConditionalV2Requests(t *testing.T) {
	number := func(field protowire.Number, value uint64) string {
		tag := protowire.AppendTag(nil, field, protowire.VarintType)
		return string(protowire.AppendVarint(tag, value))
	}
	request := func(method, path string) string {
		return string(text(2, method)) + string(text(3, path))
	}
	put := func(value string) string { return request("PUT", "/1/k") + string(text(4, value)) }
	ifValue := func(value string) string { return string(text(6, value)) }
	del, post := request("DELETE", "/1/k"), request("POST", "/1/k")
	ifIndex, ifAbsent := number(7, 9), number(8, 0)
	recursive, refresh := number(12, 1), number(17, 1)
	for name, c := range map[string]struct {
		log     []string
		remains bool
	}{
		"same value":     {[]string{put("a") + ifAbsent, del + ifValue("a")}, false},
		"other value":    {[]string{put("a"), del + ifValue("b")}, true},
		"index":          {[]string{put("a"), del + ifValue("a") + ifIndex}, true},
		"swap":           {[]string{put("a"), put("b") + ifValue("a"), del + ifValue("b")}, false},
		"failed swap":    {[]string{put("a"), put("b") + ifValue("c"), del + ifValue("b")}, true},
		"swap by index":  {[]string{put("a"), put("b") + ifIndex, del + ifValue("a")}, true},
		"failed create":  {[]string{put("a"), put("b") + ifAbsent, del + ifValue("b")}, true},
		"refresh":        {[]string{put("a"), put("") + refresh, del + ifValue("a")}, false},
		"queue":          {[]string{post, request("DELETE", "/1/k/7")}, true},
		"queue's parent": {[]string{post, del + recursive}, false},
	} {
		keys := V2Data{}
		for _, data := range c.log {
			keys.Apply(&raftpb.Entry{Data: []byte(data)})
		}
		if err := keys.Check(); (err != nil) != c.remains ||
			c.remains && !strings.HasSuffix(err.Error(), `rm --recursive "/k"`) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// TestCorruptSnapshotFile checks that an unreadable snapshot file is an error, because it may hold
// v2 keys.
func TestCorruptSnapshotFile(t *testing.T) {
	d := newTestDirectory(t)
	file := d.snapshot("")
	file[len(file)/2] ^= 1
	d.write(snapshotName, file)
	if _, err := d.open(); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v", err)
	}
}

func TestOversizedSnapshotFile(t *testing.T) {
	d := newTestDirectory(t)
	d.snapshot("")
	err := os.Truncate(filepath.Join(d.path, memberDir, snapshotName), maxV2SnapshotBytes+1)
	if err == nil {
		_, err = d.open()
	}
	if !errors.Is(err, ErrUnsupported) {
		t.Errorf("got %v", err)
	}
}

func FuzzV2(f *testing.F) {
	f.Add(append(text(2, "PUT"), text(3, "/0/members/7/attributes")...))
	f.Add([]byte(`{"Root":{"Children":{"0":{"Children":{"members":{"Children":{"7":null}}}}}}}`))
	f.Fuzz(func(_ *testing.T, b []byte) {
		_, _ = DecodeRequest(&raftpb.Entry{Data: b})
		_, _ = decodeV2Snapshot(b)
		data, _ := proto.Marshal(&raftpb.Snapshot{Data: b})
		file := append(numbers(uint64(crc32.Checksum(data, castagnoli))), text(2, string(data))...)
		if s, err := decodeV2Snapshot(file); err == nil {
			_, _ = s.membership()
			V2Data{}.add("", s.root)
		}
	})
}
