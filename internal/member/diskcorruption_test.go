package member_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

const corruptionKeys = 60

func value(i int) string { return strings.Repeat(fmt.Sprintf("value %d ", i), 20) }

// TestCorruptFiles flips bits in and truncates every file of a data directory. The member must
// either start with all acknowledged writes, or fail with an error that names the file.
func TestCorruptFiles(t *testing.T) {
	t.Parallel()
	config := func(fs vfs.FS) member.Config {
		return member.Config{DataDir: "data", FS: fs, Limits: membertest.SmallLog}
	}
	fs := vfs.NewMem()
	s, err := membertest.Open(config(fs))
	if err != nil {
		t.Fatal(err)
	}
	for i := range corruptionKeys {
		if _, err := s.Keys.Put(t.Context(), &pb.PutRequest{
			Key: fmt.Appendf(nil, "k%03d", i), Value: []byte(value(i)),
		}); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	whole := membertest.ReadFiles(t, fs, "data", make(map[string][]byte))
	if got := startAndRead(t, config(membertest.DiskOf(t, whole))); got != nil {
		t.Fatalf("the intact copy: %v", got)
	}
	refused, started := 0, 0
	for path, content := range whole {
		for _, at := range []int{0, len(content) / 3, len(content) / 2, len(content) - 1} {
			if at < 0 || at >= len(content) {
				continue
			}
			for _, damage := range []string{"flip", "cut"} {
				b := append([]byte(nil), content...)
				if damage == "flip" {
					b[at] ^= 0x55
				} else {
					b = b[:at]
				}
				damaged := make(map[string][]byte, len(whole))
				for p, c := range whole {
					damaged[p] = c
				}
				damaged[path] = b
				err := startAndRead(t, config(membertest.DiskOf(t, damaged)))
				switch {
				case err == nil:
					started++
				case strings.Contains(err.Error(), "lost"):
					t.Errorf("%s of %s at %d: %v", damage, path, at, err)
				default:
					refused++
					if !strings.Contains(err.Error(), "data") ||
						strings.Contains(err.Error(), "\n") {
						t.Errorf("%s of %s at %d: the error lacks the path or has several lines: "+
							"%v", damage, path, at, err)
					}
				}
			}
		}
	}
	if refused == 0 || started == 0 {
		t.Errorf("%d rejected, %d started: want both outcomes", refused, started)
	}
	t.Logf("%d rejected, %d started with all data", refused, started)
}

// startAndRead starts a member and reads all keys. It returns the startup error, or an error that
// starts with "lost" if data is missing.
func startAndRead(t *testing.T, cfg member.Config) (err error) {
	t.Helper()
	fatal := make(chan error, 1)
	// A real process would exit here. Pebble keeps retrying, so this must not block.
	cfg.Store.Fatal = func(err error) {
		select {
		case fatal <- err:
		default:
		}
	}
	s, err := membertest.Open(cfg)
	defer func() {
		select {
		case err = <-fatal:
		default:
		}
	}()
	if err != nil {
		return err
	}
	defer s.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	resp, err := s.Keys.Range(ctx, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
	if err != nil {
		return err
	}
	if len(resp.Kvs) != corruptionKeys {
		return fmt.Errorf("lost: %d of %d keys", len(resp.Kvs), corruptionKeys)
	}
	for i, kv := range resp.Kvs {
		if string(kv.Value) != value(i) {
			return fmt.Errorf("lost: key %q has another value", kv.Key)
		}
	}
	return nil
}
