package autopilot

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/lab/harness"
)

var (
	overwrite = flag.Duration("overwrite", 0,
		"minimum time for which keys are overwritten (default: until 8 quotas are written)")
	valueBytes = flag.Int("value-bytes", 32<<10, "size of the values that are overwritten")
)

const quotaBytes = 4 << 20

// TestOverwritesNeverCauseNoSpace overwrites keys through all members as fast as possible, and
// never compacts. No put may fail. It then fills the quota with current keys, and deletes them.
func TestOverwritesNeverCauseNoSpace(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, harness.Plaintext, fmt.Sprint("--quota-backend-bytes=", quotaBytes))
	startAll(c)
	value := make([]byte, *valueBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	var written atomic.Int64
	var running sync.WaitGroup
	began := time.Now()
	for writer := range 12 {
		conn := connect(c.Members[writer%len(c.Members)])
		running.Go(func() {
			for written.Load() < 8*quotaBytes || time.Since(began) < *overwrite {
				_, err := conn.Put(t.Context(),
					&pb.PutRequest{Key: fmt.Append(nil, "key", writer), Value: value})
				if err != nil && strings.Contains(err.Error(), "space exceeded") ||
					time.Since(began) > *overwrite+patience {
					t.Errorf("after %d bytes: %v", written.Load(), err)
					return
				}
				if err == nil {
					written.Add(int64(len(value)))
				}
			}
		})
	}
	running.Wait()
	a := c.Members[0]
	t.Logf("wrote %d MiB with a quota of %d MiB: %d compactions, %d MiB of tables on disk",
		written.Load()>>20, quotaBytes>>20, actions(a, "compact"), sizeOf(a.Dir+"/state")>>20)
	for _, m := range c.Members {
		if strings.Contains(m.Logged(), "NOSPACE") {
			t.Errorf("member %s raised NOSPACE", m.Name)
		}
	}

	conn, n := connect(a), 0
	eventually(t, func() (err error) {
		for ; err == nil; n++ {
			_, err = conn.Put(t.Context(),
				&pb.PutRequest{Key: fmt.Append(nil, "big", n), Value: make([]byte, 64<<10)})
		}
		if v, _ := viewOf(a); len(v.Alarms) == 0 {
			return errors.Join(errors.New("current keys have not raised NOSPACE"), err)
		}
		return nil
	})
	_, err := conn.DeleteRange(t.Context(),
		&pb.DeleteRangeRequest{Key: []byte("big"), RangeEnd: []byte("bih")})
	must(t, err)
	awaitHealthy(c)
	_, err = conn.Put(t.Context(), &pb.PutRequest{Key: []byte("key0"), Value: value})
	must(t, err)
	if n := actions(a, "disarm"); n != 1 {
		t.Errorf("the alarm was cleared %d times, want once", n)
	}
}

func sizeOf(dir string) (total int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil {
			if info, err := entry.Info(); err == nil {
				total += info.Size()
			}
		}
		return nil
	})
	return total
}

// TestQuotaFollowsDiskSpace gives one member a small memory budget, which limited the quota to
// twice its size while all keys were in memory.
func TestQuotaFollowsDiskSpace(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, harness.Plaintext)
	c.Members[1].Flags = append(c.Members[1].Flags, "--memory-budget=96MiB")
	startAll(c)
	c.Members[0].AwaitLog("of disk space")
	status, err := connect(c.Members[0]).Status(t.Context())
	must(t, err)
	if status.DbSizeQuota <= 192<<20 {
		t.Errorf("the quota is %d, want more than 192 MiB", status.DbSizeQuota)
	}
}
