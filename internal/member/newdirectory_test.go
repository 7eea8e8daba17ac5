package member_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// TestNewDirectoriesAreDurable simulates a power loss after a member's first write, for several
// forms of data directory path.
func TestNewDirectoriesAreDurable(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{"data", "data/", "/var/lib/kvorum/one"} {
		fs := vfs.NewCrashableMem()
		s, err := membertest.Open(member.Config{DataDir: dir, FS: fs})
		if err != nil {
			t.Fatal(err)
		}
		s.MustPut(t, "key", "value")
		left := fs.CrashClone(vfs.CrashCloneCfg{})
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if s, err = membertest.Open(member.Config{DataDir: dir, FS: left}); err != nil {
			t.Fatalf("%s: %v", dir, err)
		}
		resp, err := s.Keys.Range(t.Context(), &pb.RangeRequest{Key: []byte("key")})
		if err != nil || len(resp.Kvs) != 1 {
			t.Errorf("%s: the acknowledged write is gone: %v, %v", dir, resp, err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
