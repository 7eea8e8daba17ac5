package membertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/replica"
)

// Trial is a cluster of three members on simulated disks, and one client with a model of the keys.
type Trial struct {
	*Cluster
	Rand    *rand.Rand
	Members []*Member
	// values holds the last acknowledged value of each key. unknown holds those of the writes
	// without an outcome, which may be applied at any time.
	values  map[string]string
	unknown map[string][]string
}

// TrialKeys is the number of keys that StartTrial writes.
const TrialKeys = 12

// NewTrial returns a Trial without members.
func NewTrial(t *testing.T, seed uint64, features ...member.Feature) *Trial {
	return &Trial{
		Cluster: NewCluster(t, features...), Rand: rand.New(rand.NewPCG(seed, 2)),
		values: map[string]string{}, unknown: map[string][]string{},
	}
}

// StartTrial starts three members, writes all keys, and flushes them to the databases.
func StartTrial(
	t *testing.T, seed uint64, tune func(*member.Config), features ...member.Feature,
) *Trial {
	c := NewTrial(t, seed, features...)
	log := new(LogBuffer)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(log.String())
		}
	})
	configure := func(cfg *member.Config) {
		cfg.FS = simdisk.New(simdisk.Options{})
		cfg.Logger = slog.New(slog.NewTextHandler(log, nil)).With("at", cfg.Name)
		cfg.Store = store.Options{
			MemTableBytes: 256 << 10, BlockCacheBytes: 1, ValueCacheBytes: 1, SummaryBytes: 1,
		}
		cfg.DecideCorrupt = func(cause error, hasPeers bool) error {
			if hasPeers {
				return nil
			}
			return cause
		}
		tune(cfg)
	}
	c.Members = c.Bootstrap(configure, configure, configure)
	c.AwaitHealth()
	for key := range TrialKeys {
		WaitFor(t, "a write", func() bool { return c.Write(c.Members[key%3], key) == nil })
	}
	for _, m := range c.Members {
		WaitFor(t, "a read", func() bool { return c.Read(m, 0) == nil })
		MustSucceed(t)(nil, m.Store.Flush())
		WaitFor(t, "the copy of the metadata", func() bool { return m.FilesOf("METADATA") != nil })
	}
	return c
}

func (c *Trial) check(key, value string) {
	if value != c.values[key] && !slices.Contains(c.unknown[key], value) {
		c.T.Fatalf("key %s has the value %.12x, which is corrupt or outdated", key, value)
	}
}

// Write overwrites a key. Its comparison makes every member read the old value.
func (c *Trial) Write(m *Member, n int) error {
	ctx, cancel := context.WithTimeout(c.T.Context(), time.Second)
	defer cancel()
	key, value := fmt.Sprint("key", n), make([]byte, 100+c.Rand.IntN(2000))
	for i := range value {
		value[i] = byte(c.Rand.Uint32())
	}
	req := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{
		RequestPut: &pb.PutRequest{Key: []byte(key), Value: value},
	}}}}
	req.Failure = req.Success
	if n%2 == 0 {
		req.Compare = []*pb.Compare{{
			Key: []byte(key), Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{},
		}}
	}
	_, err := m.Keys.Txn(ctx, req)
	if err == nil {
		c.values[key] = string(value)
	} else if errors.Is(err, replica.ErrUnknown) {
		c.unknown[key] = append(c.unknown[key], string(value))
	}
	return err
}

// Read reads a key, and fails the test if its value differs from the model.
func (c *Trial) Read(m *Member, n int) error {
	ctx, cancel := context.WithTimeout(c.T.Context(), time.Second)
	defer cancel()
	key := fmt.Sprint("key", n)
	resp, err := m.Keys.Range(ctx, &pb.RangeRequest{Key: []byte(key)})
	if err == nil && len(resp.Kvs) == 0 {
		c.T.Fatalf("key %s is lost", key)
	} else if err == nil {
		c.check(key, string(resp.Kvs[0].Value))
	}
	return err
}

// AwaitHealth waits until the status is healthy, and a scrub of each member has confirmed that.
func (c *Trial) AwaitHealth() {
	began := time.Now()
	WaitFor(c.T, "health", func() bool {
		for _, m := range c.Members {
			if err := m.Err(); err != nil {
				c.T.Fatalf("%s has stopped: %v", m.Config.Name, err)
			}
			if m.Config.Autopilot && m.Integrity.Scrubbed().Before(began) {
				return false
			}
		}
		return c.Members[0].Monitor.Health(c.T.Context()).Findings.Healthy()
	})
}

// CheckAll reads all keys on all members, and checks that no member was replaced.
func (c *Trial) CheckAll() {
	for _, m := range c.Members {
		for key := range TrialKeys {
			WaitFor(c.T, "a read", func() bool { return c.Read(m, key) == nil })
		}
		if index := m.Store.MemberTable().ConfigIndex; index != 1 {
			c.T.Errorf("the membership changed at entry %d", index)
		}
	}
}

// FilesOf returns the files of the member's database whose names contain a text.
func (m *Member) FilesOf(text string) (paths []string) {
	state := m.Dir.StatePath()
	dirs, _ := m.Config.FS.List(state)
	for _, dir := range append(dirs, ".") {
		names, _ := m.Config.FS.List(path.Join(state, dir))
		for _, name := range names {
			if strings.Contains(name, text) && !strings.HasSuffix(name, ".new") {
				paths = append(paths, path.Join(state, dir, name))
			}
		}
	}
	return paths
}

// FailReads makes the files unreadable whose paths contain a text.
func (m *Member) FailReads(text string) {
	m.Config.FS.(*simdisk.FS).SetHook(func(op simdisk.Op) error {
		if op.Kind == simdisk.OpRead && strings.Contains(op.Path, text) {
			return simdisk.ErrInput
		}
		return nil
	})
}
