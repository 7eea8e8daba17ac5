package repolint

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var writeDocs = flag.Bool("write-docs", false, "rewrite the lists in "+dependencyLists)

// dependencyLists has a file for each public package and each released binary.
const dependencyLists = "testdata/deps"

// kubernetesPrograms are binaries in another module. Their lists cover what they take from the main
// module, so that this test need not download the modules of Kubernetes.
var kubernetesPrograms = []string{"kubernetes/kvorum-elector", "kubernetes/kubectl-kvorum"}

// listedPackage is a package as "go list" reports it.
type listedPackage struct {
	module string // empty in the standard library
	deps   []string
}

// listPackages returns the packages that the main module builds for Linux, by import path.
func listPackages(t *testing.T) map[string]listedPackage {
	cmd := exec.Command("go", "list", "-deps", "-f",
		`{{.ImportPath}};{{with .Module}}{{.Path}}{{end}};{{join .Deps " "}}`, "./...")
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = root, &stderr
	cmd.Env = append(os.Environ(), "GOOS=linux", "GOARCH=amd64", "CGO_ENABLED=0",
		"GOFLAGS=-buildvcs=false")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, &stderr)
	}
	all := make(map[string]listedPackage)
	for line := range strings.Lines(string(out)) {
		fields := strings.Split(line, ";")
		all[fields[0]] = listedPackage{module: fields[1], deps: strings.Fields(fields[2])}
	}
	return all
}

// formatDependencies lists the dependencies of the roots: each of Kvorum's packages, and the number
// of packages from each other module. The standard library is left out, because it changes with Go.
func formatDependencies(all map[string]listedPackage, dir string, roots []string) string {
	deps := make(map[string]bool)
	for _, r := range roots {
		deps[r] = true
		for _, d := range all[r].deps {
			deps[d] = true
		}
	}
	var text strings.Builder
	fmt.Fprintf(&text, "# Dependencies of %s. \"make generate\" regenerates this file.\n",
		path.Join(module, dir))
	counts := make(map[string]int)
	for _, d := range slices.Sorted(maps.Keys(deps)) {
		switch m := all[d].module; {
		case m == "" || d == path.Join(module, dir):
		case m == module:
			fmt.Fprintf(&text, ".%s\n", strings.TrimPrefix(d, module))
		default:
			counts[m]++
		}
	}
	for _, m := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&text, "%s (%d)\n", m, counts[m])
	}
	return text.String()
}

// TestDependencyLists makes a new dependency of a public package or a binary visible in a diff.
func TestDependencyLists(t *testing.T) {
	all, graph := listPackages(t), importGraph(t)
	readFile(t, "go.mod") // so that a change invalidates the cached result of this test
	want := make(map[string]string)
	for dir := range graph {
		roots := []string{path.Join(module, dir)}
		switch {
		case slices.Contains(kubernetesPrograms, dir):
			roots = importsFromMainModule(graph, dir)
		case all[roots[0]].module != module, within(dir, "examples"),
			strings.Contains("/"+dir+"/", "/internal/"):
			continue
		}
		name := cmp.Or(strings.ReplaceAll(strings.TrimPrefix(dir, "."), "/", "-"), "kvorum")
		want[path.Join(dependencyLists, name+".txt")] = formatDependencies(all, dir, roots)
	}
	if *writeDocs {
		rewriteDependencyLists(t, want)
	}
	for file, text := range want {
		have, _ := os.ReadFile(filepath.Join(root, file)) // a missing file differs too
		if string(have) != text {
			t.Errorf("%s is outdated: run \"make generate\", and review the diff", file)
		}
	}
	if entries, _ := os.ReadDir(filepath.Join(root, dependencyLists)); len(entries) != len(want) {
		t.Errorf("%s has %d files, want %d: run \"make generate\"", dependencyLists, len(entries),
			len(want))
	}
}

// importsFromMainModule returns the packages of the main module that a package in kubernetes/
// imports, directly or through other packages in kubernetes/.
func importsFromMainModule(graph map[string][]string, dir string) (importPaths []string) {
	for _, target := range graph[dir] {
		if within(target, "kubernetes") {
			importPaths = append(importPaths, importsFromMainModule(graph, target)...)
		} else {
			importPaths = append(importPaths, path.Join(module, target))
		}
	}
	return importPaths
}

func rewriteDependencyLists(t *testing.T, lists map[string]string) {
	dir := filepath.Join(root, dependencyLists)
	if err := cmp.Or(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	for file, text := range lists {
		if err := os.WriteFile(filepath.Join(root, file), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
