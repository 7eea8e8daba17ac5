package server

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
)

// damages change a file, which has something up to used, and zeros behind it.
var damages = map[string]func(b []byte, used int) []byte{
	"middle flipped": func(b []byte, used int) []byte { b[used/2] ^= 0x55; return b },
	"end flipped":    func(b []byte, used int) []byte { b[used-1] ^= 0x55; return b },
	"cut":            func(b []byte, used int) []byte { return b[:used/2] },
}

// TestR9DamageOnAMinority: one of three loses its power, and each kind of its files is
// damaged. It comes back with all that was acknowledged, or ends; the others go on.
func TestR9DamageOnAMinority(t *testing.T) {
	if testing.Short() {
		t.Skip("starts some twenty clusters")
	}
	served := map[bool]int{}
	for name, damage := range damages {
		for n, count := 0, 1; n < count; n++ {
			t.Run(fmt.Sprint(name, " ", n), func(t *testing.T) {
				l := &live{t: t}
				victim, other, left := l.powerCutOfOne()
				used := func(b []byte) int { return len(bytes.TrimRight(b, "\x00")) }
				paths := slices.DeleteFunc(slices.Sorted(maps.Keys(left)),
					func(path string) bool { return used(left[path]) == 0 })
				paths = slices.CompactFunc(paths, func(a, b string) bool {
					return strings.HasSuffix(a, ".sst") && strings.HasSuffix(b, ".sst")
				})
				count = len(paths)
				path := paths[n%count]
				left[path] = damage(left[path], used(left[path]))
				err := l.comeBack(victim, diskOf(t, left))
				t.Logf("%s: %v", path, err)
				served[err == nil]++
				waitFor(t, "the others serve", func() bool { return other.hasAll(t) })
			})
		}
	}
	if served[true] == 0 || served[false] == 0 {
		t.Errorf("%d served, %d refused: one of the two was not tried", served[true], served[false])
	}
}

// powerCutOfOne starts three members and returns the files that a power cut leaves of a
// follower: half of the keys are in its state, the others only in its log.
func (l *live) powerCutOfOne() (victim, other *liveMember, left map[string][]byte) {
	t := l.t
	all := l.three(func() vfs.FS { return vfs.NewCrashableMem() })
	if victim, other = all[0], all[1]; victim.Measure().IsLeader {
		victim, other = other, victim
	}
	for i := range damageKeys {
		put := &pb.PutRequest{Key: fmt.Appendf(nil, "k%03d", i), Value: []byte(value(i))}
		waitFor(t, "a put", func() bool {
			_, err := victim.Put(t.Context(), put)
			return err == nil
		})
		if i == damageKeys/2 {
			if err := victim.store.Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	cut := victim.cfg.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
	if err := victim.Close(); err != nil {
		t.Fatal(err)
	}
	return victim, other, files(t, cut, "data", map[string][]byte{})
}

// comeBack starts a member on a disk, and returns why it ends if it does not serve.
func (l *live) comeBack(m *liveMember, disk vfs.FS) (err error) {
	broken, fatal := context.WithCancelCause(context.Background())
	defer fatal(nil)
	if m, err = l.again(m, func(c *Config) { c.FS, c.Store.Fatal = disk, fatal }); err != nil {
		return err
	}
	waitFor(l.t, "it serves or ends", func() bool {
		select {
		case <-broken.Done():
			err = context.Cause(broken)
		case <-m.Done():
			err = m.Err()
		default:
			return m.hasAll(l.t)
		}
		return true
	})
	return err
}

// hasAll tells whether a member answers. If it does, it must have all keys.
func (m *liveMember) hasAll(t *testing.T) bool {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	resp, err := m.Range(ctx, &pb.RangeRequest{Key: []byte("k0"), RangeEnd: []byte("l")})
	if err != nil {
		return false
	}
	if len(resp.Kvs) != damageKeys {
		t.Fatalf("%s serves %d of %d keys", m.cfg.Name, len(resp.Kvs), damageKeys)
	}
	for i, kv := range resp.Kvs {
		if string(kv.Value) != value(i) {
			t.Fatalf("%s serves another value of %s", m.cfg.Name, kv.Key)
		}
	}
	return true
}
