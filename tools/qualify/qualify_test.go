package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// testMakefile's targets count their runs in bin/runs. "broken" fails until the file "fix" exists.
const testMakefile = `
good:
	@echo good >>bin/runs; echo '--- PASS: TestA'; echo '--- SKIP: TestOptional'
broken:
	@echo broken >>bin/runs; echo '--- PASS: TestA'; test -e fix || { echo '--- FAIL: TestB'; false; }
skips:
	@echo '--- PASS: TestA'; echo '    --- SKIP: TestA/as_root (0.00s)'
empty:
	@echo PASS
edits:
	@echo '--- PASS: TestA'; touch stray
finds:
	@mkdir -p p/testdata/fuzz/FuzzA; touch p/testdata/fuzz/FuzzA/0a; echo 'FAIL  p/FuzzA'; false
narrowed:
	@test -z '$(RUNS)$(value CELLS)'"$$FUZZ" && test '$(GO)' = go1 && echo '--- PASS: TestA'
garbles:
	@echo '--- PASS: TestA'; echo , >>testdata/qualification.json
`

type fixture struct {
	checkout
	t     *testing.T
	steps []step
}

func newFixture(t *testing.T, targets ...string) *fixture {
	f := &fixture{checkout: checkout(t.TempDir()), t: t}
	for _, name := range targets {
		f.steps = append(f.steps, step{
			name: name, suite: name, args: []string{name}, maySkip: "TestOptional",
			measures: []measure{{"tests", `^--- PASS: `}},
		})
	}
	f.mustGit("init")
	f.write(recordFile, "{}")
	f.write(pageFile, beginMarker+endMarker)
	f.write(".gitignore", "bin\n")
	f.commit("Makefile", testMakefile)
	return f
}

func (f *fixture) mustGit(args ...string) {
	if _, err := f.git(args...); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) write(name, text string) {
	if err := os.MkdirAll(filepath.Dir(f.path(name)), 0o755); err != nil {
		f.t.Fatal(err)
	}
	if err := os.WriteFile(f.path(name), []byte(text), 0o644); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) commit(name, text string) {
	f.write(name, text)
	f.mustGit("add", "--all")
	f.mustGit("-c", "user.name=test", "-c", "user.email=test@example.com", "-c",
		"commit.gpgsign=false", "commit", "--message=add "+name)
}

// run expects an error that contains want, or none if that is empty.
func (f *fixture) run(o options, want string) {
	f.t.Helper()
	o.only = regexp.MustCompile("")
	err := qualify(f.t.Context(), f.checkout, f.steps, o, io.Discard)
	if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
		f.t.Fatalf("got %v, want %q", err, want)
	}
}

func (f *fixture) expect(name string, parts ...string) {
	f.t.Helper()
	text, err := os.ReadFile(f.path(name))
	for _, part := range parts {
		if !strings.Contains(string(text), part) {
			f.t.Errorf("%s lacks %q (%v):\n%s", name, part, err, text)
		}
	}
}

func TestRunResumesAndRepeatsOnlyWhatAFixAffects(t *testing.T) {
	f := newFixture(t, "good", "broken")
	f.run(options{}, "not every step has passed")
	f.expect(pageFile, "| good | Passed | 1 tests |", "| broken | Failed: `TestB` |")

	f.commit("README.md", "documentation changes no result")
	f.run(options{}, "not every step has passed")
	f.write("fix", "")
	f.run(options{}, "uncommitted changes")
	f.commit("fix", "")
	f.run(options{}, "fix has changed since")
	f.run(options{repeat: regexp.MustCompile("broken")}, "")
	f.expect(pageFile, "| broken | Passed |")
	f.expect(recordFile, `"add fix"`, "\"repeated\": [\n        \"broken\"\n")
	f.run(options{}, "")
	f.commit("README.md", "commits the record too")
	f.run(options{restart: true}, "")
	runs, err := os.ReadFile(f.path("bin/runs"))
	if want := "good\nbroken\nbroken\nbroken\ngood\nbroken\n"; string(runs) != want {
		t.Errorf("the steps ran as %q (%v), want %q", runs, err, want)
	}
}

func TestSkippedStepIsNoPass(t *testing.T) {
	f := newFixture(t, "skips", "empty")
	f.run(options{}, "not every step has passed")
	f.expect(pageFile, "| skips | Skipped: `TestA/as_root` |", "| empty | Skipped: no tests |")
}

func TestSuiteWithAMissingPartIsNoPass(t *testing.T) {
	f := newFixture(t, "good")
	f.run(options{}, "")
	second := f.steps[0]
	second.name = "second"
	f.steps = append(f.steps, second)
	f.run(options{status: true}, "not every step has passed")
	f.expect(pageFile, "| good | Incomplete: 1 of 2 parts passed |")
}

