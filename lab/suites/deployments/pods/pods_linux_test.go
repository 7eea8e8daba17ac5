package pods

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
	"github.com/kvorum/kvorum/lab/harness/rollout"
)

// podTestTimeout bounds the whole test.
const podTestTimeout = 5 * time.Minute

// programVariable passes the binary's path to the re-executed test, so that it is built only once.
const programVariable = "DEPLOY_TEST_PROGRAM"

var withPods = flag.Bool("pods", false, "run the pods of the Kubernetes manifest")

func TestMain(m *testing.M) {
	fakekubelet.Main()
	os.Exit(m.Run())
}

// TestPodsComeAndGo bootstraps a cluster from the manifest, scales it up and down, restarts pods on
// the volumes of removed members, and performs a rolling upgrade. A client that retries must lose
// no write.
func TestPodsComeAndGo(t *testing.T) {
	if !*withPods {
		t.Skip("takes a minute; run make suite NAME=test-pods")
	}
	if os.Getenv(programVariable) == "" {
		t.Setenv(programVariable, build(t))
	}
	if !fakekubelet.Isolate(t, podTestTimeout) {
		return
	}
	began := time.Now()
	s := newSet(t, os.Getenv(programVariable), filepath.Join(manifests, "kvorum.yaml"))
	defer func() {
		if t.Failed() {
			s.logs()
		}
	}()
	must(t, s.Scale(s.replicas))
	rollout.Run(t, s, s.name, began, client.Config{})
}

// build compiles kvorum without cgo, as in the container image.
func build(t *testing.T) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "kvorum")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-o", program, "../../../../cmd/kvorum")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
}
