package differential

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/prototext"

	"github.com/kvorum/kvorum/lab/harness"
)

// snapshotTools holds the binaries that save and restore snapshots.
type snapshotTools struct {
	t               *testing.T
	etcdutl, kvorum string
}

// run runs a program and returns what it prints.
func (m *snapshotTools) run(program string, args ...string) string {
	m.t.Helper()
	cmd := exec.CommandContext(m.t.Context(), program, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	out, err := harness.Run(cmd)
	harness.Must(m.t, err)
	return out.Stdout
}

// restored restores a snapshot into a single-member cluster and starts it.
func (m *snapshotTools) restored(program []string, file, token string) *side {
	m.t.Helper()
	s := newSide(m.t, token, program, 1)
	flags := append(s.cluster.Members[0].IdentityArgs(), "--initial-cluster-token="+token)
	if program[0] == m.kvorum {
		flags = append(flags, "--bump-revision=0") // the default of etcdutl
		m.run(m.kvorum, append([]string{"snapshot", "restore", file}, flags...)...)
	} else {
		m.run(m.etcdutl, append([]string{"snapshot", "restore", file}, flags...)...)
	}
	startSides(s)
	return s
}

// history writes the keys, leases, users and roles that a snapshot must preserve.
func history(ctx context.Context, t *testing.T, s *side) {
	t.Helper()
	kv, leases := s.kv(0), pb.NewLeaseClient(s.conns[0])
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	put := func(key, value string, lease int64) {
		t.Helper()
		_, err := kv.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease})
		must(err)
	}
	for _, l := range []*pb.LeaseGrantRequest{
		{ID: 1000, TTL: 3600}, {ID: 1 << 62, TTL: 7200}, {ID: 77, TTL: 9999},
	} {
		_, err := leases.LeaseGrant(ctx, l)
		must(err)
	}
	for i := range 40 {
		put(fmt.Sprintf("key%02d", i%13), strings.Repeat(fmt.Sprint(i), i*20), 0)
	}
	put("leased", "a", 1000)
	put("leased too", "b", 1<<62)
	put("key05", "leased for a while", 1000)
	put("key05", "no more", 0)
	put("\xff\x00 bytes", "\x00\xfe", 0)
	put("large", strings.Repeat("x", 300_000), 0)
	_, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{
		Key: []byte("key00"), RangeEnd: []byte("key03"),
	})
	must(err)
	for _, args := range [][]string{
		{"user", "add", "root:secret"}, {"user", "add", "reader:pass"},
		{"user", "add", "certificate", "--no-password"},
		{"role", "add", "root"}, {"role", "add", "r"},
		{"role", "grant-permission", "r", "read", "key0", "key9"},
		{"role", "grant-permission", "r", "readwrite", "own"},
		{"user", "grant-role", "reader", "r"}, {"user", "grant-role", "root", "root"},
	} {
		s.etcdctl(t, args...)
	}
	_, err = kv.Compact(ctx, &pb.CompactionRequest{Revision: 30, Physical: true})
	must(err)
	_, err = kv.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{
		{
			Request: &pb.RequestOp_RequestPut{
				RequestPut: &pb.PutRequest{Key: []byte("key01"), Value: []byte("again")},
			},
		},
		{
			Request: &pb.RequestOp_RequestPut{
				RequestPut: &pb.PutRequest{Key: []byte("txn"), Value: []byte("x")},
			},
		},
		{
			Request: &pb.RequestOp_RequestDeleteRange{
				RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("key07")},
			},
		},
	}})
	must(err)
}

// etcdctl runs etcdctl against a single-member cluster and returns its output.
func (s *side) etcdctl(t *testing.T, args ...string) string {
	t.Helper()
	m := &snapshotTools{t: t}
	// A login computes a bcrypt hash, which can exceed the default timeouts on a busy machine.
	flags := []string{
		"--endpoints=" + s.cluster.Members[0].Client, "--dial-timeout=1m", "--command-timeout=1m",
	}
	return m.run(shared.etcdctl, append(flags, args...)...)
}

// contents dumps a cluster's keys at every revision, and its leases, users and roles, as text.
func contents(ctx context.Context, t *testing.T, s *side) string {
	t.Helper()
	var b strings.Builder
	kv, leases := s.kv(0), pb.NewLeaseClient(s.conns[0])
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	now, err := kv.Range(ctx, all)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprintln(&b, "revision", now.Header.Revision)
	for rev := int64(1); rev <= now.Header.Revision+1; rev++ {
		resp, err := kv.Range(ctx, &pb.RangeRequest{
			Key: all.Key, RangeEnd: all.RangeEnd, Revision: rev,
		})
		fmt.Fprintf(&b, "at %d: %d keys, %v\n", rev, resp.GetCount(), err)
		for _, pair := range resp.GetKvs() {
			fmt.Fprintf(&b, "  %q create %d mod %d version %d lease %d: %d bytes %.60q\n",
				pair.Key, pair.CreateRevision, pair.ModRevision, pair.Version, pair.Lease,
				len(pair.Value), pair.Value)
		}
	}
	list, err := leases.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprintln(&b, len(list.Leases), "leases")
	for _, id := range []int64{77, 1000, 1 << 62} {
		resp, err := leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id, Keys: true})
		fmt.Fprintf(&b, "lease %d: granted %d, more than 1000 left: %v, keys %q, %v\n", id,
			resp.GetGrantedTTL(), resp.GetTTL() > 1000, resp.GetKeys(), err)
	}
	for _, args := range [][]string{
		{"user", "list"}, {"user", "get", "reader", "--detail"}, {"role", "list"},
		{"role", "get", "r"}, {"auth", "status"},
	} {
		fmt.Fprintf(&b, "%s\n%s", args, s.etcdctl(t, args...))
	}
	return b.String()
}