func TestResultOfChangedCodeIsNotRecorded(t *testing.T) {
	f := newFixture(t, "edits")
	f.run(options{}, "edits was not recorded")
	f.expect(pageFile, "| edits | Not run |")
}

func TestFailingInputOfTheFuzzerIsAResult(t *testing.T) {
	f := newFixture(t, "finds", "good")
	f.run(options{}, "not every step has passed")
	f.expect(pageFile, "| finds | Failed: `p/FuzzA` |", "| good | Passed |")

	// A committed input is a test, so removing it can turn a failure into a pass.
	f.commit("fix", "")
	f.mustGit("rm", "p/testdata/fuzz/FuzzA/0a")
	f.run(options{repeat: regexp.MustCompile("finds")}, "uncommitted changes")
}

func TestEnvironmentDoesNotNarrowAStep(t *testing.T) {
	for _, name := range []string{"RUNS", "CELLS", "FUZZ"} {
		t.Setenv(name, "1")
	}
	t.Setenv("GO", "go1")
	newFixture(t, "narrowed").run(options{}, "")
}

func TestNewKeepsAnUncommittedRecord(t *testing.T) {
	f := newFixture(t, "good")
	f.run(options{restart: true}, "")
	f.run(options{restart: true}, "omit -new")
}

func TestMistypedRecordIsNotOverwritten(t *testing.T) {
	f := newFixture(t, "good")
	for text, want := range map[string]string{
		`{"step": {}}`:                           `unknown field "step"`,
		`{"steps": {"good": {"casue": "why"}}}`:  `unknown field "casue"`,
		"{\n\"commit\": \"a\"\n\"steps\": {}\n}": "line 3",
		`{} "steps": {}}`:                        "line 1",
	} {
		f.write(recordFile, text)
		f.run(options{status: true}, want)
		f.expect(recordFile, text)
	}
	f.write(recordFile, "\ufeff{\r\n}\r\n")
	f.run(options{}, "")
}

func TestResultIsPrintedIfItCannotBeSaved(t *testing.T) {
	newFixture(t, "garbles").run(options{}, `add it: "garbles": {"command":`)
}

func TestRecordIsNotOverwrittenInPlace(t *testing.T) {
	f := newFixture(t, "good")
	if err := os.Link(f.path(recordFile), f.path("link.md")); err != nil {
		t.Fatal(err)
	}
	f.run(options{}, "")
	if text, err := os.ReadFile(f.path("link.md")); string(text) != "{}" {
		t.Errorf("the old file has %q (%v)", text, err)
	}
}

func TestMistypedRepeatChangesNothing(t *testing.T) {
	f := newFixture(t, "good")
	f.run(options{}, "")
	f.commit("fix", "")
	for _, pattern := range []string{"godo", "good|godo", "^(good|godo)$", "good|", ""} {
		f.run(options{repeat: regexp.MustCompile(pattern)}, "-status lists")
	}
	f.run(options{repeat: regexp.MustCompile("^$")}, "")
	f.expect(recordFile, `"add fix"`, `"repeated": []`)
}

func TestRecordOfAnotherHistory(t *testing.T) {
	f := newFixture(t, "good")
	f.commit("fix", "")
	f.run(options{}, "")
	f.mustGit("reset", "HEAD~")
	f.mustGit("clean", "--force", "fix")
	f.run(options{repeat: regexp.MustCompile("good")}, "check out that commit")
	f.write(recordFile, `{"commit": "deadbeef"}`)
	f.run(options{}, "fetch the record's commit")
	f.run(options{repeat: regexp.MustCompile("good")}, "fetch the record's commit")
}

func TestRunningStepIsNotStartedAgain(t *testing.T) {
	f := newFixture(t, "good")
	const name = logDir + "/good.log"
	f.write(name, "output of the first run")
	log, err := os.Open(f.path(name))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if err := syscall.Flock(int(log.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	f.run(options{}, "good is already running")
	f.expect(name, "output of the first run")
}

func TestManualShowsTheRecord(t *testing.T) {
	c := checkout("../..")
	r, err := c.load()
	if err != nil {
		t.Fatal(err)
	}
	want, err := c.generatePage(r, steps)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(c.path(pageFile)); string(got) != want {
		t.Errorf("%s is outdated (%v): run make qualify ARGS=-status", pageFile, err)
	}
}

func TestEveryStepIsASuite(t *testing.T) {
	for _, s := range steps {
		cmd := exec.Command("make", append([]string{"-C", "../..", "-n"}, s.args...)...)
		out, err := cmd.CombinedOutput()
		if err != nil || strings.Contains(string(out), "unknown suite") {
			t.Errorf("%s: %v\n%s", s.command(), err, out)
		}
	}
}
