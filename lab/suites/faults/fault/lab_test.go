package fault

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/kvorum/kvorum/lab/harness"
)

var (
	labFlag     = flag.Duration("lab", 8*time.Second, "duration of the fault lab run for each system")
	reportsFlag = flag.String("reports", "", "directory for the fault lab reports")
)

// faultsInLab is the number of faults per run, and rateInLab is the number of requests per second.
const faultsInLab, rateInLab = 5, "300"

// TestFaultLab runs kvorum-lab hammer, which starts its own cluster, injects the process, network
// and disk faults that this machine supports, and verifies the client history. Without -short it
// also runs against etcd, whose violations do not fail the test. Recovery time depends on the
// machine, so slow recovery fails the test only with -bounds.
func TestFaultLab(t *testing.T) {
	hammer(t, "kvorum", harness.Program(t, "kvorum"))
	if !testing.Short() {
		hammer(t, "etcd", harness.Program(t, "3.7"))
	}
}

// hammer runs the fault lab against one system and logs the results.
func hammer(t *testing.T, name, program string) {
	t.Helper()
	reports := cmp.Or(*reportsFlag, t.TempDir())
	every := max(time.Second, *labFlag/faultsInLab)
	cmd := exec.CommandContext(t.Context(), harness.Program(t, "kvorum-lab"), "hammer",
		"--server="+program, "--faults",
		"--fault-every="+every.String(), "--duration="+labFlag.String(), "--rate="+rateInLab,
		"--verify", "--warm-up=2s", "--keys=1000", "--clients=50", "-o", "json",
		"--report="+filepath.Join(reports, "faultlab-"+name+".html"),
		"--seed="+flag.Lookup("seed").Value.String())
	cmd.Stderr = os.Stderr
	text, err := cmd.Output()
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	late := t.Logf
	if *boundsFlag && name == "kvorum" {
		late = t.Errorf
	}
	var res struct {
		Runs []struct {
			Verdict struct{ Violations []json.RawMessage }
			All     struct {
				Done, Refused, Unknown int
				Latency                struct {
					Max time.Duration `json:"max_ns"`
				}
			}
			Faults []struct {
				Kind, Text, Seen, Error string
				Members                 []string
			}
			NoFaults  []string `json:"no_faults"`
			Elections *int
		}
	}
	if e := json.Unmarshal(text, &res); e != nil {
		t.Fatalf("%v, %v: %s", err, e, text)
	}
	broken := false
	for _, run := range res.Runs {
		broken = broken || len(run.Verdict.Violations) > 0
		t.Logf("%s: %d requests succeeded, %d rejected, %d unknown, maximum latency %v", name,
			run.All.Done, run.All.Refused, run.All.Unknown, run.All.Latency.Max)
		if run.Elections != nil {
			t.Logf("%s: %d elections", name, *run.Elections)
		}
		for _, f := range run.Faults {
			t.Logf("%s %v %s %s %s", f.Kind, f.Members, f.Text, f.Seen, f.Error)
		}
		for _, missing := range run.NoFaults {
			t.Logf("SKIPPED: %s", missing)
		}
		if len(run.Faults) == 0 {
			late("no fault was injected into %s", name)
		}
	}
	switch {
	case broken && name == "kvorum":
		t.Errorf("%v: %s", err, text)
	case !broken && err != nil:
		late("no violation was found, but the run against %s failed: %v", name, err)
	}
}
