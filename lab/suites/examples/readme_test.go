package examples

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

var checkPerf = flag.Bool("check-perf", false, "also run examples/cluster/check-perf.sh")

// readmeTimeout bounds the commands of one README.
const readmeTimeout = 10 * time.Minute

// usualPages are the directories whose READMEs every run executes. A full run executes all.
var usualPages = []string{"cluster", "colour", "jobqueue", "words"}

// step is a block of commands and the output lines to wait for afterwards.
type step struct {
	commands string
	prints   []string
}

// steps returns a page's sh code blocks. A text block lists lines that the preceding commands, or
// background processes, must print. Other output may appear in between.
func steps(page string) (out []step) {
	kind := ""
	for line := range strings.Lines(page) {
		fence, fenced := strings.CutPrefix(strings.TrimSpace(line), "```")
		switch {
		case fenced && kind == "":
			kind = fence
			if kind == "sh" {
				out = append(out, step{})
			}
		case fenced:
			kind = ""
		case kind == "sh":
			out[len(out)-1].commands += line
		case kind == "text" && strings.TrimSpace(line) != "":
			last := &out[len(out)-1]
			last.prints = append(last.prints, strings.TrimSpace(line))
		}
	}
	return out
}

// script returns a shell script that runs the steps, writes each step's output to its own file, and
// finally stops the background processes.
func script(all []step) string {
	var b strings.Builder
	b.WriteString("seen() { until grep -qF -- \"$1\" \"$OUTPUT\"/[0-9]*; do " +
		"echo \"$1\" >\"$OUTPUT/missing\"; sleep 0.1; done; rm -f \"$OUTPUT/missing\"; }\n")
	for i, s := range all {
		fmt.Fprintf(&b, "{\n%s} >\"$OUTPUT/%d\" 2>&1\n", s.commands, i)
		for _, line := range s.prints {
			fmt.Fprintf(&b, "seen '%s'\n", strings.ReplaceAll(line, "'", `'\''`))
		}
	}
	b.WriteString("trap '' TERM\nkill 0\nwait\n")
	return b.String()
}

// TestREADMEs runs the commands in the READMEs from the repository root, with kvorum and a fake
// docker on the PATH. Paths below /tmp are redirected to a temporary directory.
func TestREADMEs(t *testing.T) {
	if testing.Short() {
		t.Skip("starts many processes")
	}
	if runtime.GOOS == "windows" {
		t.Skip("requires sh")
	}
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("SKIPPED: curl is not installed")
	}
	bin := t.TempDir()
	build := []string{"build", "-ldflags=-w", "-o", bin, "../cmd/kvorum"}
	if testrun.IsFull() {
		build = append(build, "./raftdemo/kvstore", "./raftdemo/client")
	}
	if out, err := exec.Command("go", build...).CombinedOutput(); err != nil {
		t.Fatalf("build the programs: %v\n%s", err, out)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(self, filepath.Join(bin, "docker")); err != nil {
		t.Fatal(err)
	}
	pages, _ := filepath.Glob("*/README.md")
	below, _ := filepath.Glob("*/*/README.md")
	if pages = append(pages, below...); len(pages) == 0 {
		t.Fatal("no READMEs found")
	}
	path := "PATH=" + bin + string(os.PathListSeparator) + os.Getenv("PATH")
	for _, name := range pages {
		t.Run(filepath.Dir(name), func(t *testing.T) {
			page, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			all := steps(strings.ReplaceAll(string(page), "/tmp/", t.TempDir()+"/"))
			if len(all) == 0 {
				t.Fatal("the README has no commands")
			}
			if !slices.Contains(usualPages, filepath.Dir(name)) {
				testrun.RequireFull(t)
			}
			t.Parallel() // each page has its own network namespace
			runSteps(t, all, path)
		})
	}
	t.Run("scripts of the cluster", func(t *testing.T) {
		testrun.RequireFull(t)
		page, err := os.ReadFile("cluster/README.md")
		if err != nil {
			t.Fatal(err)
		}
		start := steps(string(page))[0]
		runSteps(t, []step{start, {`leader=$(./kvorum.sh leader | grep -o 'node-[123]' | head -n 1)
./restart-leader.sh | grep -x "Restarting $leader"
./kvorum.sh put /kvorum-check-perf/left over
./check-perf.sh --load none 2>&1 | grep -e '--load none: expected s'
if ./kvorum.sh get --prefix /kvorum-check-perf/ | grep over; then exit 1; fi
./restart-random-node.sh | grep -x 'Restarting node-[123]'
`, nil}}, path)
	})
	t.Run("load on the cluster", func(t *testing.T) {
		if !*checkPerf {
			t.Skip("takes a minute; run with -run TestREADMEs/load -args -check-perf")
		}
		page, err := os.ReadFile("cluster/README.md")
		if err != nil {
			t.Fatal(err)
		}
		start := steps(string(page))[0]
		runSteps(t, []step{start, {
			// Do not require a pass: the machine may be slow.
			"./kvorum.sh put /kvorum-check-perf/left over\n./check-perf.sh | grep WRITES/S\n", nil,
		}}, path)
	})
	t.Run("raftdemo in containers", func(t *testing.T) {
		testrun.RequireFull(t)
		const compose = "docker compose -f examples/raftdemo/compose.yaml "
		runSteps(t, []step{
			{compose + "up --build &\n", []string{"voter name=node1", "voter name=node2"}},
			{
				"printf 'set-colour-dark-green\nget-colour\n' | " + compose + "run --rm client\n",
				[]string{"Received message: OK: dark-green"},
			},
		}, path)
	})
}

func runSteps(t *testing.T, all []step, env string) {
	ctx, cancel := context.WithTimeout(t.Context(), readmeTimeout)
	defer cancel()
	output := t.TempDir()
	cmd := inNetwork(ctx, t, script(all))
	cmd.Dir = ".."
	cmd.Env = append(cmd.Environ(), env, "OUTPUT="+output,
		// -w links faster, and the inherited flags select the same entries of the build cache.
		"GOFLAGS="+os.Getenv("GOFLAGS")+" -ldflags=-w",
		"KVORUM_TIMEOUT=2m") // the machine may be busy
	out, err := cmd.CombinedOutput()
	if err == nil {
		return
	}
	missing, _ := os.ReadFile(filepath.Join(output, "missing"))
	for i, s := range all {
		if printed, err := os.ReadFile(filepath.Join(output, fmt.Sprint(i))); err == nil {
			t.Logf("$ %s\n%s", s.commands, printed)
		}
	}
	t.Errorf("%v %s\nnot printed: %s", err, out, missing)
}
