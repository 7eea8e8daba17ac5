package fault

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/wait"
)

var (
	witnessForFlag   = flag.Duration("witness", 14*time.Second, "duration of TestWitness")
	witnessStoreFlag = flag.String("witness-store", "directory",
		"witness of TestWitness: directory, or seaweedfs for S3")
)

const (
	// resumeMax is the target for the time until writes resume after the loss of a member.
	resumeMax = 3 * time.Second
	// holdFor is how long a fault lasts after its effect has been observed. It exceeds the longest
	// election timeout.
	holdFor = 3 * time.Second
	// probeInterval is the interval of the writes that measure availability, and of the ledger's.
	probeInterval = 50 * time.Millisecond
)

var probePut = &pb.PutRequest{Key: []byte("probe")}

// witnessFaults are the faults of TestWitness. a is the leader or the follower, and b the other
// member. The first ones run in CI.
var witnessFaults = []struct {
	name   string
	inject func(l *witnessLab, a, b int)
}{
	{"power cut", func(l *witnessLab, a, b int) {
		l.measure(func() { l.cutPower(a) }, b)
	}},
	{"loss of the only current copy", func(l *witnessLab, a, b int) {
		l.loseBoth(a, b)
		l.link(0, a, witnessHost, clientHost)
		l.start(a)
		l.expectNoWrite(a)
	}},
	{"kill", func(l *witnessLab, a, b int) {
		l.measure(func() { l.must(l.Members[a].Kill()) }, b)
	}},
	{"restart of the survivor", func(l *witnessLab, a, b int) {
		l.loseBoth(a, b)
		l.link(0, b, witnessHost, clientHost)
		l.start(b)
		l.awaitWrite(b)
	}},
	{"pause", func(l *witnessLab, a, b int) {
		l.measure(func() { l.must(l.Members[a].Pause()) }, b)
		l.hold()
		l.must(l.Members[a].Resume())
	}},
	{"isolation", func(l *witnessLab, a, b int) {
		l.measure(func() { l.link(1, a, b); l.witness.impair(a, partitioned) }, b)
		l.expectNoWrite(a)
	}},
	{"partition between the members", func(l *witnessLab, a, b int) {
		l.measure(func() { l.link(1, a, b) }, a, b)
		l.hold()
	}},
	{"partition from the witness", func(l *witnessLab, a, b int) {
		l.witness.impair(a, partitioned)
		l.hold()
		l.measure(func() {}, a)
	}},
	{"crash of the witness", func(l *witnessLab, a, b int) {
		l.crashWitness()
		l.measure(func() {}, a)
	}},
	{"kill with a slow witness", func(l *witnessLab, a, b int) {
		l.witness.impair(b, slow)
		l.must(l.Members[a].Kill())
		l.awaitWrite(b)
	}},
	{"kill with a failing witness", func(l *witnessLab, a, b int) {
		l.witness.impair(b, failing)
		l.must(l.Members[a].Kill())
		l.expectNoWrite(b)
		l.witness.impair(b, unimpaired)
		l.awaitWrite(b)
	}},
	{"late witness writes", func(l *witnessLab, a, b int) {
		l.witness.impair(a, partitioned)
		l.witness.impair(b, partitioned)
		l.link(1, a, b)
		l.expectNoWrite(a, b)
		l.witness.impair(a, unimpaired)
		l.witness.impair(b, unimpaired)
		l.awaitWrite(a, b)
	}},
	{"loss of the only current copy and a crash of the witness", func(l *witnessLab, a, b int) {
		l.loseBoth(a, b)
		l.crashWitness()
		l.link(0, a, witnessHost, clientHost)
		l.start(a)
		l.expectNoWrite(a)
	}},
	{"blackout", func(l *witnessLab, a, b int) {
		l.cutPower(a)
		l.cutPower(b)
	}},
}

