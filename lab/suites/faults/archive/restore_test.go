package archive

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

var (
	restoreMiB = flag.Int("restore-mib", 32, "total MiB of values in TestRestoreSpeed")
	logMiB     = flag.Int("restore-log-mib", 8,
		"MiB of those values that are in the log after the base snapshot")
)

const (
	// speedMin is the minimum restore speed in MB of values per second, and residentMax is the
	// limit for the restore's resident memory.
	speedMin    = 150
	residentMax = 512 << 20
	valueBytes  = 1 << 10
)

// fakeSource is an archive source that takes its snapshot from a real store and generates the Raft
// log entries after that snapshot. Each entry puts entryPuts keys.
type fakeSource struct {
	*store.Store
	entries atomic.Int64
	values  *rand.ChaCha8
}

// entryPuts is the number of keys put by each entry.
const entryPuts = 100

func (p *fakeSource) Read(context.Context) (group.Index, error) {
	index, _ := p.Applied()
	return index, nil
}

func (p *fakeSource) Applied() (group.Index, uint64) {
	n := p.entries.Load()
	return p.Position().Index + group.Index(n), uint64(p.Revision() + n*entryPuts)
}

func (p *fakeSource) Committed(first group.Index, mostBytes uint64) (out []*raftpb.Entry,
	err error) {
	if begins := p.Position().Index + 1; first < begins {
		return nil, fmt.Errorf("the log starts at index %d", begins)
	}
	last, _ := p.Applied()
	for i := first; i <= last && len(out)*entryPuts*valueBytes < int(mostBytes); i++ {
		b := group.Batch{Origin: group.Origin{Member: 1, Boot: 1, Seq: uint64(i)}}
		for n := range entryPuts {
			c, err := command.Encode(&pb.InternalRaftRequest{Put: &pb.PutRequest{
				Key: fmt.Appendf(nil, "late/%010d/%02d", i, n), Value: randomValue(p.values),
			}})
			if err != nil {
				return nil, err
			}
			b.Commands = append(b.Commands, c)
		}
		out = append(out, &raftpb.Entry{
			Index: new(uint64(i)), Term: new(uint64(1)), Data: b.Encode(),
		})
	}
	return out, nil
}

func (*fakeSource) KeepLog(group.Index) {}

func (p *fakeSource) View() (group.View, uint64, error) {
	v, err := p.Export()
	return v, uint64(p.Revision()), err
}

func randomValue(from *rand.ChaCha8) []byte {
	value := make([]byte, valueBytes)
	_, _ = from.Read(value)
	return value
}

// archiveState writes an archive with one base snapshot and a log. The values are incompressible.
func archiveState(t *testing.T, to archive.Store, values, later int) {
	t.Helper()
	opts := store.Options{
		FS: vfs.Default, Dir: filepath.Join(t.TempDir(), "state"), ValueCacheBytes: 1,
	}
	at := group.Position{Index: 5, Term: 1, ConfigIndex: 1, Config: group.Configuration{
		Voters: []group.MemberID{1},
	}}
	members := []store.Member{{ID: 1, Name: "a", PeerURLs: []string{"http://127.0.0.1:1"}}}
	rng := rand.NewChaCha8([32]byte{})
	_, err := store.CreateFrom(opts, at, members, 0, true, func(i *store.Import) error {
		for n := range values {
			revision := int64(n + 2)
			err := i.Change(mvcc.Change{
				Revision: mvcc.Revision{Main: revision}, KV: &mvccpb.KeyValue{
					Key: fmt.Appendf(nil, "key/%010d", n), Value: randomValue(rng),
					CreateRevision: revision,
					ModRevision:    revision, Version: 1,
				},
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	must(t, err)
	state, err := store.Open(opts)
	must(t, err)
	defer os.RemoveAll(opts.Dir) // the disk may not have room for three copies
	defer state.Close()
	member := &fakeSource{Store: state, values: rng}
	r := archive.New(archive.Config{
		Store: to, Source: member, Group: "1", Writer: "a", BaseLogBytes: 1 << 40,
	})
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { r.Follow(ctx) })
	running.Go(func() { r.Record(ctx) })
	if err = r.Wait(ctx, at.Index); err == nil {
		member.entries.Store(int64(later / entryPuts))
		last, _ := member.Applied()
		err = r.Wait(ctx, last)
	}
	stop()
	running.Wait()
	must(t, err)
}

// peakOf samples a process's peak memory until it exits. The kernel's figure after exit is
// unusable, because it is the parent's peak if that was larger.
func peakOf(pid int, ended <-chan error) (bytes int64) {
	look := time.NewTicker(20 * time.Millisecond)
	defer look.Stop()
	for {
		select {
		case <-look.C:
			if use, err := procs.ProcessUsage(pid); err == nil {
				bytes = max(bytes, use.PeakBytes)
			}
		case <-ended:
			return bytes
		}
	}
}

// TestRestoreSpeed measures kvorum restore from a directory.
func TestRestoreSpeed(t *testing.T) {
	kvorum := harness.Program(t, "kvorum")
	place := t.TempDir()
	to, err := archive.OpenDirectory(place, false)
	must(t, err)
	archiveState(t, to, (*restoreMiB-*logMiB)<<20/valueBytes, *logMiB<<20/valueBytes)
	began := time.Now()
	cmd := exec.CommandContext(t.Context(), kvorum, "restore", "--from", place, "--data-dir",
		filepath.Join(t.TempDir(), "new"))
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	must(t, cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	resident := peakOf(cmd.Process.Pid, ended)
	took := time.Since(began)
	if !cmd.ProcessState.Success() {
		t.Fatalf("%v: %s", cmd.ProcessState, &out)
	}
	speed := float64(*restoreMiB<<20) / 1e6 / took.Seconds()
	t.Logf("restored %d MiB of values (%d from the log) in %v: %.0f MB/s, %d MiB of memory, %v "+
		"of CPU time", *restoreMiB, *logMiB, took.Round(time.Millisecond), speed,
		resident>>20,
		cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime())
	if *bounds && (speed < speedMin || resident > residentMax) {
		t.Errorf("want at least %d MB/s and at most %d MiB", speedMin, residentMax>>20)
	}
}
