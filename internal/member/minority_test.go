package member_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// corruptions modify a file whose first used bytes hold data, followed by zeros.
var corruptions = map[string]func(b []byte, used int) []byte{
	"middle flipped": func(b []byte, used int) []byte { b[used/2] ^= 0x55; return b },
	"end flipped":    func(b []byte, used int) []byte { b[used-1] ^= 0x55; return b },
	"cut":            func(b []byte, used int) []byte { return b[:used/2] },
}

// TestCorruptionOnAMinority crashes one of three members and corrupts each kind of its files. It
// must restart with all acknowledged writes or stop, and the others must keep serving.
func TestCorruptionOnAMinority(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	if testing.Short() {
		t.Skip("starts about twenty clusters")
	}
	served := map[bool]int{}
	for name, damage := range corruptions {
		for n, count := 0, 1; n < count; n++ {
			t.Run(fmt.Sprint(name, " ", n), func(t *testing.T) {
				l := membertest.NewCluster(t)
				victim, other, left := crashFollower(l)
				used := func(b []byte) int { return len(bytes.TrimRight(b, "\x00")) }
				paths := slices.DeleteFunc(slices.Sorted(maps.Keys(left)),
					func(path string) bool { return used(left[path]) == 0 })
				paths = slices.CompactFunc(paths, func(a, b string) bool {
					return strings.HasSuffix(a, ".sst") && strings.HasSuffix(b, ".sst")
				})
				count = len(paths)
				path := paths[n%count]
				left[path] = damage(left[path], used(left[path]))
				err := recoverOn(l, victim, membertest.DiskOf(t, left))
				t.Logf("%s: %v", path, err)
				served[err == nil]++
				membertest.WaitFor(t, "the others serve", func() bool { return hasAll(t, other) })
			})
		}
	}
	if served[true] == 0 || served[false] == 0 {
		t.Errorf("%d served, %d stopped: want both outcomes", served[true], served[false])
	}
}

// crashFollower starts three members and returns the files of a follower after a power loss. Half
// of the keys are in its database, and the rest only in its Raft log.
func crashFollower(
	l *membertest.Cluster,
) (victim, other *membertest.Member, left map[string][]byte) {
	t := l.T
	all := l.StartThree(func() vfs.FS { return vfs.NewCrashableMem() })
	if victim, other = all[0], all[1]; victim.Monitor.Meter.Measure().IsLeader {
		victim, other = other, victim
	}
	for i := range corruptionKeys {
		put := &pb.PutRequest{Key: fmt.Appendf(nil, "k%03d", i), Value: []byte(value(i))}
		membertest.WaitFor(t, "a put", func() bool {
			_, err := victim.Keys.Put(t.Context(), put)
			return err == nil
		})
		if i == corruptionKeys/2 {
			if err := victim.Store.Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	cut := victim.Config.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
	if err := victim.Close(); err != nil {
		t.Fatal(err)
	}
	return victim, other, membertest.ReadFiles(t, cut, "data", map[string][]byte{})
}

// recoverOn restarts a member on disk. It returns nil if the member serves, and otherwise its stop
// reason.
func recoverOn(l *membertest.Cluster, m *membertest.Member, disk vfs.FS) (err error) {
	broken, fatal := context.WithCancelCause(context.Background())
	defer fatal(nil)
	m, err = l.Restart(m, func(c *member.Config) {
		c.FS, c.Store.Fatal = disk, fatal
	})
	if err != nil {
		return err
	}
	membertest.WaitFor(l.T, "the member serves or stops", func() bool {
		select {
		case <-broken.Done():
			err = context.Cause(broken)
		case <-m.Done():
			err = m.Err()
		default:
			return hasAll(l.T, m)
		}
		return true
	})
	return err
}

// hasAll reports whether a member serves a read. If it does, it must have all keys.
func hasAll(t *testing.T, m *membertest.Member) bool {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	resp, err := m.Keys.Range(ctx, &pb.RangeRequest{Key: []byte("k0"), RangeEnd: []byte("l")})
	if err != nil {
		return false
	}
	if len(resp.Kvs) != corruptionKeys {
		t.Fatalf("%s serves %d of %d keys", m.Config.Name, len(resp.Kvs), corruptionKeys)
	}
	for i, kv := range resp.Kvs {
		if string(kv.Value) != value(i) {
			t.Fatalf("%s serves another value of %s", m.Config.Name, kv.Key)
		}
	}
	return true
}
