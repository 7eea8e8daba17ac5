package kubernetes

import (
	"context"
	"flag"
	"os"
	"testing"
	"time"

	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
)

var (
	programs = flag.String("programs", "", "directory with the Kubernetes binaries")
	bin      = flag.String("bin", "",
		"the directory with kvorum, kvorum-elector, leaderpage and helm")
)

const (
	// testTimeout bounds one test, and stepTimeout bounds each wait within it.
	testTimeout  = 8 * time.Minute
	stepTimeout  = 2 * time.Minute
	pollInterval = 100 * time.Millisecond
)

func TestMain(m *testing.M) {
	if os.Getenv(appVariable) != "" {
		runApp()
		return
	}
	fakekubelet.Main()
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// until polls until the condition holds.
func until(t *testing.T, what string, is func(context.Context) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for !is(ctx) {
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("timed out after %v waiting until %s", stepTimeout, what)
		}
	}
}
