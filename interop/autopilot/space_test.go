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
	c := newCluster(t, 3, false, fmt.Sprint("--quota-backend-bytes=", quotaBytes))
	c.start()
	value := make([]byte, *valueBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	var written atomic.Int64
	var running sync.WaitGroup
	began := time.Now()
	for writer := range 12 {
		conn := c.client(c.members[writer%len(c.members)])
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
	a := c.members[0]
	t.Logf("wrote %d MiB with a quota of %d MiB: %d compactions, %d MiB of tables on disk",
		written.Load()>>20, quotaBytes>>20, a.actions("compact"), sizeOf(a.dir+"/state")>>20)
	for _, m := range c.members {
		if strings.Contains(m.log(), "NOSPACE") {
			t.Errorf("member %s raised NOSPACE", m.name)
		}
	}

	conn, n := c.client(a), 0
	eventually(t, func() (err error) {
		for ; err == nil; n++ {
			_, err = conn.Put(t.Context(),
				&pb.PutRequest{Key: fmt.Append(nil, "big", n), Value: make([]byte, 64<<10)})
		}
		if v, _ := a.view(); len(v.Alarms) == 0 {
			return errors.Join(errors.New("current keys have not raised NOSPACE"), err)
		}
		return nil
	})
	_, err := conn.DeleteRange(t.Context(),
		&pb.DeleteRangeRequest{Key: []byte("big"), RangeEnd: []byte("bih")})
	must(t, err)
	c.awaitHealthy()
	_, err = conn.Put(t.Context(), &pb.PutRequest{Key: []byte("key0"), Value: value})
	must(t, err)
	if n := a.actions("disarm"); n != 1 {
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

// TestQuotaFollowsSmallestMember gives one member a small memory budget.
func TestQuotaFollowsSmallestMember(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, false)
	c.members[1].args = append(c.members[1].args, "--memory-budget=96MiB")
	c.start()
	c.members[0].awaitLog("member b has 96MiB of memory budget")
	status, err := c.client(c.members[0]).Status(t.Context())
	must(t, err)
	if status.DbSizeQuota != 192<<20 {
		t.Errorf("the quota is %d, want 192 MiB", status.DbSizeQuota)
	}
}
