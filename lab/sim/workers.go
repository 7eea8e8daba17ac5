package sim

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/internal/util/procgroup"
)

// workerEnv tunes the Go and C runtimes of a worker; the user's environment overrides it. A seed
// runs on one thread with a small heap. The engine's memtables are large and nearly empty, and
// freshly mapped ones need no zeroing. With the default settings, runs take about 25% longer.
var workerEnv = []string{"GOMAXPROCS=1", "GOGC=400", "MALLOC_MMAP_THRESHOLD_=65536"}

// workerOptions is the JSON object that a worker reads from its standard input.
type workerOptions struct {
	Seed         uint64 `json:"seed"`
	Count        int    `json:"count"`
	Stride       int    `json:"stride"`
	Members      int    `json:"members,omitempty"`
	Store        string `json:"store,omitempty"`
	Witness      bool   `json:"witness,omitempty"`
	Scenario     string `json:"scenario,omitempty"`
	VerifyReplay bool   `json:"verify_replay,omitempty"`
}

// Worker is the main function of a worker process. It reads its options from in, and writes one
// JSON object per seed to out.
func Worker(in io.Reader, out io.Writer) error {
	var wo workerOptions
	if err := json.NewDecoder(in).Decode(&wo); err != nil {
		return fmt.Errorf("failed to read the worker options: %w", err)
	}
	o := Options{
		Seed: wo.Seed, Count: wo.Count, Members: wo.Members, Store: wo.Store,
		VerifyReplay: wo.VerifyReplay, Witness: wo.Witness, Scenario: wo.Scenario,
	}
	if err := o.Validate(); err != nil {
		return err
	}
	enc := json.NewEncoder(out)
	var err error
	o.runHere(max(1, wo.Stride), func(run seedRun) bool {
		err = enc.Encode(run)
		return err == nil
	})
	return err
}

// runWorkers distributes the seeds over worker processes. Worker i runs every n-th seed, starting
// with the i-th.
func runWorkers(o Options, emit func(seedRun) bool) error {
	n := min(o.Workers, o.Count)
	results := make(chan seedRun)
	errs := make(chan error, n)
	stop := make(chan struct{})
	var running sync.WaitGroup
	for i := range n {
		wo := workerOptions{
			Seed: o.Seed + uint64(i), Count: o.Count - i, Stride: n,
			Members: o.Members, Store: o.Store, VerifyReplay: o.VerifyReplay,
			Witness: o.Witness, Scenario: o.Scenario,
		}
		running.Go(func() { errs <- runWorker(o.Worker, wo, results, stop) })
	}
	go func() {
		running.Wait()
		close(results)
	}()
	going := true
	for run := range results {
		if going && !emit(run) {
			going = false
			close(stop)
		}
	}
	if !going {
		return nil // the workers were killed, so their errors do not matter
	}
	for range n {
		if err := <-errs; err != nil {
			return err
		}
	}
	return nil
}

// runWorker starts one process and forwards its results until it exits or stop is closed.
func runWorker(
	argv []string, wo workerOptions, results chan<- seedRun, stop <-chan struct{},
) error {
	input, err := json.Marshal(wo)
	if err != nil {
		return err
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.SysProcAttr = procgroup.DieWithParent() // a seed that hangs never notices a closed pipe
	cmd.Stdin = bytes.NewReader(input)
	cmd.Env = append(slices.Clone(workerEnv), os.Environ()...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrWorker, err)
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("%w: %w", ErrWorker, err)
	}
	ended := make(chan struct{})
	defer close(ended)
	go func() {
		select {
		case <-stop:
			_ = cmd.Process.Kill()
		case <-ended:
		}
	}()
	dec := json.NewDecoder(bufio.NewReader(out))
	for {
		var run seedRun
		if err := dec.Decode(&run); err != nil {
			if err := cmd.Wait(); err != nil {
				return fmt.Errorf("%w: %w: %s", ErrWorker, err, bytes.TrimSpace(stderr.Bytes()))
			}
			return nil
		}
		results <- run
	}
}
