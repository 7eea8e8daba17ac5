package mutants

import (
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestPatchesApply catches an edit of the product that would otherwise break only the long runs.
func TestPatchesApply(t *testing.T) {
	all, err := List()
	must(t, err)
	sources, err := applyPatches("../..", all)
	must(t, err)
	for file, text := range sources {
		_, err := parser.ParseFile(token.NewFileSet(), file, text, parser.SkipObjectResolution)
		must(t, err)
	}
	for _, m := range all {
		isGuarded := func(p patch) bool { return strings.Contains(strings.Join(p.new, ""), "BUG") }
		if !slices.ContainsFunc(m.patches, isGuarded) {
			t.Errorf("no patch of %s depends on BUG", m.Name)
		}
	}
}

// TestNamedTestsExist catches the renaming of a test that a mutant relies on.
func TestNamedTestsExist(t *testing.T) {
	all, err := List()
	must(t, err)
	for _, m := range all {
		for _, c := range m.Checks {
			if c.Kind != Test {
				continue
			}
			files, err := filepath.Glob(filepath.Join("../..", c.Args[0], "*_test.go"))
			must(t, err)
			declaration := regexp.MustCompile(`\nfunc (` + c.Args[1] + `)\(t \*testing\.T\)`)
			if !slices.ContainsFunc(files, func(file string) bool {
				text, err := os.ReadFile(file)
				must(t, err)
				return declaration.Match(text)
			}) {
				t.Errorf("mutant %s: %s has no test %s", m.Name, c.Args[0], c.Args[1])
			}
		}
	}
}

func TestUpstreamBugsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/internals/upstream-bugs.md")
	must(t, err)
	text, err := patchFiles.ReadFile("patches/upstream.txt")
	must(t, err)
	all, err := appendParsed(nil, string(text))
	must(t, err)
	for _, m := range all {
		if !strings.Contains(string(page), "| `"+m.Name+"` |") {
			t.Errorf("upstream-bugs.md has no row for %s", m.Name)
		}
	}
}

func TestInvalidLists(t *testing.T) {
	const valid = "mutant: a\nbug: b\nsim: --count=1\nfile: f\n- x\n+ y\n"
	for text, want := range map[string]string{
		"bug: b":                       `must start with "mutant:"`,
		valid + valid:                  "have only one",
		valid + "\n" + valid:           "two mutants are named a",
		valid + "sead: 3":              `invalid line "sead: 3"`,
		valid + "test: replica":        "expected two arguments",
		"mutant: a\n- x":               `invalid line "- x"`,
		"mutant: a\nbug: b\nfile: f\n": "requires a bug, a check and a patch",
	} {
		if _, err := appendParsed(nil, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

// enterSample makes a repository with one small package the working directory.
func enterSample(t *testing.T) (root string) {
	root = t.TempDir()
	for file, text := range map[string]string{
		"go.mod":                       "module " + modulePath + "\ngo 1.22\n",
		"lab/mutants/patches/none.txt": "",
		"sum/sum.go": `package sum
			func Add(a, b int) int { return a + b }
			func Unused(a, b int) bool { return a == b }`,
		"sum/sum_test.go": `package sum; import "testing"
			func TestAdd(t *testing.T) { if Add(1, 2) != 3 { t.Fail() } }
			func TestNothing(t *testing.T) {}
			func TestBroken(t *testing.T) { t.Fail() }`,
		"cmd/main.go": `package main; import "` + modulePath + `/sum"
			func main() { print(sum.Add(1, 2)) }`,
	} {
		must(t, writeFile(filepath.Join(root, file), []byte(text)))
	}
	t.Chdir(root)
	return root
}

func wantStatuses(t *testing.T, w *Workspace, want ...Status) {
	t.Helper()
	var got []Status
	must(t, w.Run(t.Context(), w.Mutants, Options{Jobs: 1}, func(r Result) {
		t.Logf("%+v", r)
		got = append(got, r.Status)
	}))
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestListedMutants(t *testing.T) {
	root := enterSample(t)
	all, err := appendParsed(nil, `mutant: zero
bug: a sum is 0
test: sum TestNothing|TestAdd
test: sum TestNothing
test: sum TestBroken
sim: --count=1
rare: yes
file: sum/sum.go
- return a + b
+ if BUG { return 0 }
+ return a + b
`)
	must(t, err)
	sources, err := applyPatches(root, all)
	must(t, err)
	w, err := newWorkspace(root, all, sources)
	must(t, err)
	defer w.Close()
	wantStatuses(t, w, Caught, Survived, Invalid, Skipped)

	program, err := w.binary(t.Context(), target{pkg: "cmd", builtIn: "zero"})
	must(t, err)
	if out, _, err := w.execute(t.Context(), "cmd", Variable+"=", program); string(out) != "0" {
		t.Errorf("a program with the mutant printed %q, %v", out, err)
	}

	all[0].patches[0].old = []string{"a, b int"}
	if _, err := applyPatches(root, all); err == nil || !strings.Contains(err.Error(), "2 times") {
		t.Errorf("an ambiguous patch: got %v", err)
	}
}

func TestGeneratedMutants(t *testing.T) {
	enterSample(t)
	w, err := Generate(t.Context(), GenerateOptions{
		Targets: []string{"sum"}, Tests: regexp.MustCompile(""), Budget: time.Minute, Jobs: 1,
		Logf: t.Logf,
	})
	must(t, err)
	defer w.Close()
	wantStatuses(t, w, Caught, Unreached)
}
