package lagging

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness"
)

var (
	dataMiB = flag.Int("data", 96, "MiB of values in the snapshot")
	putRate = flag.Int("puts", 200, "puts per second")
	phase   = flag.Duration("phase", time.Second,
		"duration of each period in which the receiver runs or is paused")
	sendRate = flag.String("send-rate", "",
		"value of --snapshot-send-rate for the members (default: the members' default)")
	nice = flag.Int("nice", 0,
		"nice level of the receiver, up to 19, to approximate running it on its own machine")
	boundsFlag = flag.Bool("bounds", false,
		"fail if put latency during the transfer exceeds its limit, instead of only logging it")
	keepDir = flag.String("dir", "",
		"directory for member data (default: the system's temporary directory)")
)

const (
	valueBytes = 64 << 10
	loaders    = 16
	// logEntries is roughly the number of log entries that the members are configured to retain.
	logEntries = 4096 // 256 bytes each
	voters     = 3
	away       = voters     // index of the learner that falls behind and receives the snapshot
	companion  = voters + 1 // index of the learner that runs while the receiver is paused
	stepMax    = 10 * time.Minute
	// maxInFlight limits the puts in flight. Reaching it fails the test.
	maxInFlight = 8192
)

// transfer is a cluster in which a learner receives a snapshot.
type transfer struct {
	*harness.Cluster
	conns []*grpc.ClientConn
	meter *meter
	sizes *rand.ChaCha8
}

func TestPutsDuringSnapshotTransfer(t *testing.T) {
	b := start(t)
	ctx := b.Ctx
	var ids []uint64
	for range companion - away + 1 {
		id, err := b.addLearner(ctx)
		must(t, err)
		ids = append(ids, id)
	}
	must(t, b.Members[away].Kill())
	loaded := time.Now()
	must(t, b.fill(ctx, *dataMiB))
	t.Logf("loaded %d MiB of values in %v", *dataMiB, time.Since(loaded).Round(time.Second))
	must(t, b.settled(ctx))
	b.meter = newMeter(b.usage)
	load := b.meter.startPuts(t, b.conns[:voters], *putRate)
	must(t, b.measure(ctx))
	load.Stop()
	b.meter.report(t)
	for i, id := range ids { // learners do not serve HashKV
		must(t, b.caughtUp(ctx, away+i)) // the companion has just been resumed
		// The leader judges by the learner's acknowledgments, which can follow its own status.
		b.Until("the learner is promoted", func(ctx context.Context) error {
			_, err := pb.NewClusterClient(b.conns[0]).MemberPromote(ctx,
				&pb.MemberPromoteRequest{ID: id})
			return err
		})
	}
	if err := b.compareHashes(ctx); err != nil {
		t.Error(err)
	}
}

var must = harness.Must

func start(t *testing.T) *transfer {
	t.Helper()
	flags := []string{
		fmt.Sprintf("--snapshot-count=%d", 2*logEntries),
		fmt.Sprintf("--snapshot-catchup-entries=%d", logEntries),
		"--quota-backend-bytes=17179869184", "--max-learners=2",
	}
	if *sendRate != "" {
		flags = append(flags, "--snapshot-send-rate="+*sendRate)
	}
	if *keepDir != "" {
		t.Setenv("TMPDIR", *keepDir)
	}
	b := &transfer{sizes: rand.NewChaCha8([32]byte{1})}
	b.Cluster = harness.StartCluster(t, harness.Config{Size: voters, Flags: flags})
	for _, m := range b.Members {
		b.conns = append(b.conns, m.NewConn())
	}
	return b
}

// addLearner adds a learner and waits until it has caught up.
func (b *transfer) addLearner(ctx context.Context) (id uint64, err error) {
	m := b.NewJoiner(b.Members...)
	if len(b.Members) == away && *nice != 0 {
		m.Prefix = []string{"nice", "-n", strconv.Itoa(*nice)}
	}
	b.Members, b.conns = append(b.Members, m), append(b.conns, m.NewConn())
	var added *pb.MemberAddResponse
	var refused error
	err = b.await(ctx, "waiting until the cluster accepts a new member", func() bool {
		added, refused = pb.NewClusterClient(b.conns[0]).MemberAdd(ctx, &pb.MemberAddRequest{
			PeerURLs: []string{"http://" + m.Peer}, IsLearner: true,
		})
		return status.Code(refused) != codes.Unavailable
	})
	if err := errors.Join(err, refused); err != nil {
		return 0, err
	}
	if err := m.Start(); err != nil {
		return 0, err
	}
	return added.Member.ID, b.caughtUp(ctx, len(b.conns)-1)
}

// fill writes mib MiB of random values, overwriting existing keys. It retries puts that fail with
// Unavailable, because the short log retention can make a member fall behind.
func (b *transfer) fill(ctx context.Context, mib int) error {
	n := mib << 20 / valueBytes
	var next atomic.Int64
	var mu sync.Mutex
	var failed error
	var filling sync.WaitGroup
	for w := range loaders {
		filling.Go(func() {
			kv := pb.NewKVClient(b.conns[w%voters])
			var refused error
			for i := next.Add(1) - 1; i < int64(n); i = next.Add(1) - 1 {
				value := make([]byte, valueBytes)
				mu.Lock()
				_, _ = b.sizes.Read(value)
				stop := failed != nil
				mu.Unlock()
				if stop {
					return
				}
				err := b.await(ctx, "waiting for a put to succeed", func() bool {
					_, refused = kv.Put(ctx, &pb.PutRequest{
						Key: fmt.Appendf(nil, "data/%08d", i), Value: value,
					})
					return status.Code(refused) != codes.Unavailable
				})
				if err := errors.Join(err, refused); err != nil {
					mu.Lock()
					failed = fmt.Errorf("load: %w", err)
					mu.Unlock()
				}
			}
		})
	}
	filling.Wait()
	return failed
}

