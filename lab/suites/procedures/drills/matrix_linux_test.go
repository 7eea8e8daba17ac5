package drills

import (
	"cmp"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/lab/harness"
)

var (
	selection = flag.String("cells", "", "run the PROCEDURE/INSTALLATION cells that match a regexp")
	workers   = flag.Int("workers", 8, "number of drills that run at the same time")
	patience  = flag.Duration("patience", 90*time.Second, "how long to wait for what must happen")
	keepLogs  = flag.Bool("keep", false, "also keep the logs of drills that do not fail the run")
)

//go:embed failing.txt
var failingText string

// result is what the matrix shows for a cell.
type result string

const (
	passed  result = "ok"
	known   result = "known"
	skipped result = "skipped"
	failed  result = "FAIL"
	fixed   result = "FIXED"
)

type cell struct {
	procedure    procedure
	installation installation
}

func (c cell) String() string { return c.procedure.name + "/" + c.installation.name }

func TestMain(m *testing.M) {
	assert.Enable() // for the members on simulated machines
	harness.MainWithMounts(m)
}

func TestDrills(t *testing.T) {
	pattern, err := regexp.Compile(*selection)
	harness.Must(t, err)
	cells := slices.DeleteFunc(allCells(), func(c cell) bool {
		return !pattern.MatchString(c.String()) ||
			testing.Short() && !slices.Contains(shortCells, c.String())
	})
	if len(cells) == 0 {
		t.Fatalf("no cell matches %q: expected a name such as %s", pattern, shortCells[0])
	}
	env := newEnvironment(t)
	results, slots := make(map[string]result), make(chan struct{}, max(*workers, 1))
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, c := range cells {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			start := time.Now()
			r := c.run(t, env)
			mu.Lock()
			defer mu.Unlock()
			results[c.String()] = r
			fmt.Printf("%3d/%d %-7s %s (%v)\n", len(results), len(cells), r, c,
				time.Since(start).Round(time.Second))
		})
	}
	wg.Wait()
	fmt.Print(matrix(results))
}

func allCells() (cells []cell) {
	for _, p := range procedures {
		for _, i := range installations {
			if p.applies(i) {
				cells = append(cells, cell{p, i})
			}
		}
	}
	return cells
}

func (c cell) run(t *testing.T, env environment) result {
	var logs string
	err := harness.Try(t, func(t testing.TB) {
		d := newDrill(t, env, c.installation)
		logs = d.Dir
		c.procedure.run(d)
		d.verify()
	})
	r := classify(err, knownFailures()[c.String()])
	switch {
	case r == failed:
		t.Errorf("%s: %v\nlogs: %s", c, err, logs)
	case r == fixed:
		t.Errorf("%s passes: remove it from failing.txt", c)
	case r == skipped:
		t.Logf("%s: %v", c, err)
	}
	if *keepLogs {
		t.Logf("the logs of %s are in %s", c, logs)
	} else if r != failed {
		_ = os.RemoveAll(logs) // a leftover temporary directory does not affect the result
	}
	return r
}

// knownFailures returns a regular expression for the error of each cell in failing.txt.
func knownFailures() map[string]string {
	failures := make(map[string]string)
	for line := range strings.Lines(failingText) {
		if name, text, _ := strings.Cut(strings.TrimSpace(line), " "); name != "" && name != "#" {
			failures[name] = strings.TrimSpace(text)
		}
	}
	return failures
}

// classify compares a drill's error with the expected one, which is empty for an unlisted cell.
func classify(err error, expected string) result {
	switch {
	case errors.Is(err, harness.ErrSkipped):
		return skipped
	case err == nil && expected == "":
		return passed
	case err == nil:
		return fixed
	case expected != "" && regexp.MustCompile(expected).MatchString(err.Error()):
		return known
	}
	return failed
}

func matrix(results map[string]result) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w)
	for _, i := range installations {
		fmt.Fprint(w, "\t", i.name)
	}
	counts := make(map[result]int)
	for _, p := range procedures {
		fmt.Fprint(w, "\n", p.name)
		for _, i := range installations {
			r := results[cell{p, i}.String()]
			if counts[r]++; !p.applies(i) {
				r = "-"
			}
			fmt.Fprint(w, "\t", cmp.Or(r, "."))
		}
	}
	fmt.Fprint(w, "\n\n")
	for _, i := range installations {
		fmt.Fprintf(w, "%s\t%s\n", i.name, i.describe())
	}
	fmt.Fprintf(w, "\n%d ok, %d known, %d failed, %d fixed, %d skipped "+
		"(- does not apply, . was not selected)\n",
		counts[passed], counts[known], counts[failed], counts[fixed], counts[skipped])
	_ = w.Flush() // a strings.Builder does not fail
	return text.String()
}

func TestListedCellsExist(t *testing.T) {
	for _, name := range slices.AppendSeq(slices.Clone(shortCells), maps.Keys(knownFailures())) {
		if !slices.ContainsFunc(allCells(), func(c cell) bool { return c.String() == name }) {
			t.Errorf("there is no cell %s", name)
		}
		if text, listed := knownFailures()[name]; listed && text == "" {
			t.Errorf("failing.txt has no error for %s", name)
		}
	}
}

func TestEveryProcedureHasACell(t *testing.T) {
	for _, p := range procedures {
		if !slices.ContainsFunc(installations, p.applies) {
			t.Errorf("%s applies to no installation", p.name)
		}
	}
}

func TestClassify(t *testing.T) {
	pass := func(testing.TB) {}
	fail := func(t testing.TB) { t.Fatalf("shop has %s", "no leader") }
	for i, c := range []struct {
		run      func(testing.TB)
		expected string
		want     result
	}{
		{pass, "", passed},
		{pass, "no leader", fixed},
		{fail, "", failed},
		{fail, "no leader", known},
		{fail, "lost a key", failed},
		{func(t testing.TB) { t.Cleanup(t.FailNow) }, "", failed},
		{func(t testing.TB) { t.Skip("requires root") }, "no leader", skipped},
	} {
		if got := classify(harness.Try(t, c.run), c.expected); got != c.want {
			t.Errorf("case %d: got %s, expected %s", i, got, c.want)
		}
	}
}