// TestSnapshotsGoBothWays restores snapshots from Kvorum to etcd and from etcd to Kvorum, and
// compares the contents before and after.
func TestSnapshotsGoBothWays(t *testing.T) {
	if !shared.subjectIsKvorum {
		t.Skip("requires kvorum as the subject")
	}
	for _, c := range []struct {
		name     string
		from, to []string
	}{
		{"from Kvorum to etcd", shared.subject, shared.etcd},
		{"from etcd to Kvorum", shared.etcd, shared.subject},
		{"from Kvorum to Kvorum", shared.subject, shared.subject},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := &snapshotTools{t, harness.Program(t, "etcdutl"), shared.subject[0]}
			from := newSide(t, "origin", c.from, 1)
			startSides(from)
			history(t.Context(), t, from)
			want := contents(t.Context(), t, from)
			file := m.save(from.cluster, t.TempDir())
			m.sameStatus(file)
			to := m.restored(c.to, file, "restored")
			if got := contents(t.Context(), t, to); got != want {
				t.Errorf("got\n%s\nwant\n%s", got, want)
			}
			m.checkUsable(to)
			to.etcdctl(t, "auth", "enable")
			if got := to.etcdctl(t, "--user=reader:pass", "get", "key05"); got != "key05\nnew\n" {
				t.Errorf("a user of the old cluster reads %q", got)
			}
		})
	}
}

// save saves a snapshot with both kvorum and etcdctl. Nothing is written in between, so the files
// must have the same size.
func (m *snapshotTools) save(c *harness.Cluster, dir string) string {
	m.t.Helper()
	file, other := filepath.Join(dir, "one.db"), filepath.Join(dir, "other.db")
	m.run(m.kvorum, "snapshot", "save", file, "--endpoints="+c.Members[0].Client)
	m.run(shared.etcdctl, "--endpoints="+c.Members[0].Client, "snapshot", "save", other)
	one, err1 := os.ReadFile(file)
	two, err2 := os.ReadFile(other)
	if err1 != nil || err2 != nil || len(one) != len(two) {
		m.t.Errorf("kvorum saved %d bytes, etcdctl %d: %v, %v", len(one), len(two), err1, err2)
	}
	return file
}

// sameStatus compares the snapshot status reported by kvorum and by etcdutl.
func (m *snapshotTools) sameStatus(file string) {
	m.t.Helper()
	var ours struct {
		Hash     uint32
		Revision int64
		Keys     int   `json:"total_key"`
		Size     int64 `json:"total_size_bytes"`
		Version  string
	}
	var theirs struct {
		Hash      uint32
		Revision  int64
		TotalKey  int
		TotalSize int64
		Version   string
	}
	err1 := json.Unmarshal([]byte(m.run(m.kvorum, "snapshot", "status", file, "-o", "json")), &ours)
	err2 := json.Unmarshal([]byte(m.run(m.etcdutl, "snapshot", "status", file, "-w", "json")),
		&theirs)
	if err1 != nil || err2 != nil || ours.Hash != theirs.Hash || ours.Revision != theirs.Revision ||
		ours.Keys != theirs.TotalKey ||
		ours.Size != theirs.TotalSize || ours.Version != theirs.Version {
		m.t.Errorf("kvorum reports %+v, %v; etcdutl %+v, %v", ours, err1, theirs, err2)
	}
}

// checkUsable writes to a restored cluster and watches its history from the compacted revision.
func (m *snapshotTools) checkUsable(s *side) {
	m.t.Helper()
	ctx := m.t.Context()
	before, err := s.kv(0).Range(ctx, &pb.RangeRequest{Key: []byte("x")})
	if err != nil {
		m.t.Fatal(err)
	}
	c, err := clientv3.New(clientv3.Config{Endpoints: s.cluster.Addresses()})
	if err != nil {
		m.t.Fatal(err)
	}
	defer c.Close()
	put, err := c.Put(ctx, "key05", "new")
	if err != nil || put.Header.Revision != before.Header.Revision+1 {
		m.t.Errorf("put after revision %d: %v, %v", before.Header.Revision,
			prototext.Format((*pb.PutResponse)(put)), err)
	}
	watching, stop := context.WithTimeout(ctx, stepTimeout)
	defer stop()
	next := int64(31)
	for resp := range c.Watch(watching, "", clientv3.WithPrefix(), clientv3.WithRev(31)) {
		if resp.Err() != nil {
			m.t.Fatal(resp.Err())
		}
		for _, e := range resp.Events {
			if e.Kv.ModRevision != next && e.Kv.ModRevision != next+1 {
				m.t.Errorf("an event of revision %d after %d", e.Kv.ModRevision, next)
			}
			next = e.Kv.ModRevision
		}
		if next >= put.Header.Revision {
			return
		}
	}
	m.t.Errorf("the watch ended at revision %d", next)
}