// caughtUp waits until the member with the given index has reached the first member's current
// applied index.
func (b *transfer) caughtUp(ctx context.Context, index int) error {
	ctx, cancel := context.WithTimeout(ctx, stepMax)
	defer cancel()
	other, err := pb.NewMaintenanceClient(b.conns[0]).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return err
	}
	return b.await(ctx, b.Members[index].Name+" catches up", func() bool {
		st, err := pb.NewMaintenanceClient(b.conns[index]).Status(ctx, &pb.StatusRequest{})
		return err == nil && st.RaftAppliedIndex >= other.RaftAppliedIndex
	})
}

// settled waits until the members have finished the background work caused by fill.
func (b *transfer) settled(ctx context.Context) error {
	const idle = 100 * time.Millisecond // total CPU time of all members per second
	sum := func() (all time.Duration) {
		for _, used := range b.usage()[:len(b.Members)] {
			all += used
		}
		return all
	}
	before := sum()
	return b.await(ctx, "waiting for the members to become idle", func() bool {
		time.Sleep(time.Second)
		now := sum()
		defer func() { before = now }()
		return now-before < idle
	})
}

// logs counts the occurrences of a string in the logs of all members.
func (b *transfer) logs(words string) (n int) {
	for _, m := range b.Members {
		n += strings.Count(m.Logged(), words)
	}
	return n
}

// await polls until done returns true.
func (b *transfer) await(ctx context.Context, what string, done func() bool) error {
	poll := harness.Poll{Timeout: stepMax, Interval: 20 * time.Millisecond}
	return poll.UntilTrue(ctx, what, done)
}

// logged counts the occurrences of a string in the receiver's log.
func (b *transfer) logged(words string) int {
	return strings.Count(b.Members[away].Logged(), words)
}

// measure restarts the lagging learner and alternates between running it and its companion during
// the snapshot transfer. The same number of members then run in both phases, and background noise
// affects both equally.
func (b *transfer) measure(ctx context.Context) error {
	receiver, other := b.Members[away], b.Members[companion]
	begun, before, received := b.logs(`"sending snapshot"`), b.logs(`"sent snapshot"`),
		b.logged(`"received snapshot"`)
	whole := func() bool { return b.logged(`"received snapshot"`) > received }
	// A fast transfer can end within the first phase, so begin with a baseline.
	b.meter.phase(undisturbed)
	b.waitPhase(whole)
	b.meter.phase("")
	if err := errors.Join(other.Pause(), receiver.Start()); err != nil {
		return err
	}
	err := b.await(ctx, "waiting for the snapshot transfer to start", func() bool {
		return b.logs(`"sending snapshot"`) > begun
	})
	if err != nil {
		return err
	}
	for b.meter.phase(sending); !b.waitPhase(whole); b.meter.phase(sending) {
		if err := b.swap(receiver, other); err != nil {
			return err
		}
		b.meter.phase(undisturbed)
		b.waitPhase(whole)
		if err := b.swap(other, receiver); err != nil {
			return err
		}
	}
	b.meter.phase("installing, catching up")
	if err := b.await(ctx, "waiting for the snapshot transfer to finish", func() bool {
		return b.logs(`"sent snapshot"`) > before
	}); err != nil {
		return err
	}
	err = b.caughtUp(ctx, away)
	b.meter.phase("")
	return errors.Join(err, other.Resume())
}

// waitPhase waits until the phase ends or done returns true, and reports whether it did. It polls
// in every phase, because polling itself slows the puts.
func (b *transfer) waitPhase(done func() bool) bool {
	until := time.Now().Add(*phase)
	for ; time.Now().Before(until); time.Sleep(100 * time.Millisecond) {
		if done() {
			return true
		}
	}
	return false
}

// swap pauses one member and resumes another. Puts around the swap are not measured, because the
// resumed member first processes its backlog.
func (b *transfer) swap(from, to *harness.Member) error {
	b.meter.phase("")
	defer time.Sleep(*phase / 5)
	return errors.Join(from.Pause(), to.Resume())
}

// usage returns the CPU time of each member, followed by that of this process. It is 0 for a member
// that is not running.
func (b *transfer) usage() []time.Duration {
	var out []time.Duration
	for _, m := range b.Members {
		u, _ := m.Usage()
		out = append(out, u.CPU)
	}
	self, _ := procs.ProcessUsage(os.Getpid())
	return append(out, self.CPU)
}

// compareHashes checks that all members have the same KV hash.
func (b *transfer) compareHashes(ctx context.Context) error {
	at, err := pb.NewKVClient(b.conns[0]).Range(ctx, &pb.RangeRequest{
		Key: []byte{0}, CountOnly: true,
	})
	if err != nil {
		return err
	}
	for index := range b.conns {
		if err := b.caughtUp(ctx, index); err != nil {
			return err
		}
	}
	var want *pb.HashKVResponse
	for i, conn := range b.conns {
		got, err := pb.NewMaintenanceClient(conn).HashKV(ctx,
			&pb.HashKVRequest{Revision: at.Header.Revision})
		if err != nil {
			return fmt.Errorf("checksum of member %d: %w", i+1, err)
		}
		if want == nil {
			want = got
		}
		if got.Hash != want.Hash {
			return fmt.Errorf("checksum of member %d is %x, want %x", i+1, got.Hash, want.Hash)
		}
	}
	return nil
}
