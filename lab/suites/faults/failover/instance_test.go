//go:build unix

package failover

import (
	"context"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/faults"
	"github.com/kvorum/kvorum/lab/harness"
)

// instance is a kvorum elector with its worker.
type instance struct {
	*procs.Member
	url   string        // its HTTP status endpoint
	proxy *faults.Proxy // to the store
}

func newInstance(t *testing.T, kvorum, dir, id, endpoint string) *instance {
	t.Helper()
	addresses := harness.Ports(t, 1)
	self, err := os.Executable()
	must(t, err)
	p, err := faults.NewProxy("127.0.0.1:0", endpoint)
	must(t, err)
	t.Cleanup(p.Close)
	return &instance{
		Member: &procs.Member{
			Name: id, Dir: dir, Log: filepath.Join(dir, id+".log"),
			Command: []string{
				kvorum, "elector", "--election=job", "--id=" + id, "--ttl=" + ttl.String(),
				"--http=" + addresses[0], "--endpoints=" + p.Address(), "--", self,
			},
			Env:  []string{workerVariable + "=" + dir},
			Died: func(err error) { t.Errorf("%s exited unexpectedly: %v", id, err) },
		},
		url: "http://" + addresses[0] + "/leader", proxy: p,
	}
}

// start starts the instance and waits until it responds. Before that, the signal handlers of
// testdata/clock may not be installed, and an unhandled signal kills the process.
func (i *instance) start(t *testing.T) {
	t.Helper()
	must(t, i.Start())
	until(t, i.Name+" does not respond", func(ctx context.Context) bool {
		_, _, err := i.state(ctx)
		return err == nil
	})
}

// state returns the leader's token as seen by the instance, and whether the instance is the leader.
func (i *instance) state(ctx context.Context) (token int64, leads bool, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, i.url, nil)
	if err != nil {
		return 0, false, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, false, err
	}
	defer resp.Body.Close()
	var answer struct {
		Token int64
		Leads bool
	}
	err = json.NewDecoder(resp.Body).Decode(&answer)
	return answer.Token, answer.Leads, err
}

// disrupt applies a fault to the leading instance, given its token and its worker's PID. The
// returned function lets the instance rejoin the election.
func (i *instance) disrupt(t *testing.T, how string, token int64, worker int) (resume func()) {
	t.Helper()
	switch how {
	case "terminated":
		must(t, i.Stop(stepMax))
	case "killed":
		must(t, i.Kill())
	case "frozen":
		must(t, i.Pause())
		must(t, syscall.Kill(worker, syscall.SIGSTOP))
		return func() {
			// The worker has not been told to stop. Resume it first, so that the guard has to
			// reject it.
			must(t, syscall.Kill(worker, syscall.SIGCONT))
			until(t, "the guard did not reject the old leader", func(context.Context) bool {
				return slices.Contains(journal(t, i.Dir), line{"refused", int(token), worker})
			})
			must(t, i.Resume())
			waitForExit(t, worker)
		}
	case "partitioned":
		return i.proxy.Hold()
	case "clock stopped":
		must(t, i.Signal(clockStands))
		return func() {
			must(t, i.Signal(clockGoesOn))
			waitForExit(t, worker)
		}
	case "clock ahead":
		must(t, i.Signal(clockAhead))
		return func() {}
	}
	return func() { i.start(t) }
}

// waitForExit waits for a process to exit.
func waitForExit(t *testing.T, id int) {
	t.Helper()
	until(t, "the old leader's worker is still running", func(context.Context) bool {
		return syscall.Kill(id, 0) != nil
	})
}

// until polls a condition. On timeout it fails the test with the given message.
func until(t *testing.T, message string, condition func(ctx context.Context) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), stepMax)
	defer cancel()
	for !condition(ctx) {
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			t.Fatalf("%s after %v", message, stepMax)
		}
		if t.Failed() { // an instance exited
			t.FailNow()
		}
	}
}
