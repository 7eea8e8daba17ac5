package operator

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
	"github.com/kvorum/kvorum/interop/programs"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first sequence")
	sequences = flag.Int("sequences", 8, "number of sequences, with consecutive seeds")
	workers   = flag.Int("workers", 8, "number of sequences that run at the same time")
	stepsText = flag.String("steps", "", "run this sequence instead of generated ones")
	maxShrink = flag.Int("shrink", 0, "maximum number of runs to shrink each failing sequence")
	keepLogs  = flag.Bool("keep", false, "keep the logs of sequences that pass")
	patience  = flag.Duration("patience", 2*time.Minute, "how long to wait for what must happen")
	settle    = flag.Duration("settle", 4*time.Second, "minimum wait for what may happen")
)

const (
	// hostVariable names an existing build of ./hostapp to use instead of building one.
	hostVariable = "HOSTAPP_BIN"
	// mountsVariable is set in the process that has a mount namespace of its own.
	mountsVariable = "OPERATOR_TEST_MOUNTS"
)

var canMount = os.Getenv(mountsVariable) != ""

// TestMain runs the tests in a new mount namespace if it can, so that no mount outlives them.
func TestMain(m *testing.M) {
	if !canMount {
		cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		cmd.Env = append(os.Environ(), mountsVariable+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL,
		}
		if cmd.Start() == nil {
			_ = cmd.Wait() // the exit status is passed on
			os.Exit(cmd.ProcessState.ExitCode())
		}
	}
	os.Exit(m.Run())
}

func TestSequences(t *testing.T) {
	if testing.Short() {
		t.Skip("starts many processes")
	}
	if !canMount {
		t.Logf("skipping the actions %s and %s: mounts require root", Fill, ProtectWitness)
	}
	programs, seeds := build(t), make(chan uint64, *sequences)
	for i := range *sequences {
		seeds <- *firstSeed + uint64(i)
	}
	close(seeds)
	var mu sync.Mutex
	excused := make(map[Excuse]int)
	var wg sync.WaitGroup
	for range min(*workers, *sequences) {
		addresses, err := procs.FreePorts(addressCount)
		must(t, err)
		wg.Go(func() {
			for seed := range seeds {
				t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
					o := runSeed(t, seed, programs, addresses)
					mu.Lock()
					defer mu.Unlock()
					for excuse := range o.excused {
						excused[excuse]++
					}
				})
			}
		})
	}
	wg.Wait()
	for _, excuse := range slices.Sorted(maps.Keys(excused)) {
		t.Logf("excused in %d sequences: %s", excused[excuse], excuse)
	}
}

func runSeed(t *testing.T, seed uint64, programs binaries, addresses []string) outcome {
	s := Generate(seed)
	if *stepsText != "" {
		var err error
		s, err = Parse(*stepsText)
		must(t, err)
	}
	t.Log(s)
	logs, err := os.MkdirTemp("", fmt.Sprintf("operator-%d-", seed))
	must(t, err)
	o := run(t.Context(), s, programs, logs, addresses)
	if broken(o.err) == StopsCleanly {
		t.Logf("%v; running the sequence again, because a delayed signal can cause that", o.err)
		must(t, os.RemoveAll(logs))
		o = run(t.Context(), s, programs, logs, addresses)
	}
	if o.err == nil {
		if *keepLogs {
			t.Log("logs:", logs)
		} else {
			must(t, os.RemoveAll(logs))
		}
		return o
	}
	s.Steps = s.Steps[:o.steps]
	if rule := broken(o.err); rule != "" {
		s = Shrink(s, *maxShrink, func(shorter Sequence) bool {
			return broken(run(t.Context(), shorter, programs, t.TempDir(), addresses).err) == rule
		})
	}
	t.Errorf("seed %d, step %d: %v\nlogs: %s\nreplay: make fault-operator STEPS='%s'", seed,
		o.steps, o.err, logs, s)
	return o
}

func build(t *testing.T) (b binaries) {
	repo, err := programs.FindRepo()
	must(t, err)
	builder := programs.Builder{Repo: repo, Out: filepath.Join(repo, "interop", ".build")}
	b.kvorum, err = builder.Kvorum(t.Context())
	must(t, err)
	b.etcdutl, err = builder.Etcdutl(t.Context())
	must(t, err)
	if path := os.Getenv(hostVariable); path != "" {
		b.hostapp, err = filepath.Abs(path)
	} else {
		b.hostapp, err = builder.Build(t.Context(), "interop", "hostapp", "./operator/hostapp")
	}
	must(t, err)
	// Members and commands must not take addresses or credentials from the environment.
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if (strings.HasPrefix(name, "KVORUM_") || strings.HasPrefix(name, "ETCD")) &&
			name != procs.PortsVariable {
			t.Setenv(name, "") // restores the variable after the test
			must(t, os.Unsetenv(name))
		}
	}
	return b
}
