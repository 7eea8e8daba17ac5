package etcddir

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path"
	"slices"
	"strconv"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/bounded"
)

// maxV2SnapshotBytes limits a *.snap file, which is decoded in memory. Without keys of the v2 API,
// it has a few kilobytes.
const maxV2SnapshotBytes = 128 << 20

// v2Snapshot is a *.snap file: etcd's v2 store and Raft configuration at one log entry.
type v2Snapshot struct {
	file   string
	index  uint64
	config *raftpb.ConfState
	root   *v2Node
}

// fileName returns the name of the *.snap file for a snapshot record.
func (s Snapshot) fileName() string { return fmt.Sprintf("%016x-%016x.snap", s.Term, s.Index) }

// v2Node is a key of the v2 store, or a directory if Children is not nil.
type v2Node struct {
	Path       string
	Value      string
	ExpireTime time.Time
	Children   map[string]*v2Node
}

// children returns the children of the directory at a path below n, or nil.
func (n *v2Node) children(names ...string) map[string]*v2Node {
	switch {
	case n == nil:
		return nil
	case len(names) == 0:
		return n.Children
	}
	return n.Children[names[0]].children(names[1:]...)
}

// readV2Snapshot reads the newest snapshot file that the WAL refers to and continues from. Like
// etcd, it falls back to an older file, or to the whole WAL, if a file is corrupt. The result is
// nil if there is no file.
func (d *Directory) readV2Snapshot() (*v2Snapshot, error) {
	var corruption error
	for i, snapRecord := range slices.Backward(d.Log.Snapshots) {
		if i < len(d.Log.Snapshots)-1 && (d.Log.First == 0 || d.Log.First > snapRecord.Index+1) {
			break
		}
		name := d.fs.PathJoin(d.snap, snapRecord.fileName())
		data, err := d.readSnapshotFile(name)
		switch {
		case errors.Is(err, os.ErrNotExist):
			continue
		case errors.Is(err, ErrUnsupported):
			corruption = err
			continue
		case err != nil:
			return nil, fmt.Errorf("failed to read %s: %w", name, err)
		}
		s, err := decodeV2Snapshot(data)
		if err == nil {
			s.file, s.index = name, snapRecord.Index
			return s, nil
		}
		corruption = fmt.Errorf("%w: %s: %w: restore the file, or remove this member from the "+
			"cluster and add it back with an empty data directory",
			ErrDamaged, name, err)
	}
	if d.Log.First == 1 {
		return nil, nil
	}
	return nil, corruption
}

func (d *Directory) readSnapshotFile(name string) ([]byte, error) {
	f, err := d.fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > maxV2SnapshotBytes {
		return nil, fmt.Errorf("%w: %s is larger than %d MiB, so it holds v2 keys or is corrupt: "+
			"delete the v2 keys, run etcd with --snapshot-count 1 until it has written a new "+
			"file, and retry", ErrUnsupported, name, maxV2SnapshotBytes>>20)
	}
	return bounded.ReadAll(f, maxV2SnapshotBytes)
}

func decodeV2Snapshot(file []byte) (*v2Snapshot, error) {
	var sum uint32
	var data []byte
	err := eachField(file, func(number protowire.Number, value uint64, b []byte) {
		switch number {
		case 1:
			sum = uint32(value)
		case 2:
			data = b
		}
	})
	if err != nil {
		return nil, err
	}
	if crc32.Checksum(data, castagnoli) != sum {
		return nil, errors.New("checksum mismatch")
	}
	var snapshot raftpb.Snapshot
	if err := proto.Unmarshal(data, &snapshot); err != nil {
		return nil, err
	}
	var store struct{ Root *v2Node }
	if err := json.Unmarshal(snapshot.GetData(), &store); err != nil {
		return nil, fmt.Errorf("v2 store: %w", err)
	}
	return &v2Snapshot{config: snapshot.GetMetadata().GetConfState(), root: store.Root}, nil
}

// membership returns the members that the snapshot records.
func (s *v2Snapshot) membership() (*Membership, error) {
	m := newMembership()
	m.configure(s.config)
	var errs []error
	for name, node := range s.root.children("0", "members") {
		id, err := strconv.ParseUint(name, 16, 64)
		row := etcdsnap.Member{ID: id}
		for _, part := range node.children() { // raftAttributes and attributes
			if part != nil {
				errs = append(errs, json.Unmarshal([]byte(part.Value), &row))
			}
		}
		m.table[id], errs = row, append(errs, err)
	}
	for name := range s.root.children("0", "removed_members") {
		id, err := strconv.ParseUint(name, 16, 64)
		m.removed[id], errs = true, append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("%w: %s: member table: %w", ErrDamaged, s.file, err)
	}
	return m, nil
}

// RaftSnapshot returns the Raft snapshot that etcd would create for a database. Its data is a v2
// store with the members and the cluster version, which etcd 3.5 reads instead of the database.
func RaftSnapshot(s etcdsnap.State) *raftpb.Snapshot {
	root := &v2Node{Path: "/", Children: map[string]*v2Node{}}
	root.directory("1") // the keys of the v2 API
	cluster := root.directory("0")
	for _, m := range s.Members {
		node := cluster.directory("members").directory(strconv.FormatUint(m.ID, 16))
		node.set("raftAttributes", mustJSON(struct {
			PeerURLs  []string `json:"peerURLs"`
			IsLearner bool     `json:"isLearner,omitempty"`
		}{m.PeerURLs, m.IsLearner}))
		node.set("attributes", mustJSON(struct {
			Name       string   `json:"name,omitempty"`
			ClientURLs []string `json:"clientURLs,omitempty"`
		}{m.Name, m.ClientURLs}))
	}
	for _, id := range s.Removed {
		cluster.directory("removed_members").set(strconv.FormatUint(id, 16), nil)
	}
	if s.ClusterVersion != "" {
		cluster.set("version", []byte(s.ClusterVersion))
	}
	return &raftpb.Snapshot{
		Data: mustJSON(struct {
			Root           *v2Node
			CurrentVersion int
		}{root, 2}),
		Metadata: &raftpb.SnapshotMetadata{
			Index: new(s.ConsistentIndex), Term: new(s.Term),
			ConfState: &raftpb.ConfState{
				Voters: s.ConfState.Voters, Learners: s.ConfState.Learners,
			},
		},
	}
}

// directory returns a subdirectory, which it creates if necessary.
func (n *v2Node) directory(name string) *v2Node {
	if n.Children[name] == nil {
		n.Children[name] = &v2Node{Path: path.Join(n.Path, name), Children: map[string]*v2Node{}}
	}
	return n.Children[name]
}

func (n *v2Node) set(name string, value []byte) {
	n.Children[name] = &v2Node{Path: path.Join(n.Path, name), Value: string(value)}
}

// encodeV2Snapshot returns the content of a *.snap file.
func encodeV2Snapshot(s *raftpb.Snapshot) []byte {
	data := mustMarshal(s)
	return appendData(appendNumber(nil, 1, uint64(crc32.Checksum(data, castagnoli))), 2, data)
}

func mustJSON(v any) []byte { return assert.Must(json.Marshal(v)) }