// TestWitness injects faults into two members and their witness under "kvorum hammer --verify". It
// also keeps a ledger of unique keys, all of which must survive. The time until writes resume
// depends on the machine, so it fails the test only with -bounds.
func TestWitness(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("SKIPPED: network namespaces and power cuts require root")
	}
	l := startWitnessLab(t, *witnessStoreFlag)
	leader := l.restore()
	load := l.startWritersOn(l.conns, seq(l.Size), probeInterval)
	awaitHammer := l.startHammer()
	// The last fault must end before hammer's final reads.
	until := time.Now().Add(*witnessForFlag - min(*witnessForFlag*2/3, 30*time.Second))
	random, count := rand.New(rand.NewPCG(*seedFlag, 0)), 0
	for ; count < 2 || time.Now().Before(until); count++ {
		fault, a := witnessFaults[count%len(witnessFaults)], leader
		l.fault = fault.name + ", leader"
		if count >= len(witnessFaults) && random.IntN(2) == 0 {
			l.fault, a = fault.name+", follower", 1-leader
		}
		if count%len(witnessFaults) == 0 { // the faults that are timed require a working witness
			wait.For(t.Context(), time.Until(l.crashed.Add(l.witness.warmUp)))
		}
		began := time.Now()
		l.must(context.Cause(l.Ctx))
		fault.inject(l, a, 1-a)
		leader = l.restore()
		t.Logf("%3d: %s: recovered after %.1f s", count+1, l.fault, time.Since(began).Seconds())
	}
	l.fault = "final check"
	awaitHammer()
	load.Stop()
	l.must(l.verifyAll(l.Ctx))
	l.must(l.ledger.uniqueRevisions())
	acks, _ := l.ledger.totals()
	t.Logf("%d faults; both members have all %d acknowledged writes of the ledger", count, acks)
	for _, name := range slices.Sorted(maps.Keys(l.resumed)) {
		all := slices.Sorted(slices.Values(l.resumed[name]))
		report, worst := t.Logf, all[len(all)-1]
		if *boundsFlag && worst > resumeMax {
			report = t.Errorf
		}
		report("%-42s writes resumed after %.2f s (median of %d), at most %.2f s", name+":",
			all[len(all)/2].Seconds(), len(all), worst.Seconds())
	}
}

// loseBoth lets b acknowledge a write without a, and then cuts b's power.
func (l *witnessLab) loseBoth(a, b int) {
	l.must(l.Members[a].Kill())
	l.awaitWrite(b)
	l.cutPower(b)
}

func (l *witnessLab) hold() { wait.For(l.T.Context(), holdFor) }

// measure records the time from the start of inject until one of the members acknowledges a write.
// The first write follows after probeInterval, because a signal takes a moment to stop a process.
func (l *witnessLab) measure(inject func(), members ...int) {
	l.T.Helper()
	began := time.Now()
	inject()
	wait.For(l.T.Context(), probeInterval)
	l.resumed[l.fault] = append(l.resumed[l.fault], l.awaitWrite(members...).Sub(began))
}

func (l *witnessLab) awaitWrite(members ...int) time.Time {
	l.T.Helper()
	at := l.firstWrite(phaseMax, members)
	if at.IsZero() {
		l.T.Fatalf("%s: no write succeeded for %v", l.fault, phaseMax)
	}
	return at
}

func (l *witnessLab) expectNoWrite(members ...int) {
	l.T.Helper()
	if !l.firstWrite(holdFor, members).IsZero() {
		l.T.Fatalf("%s: a member acknowledged a write without a quorum", l.fault)
	}
}

// firstWrite sends overlapping writes, and returns when the first succeeded, or the zero time.
func (l *witnessLab) firstWrite(timeout time.Duration, members []int) (at time.Time) {
	ctx, cancel := context.WithTimeout(l.T.Context(), timeout)
	defer cancel()
	succeed := sync.OnceFunc(func() { at = time.Now(); cancel() })
	var all sync.WaitGroup
	for again := true; again; again = wait.For(ctx, probeInterval) {
		for _, m := range members {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, writeMax)
				defer cancel()
				if _, err := pb.NewKVClient(l.conns[m]).Put(ctx, probePut); err == nil {
					succeed()
				}
			})
		}
	}
	all.Wait()
	return at
}

// startHammer starts "kvorum hammer --verify". The returned function waits for its verdict.
func (l *witnessLab) startHammer() (await func()) {
	cmd := l.Command(l.Ctx, l.Program[0], "hammer", "--verify",
		"--endpoints="+l.Members[0].Client+","+l.Members[1].Client, "--rate=100", "--clients=20",
		"--keys=200", "--warm-up=0s", "--duration="+witnessForFlag.String(), "-o", "json",
		"--seed="+flag.Lookup("seed").Value.String())
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, os.Stderr
	l.must(l.network.Within(clientHost, cmd.Start))
	l.Until("see hammer's first key", func(ctx context.Context) error {
		resp, err := pb.NewKVClient(l.conns[0]).Range(ctx, &pb.RangeRequest{
			Key: []byte("hammer/"), RangeEnd: []byte("hammer0"), CountOnly: true,
		})
		if err == nil && resp.Count < 200 {
			return os.ErrNotExist
		}
		return err
	})
	return func() {
		err := cmd.Wait()
		var result struct {
			Runs []struct {
				Verdict *struct{ Violations []json.RawMessage }
				All     struct{ Done, Refused, Unknown int }
			}
		}
		if json.Unmarshal(out.Bytes(), &result) != nil || err != nil || len(result.Runs) != 1 ||
			result.Runs[0].Verdict == nil || len(result.Runs[0].Verdict.Violations) > 0 {
			l.T.Fatalf("hammer: %v: %s", err, &out)
		}
		all := result.Runs[0].All
		l.T.Logf("hammer found no violation: %d requests succeeded, %d rejected, %d unknown",
			all.Done, all.Refused, all.Unknown)
	}
}
