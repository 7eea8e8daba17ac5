package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

const gremlins = "github.com/go-gremlins/gremlins/cmd/gremlins@v0.6.0"

// A mutant is one change of the source. The exported fields are those of Gremlins' report.
type mutant struct {
	Type         string
	Line, Column int

	file     string // relative to the module's directory
	id       int    // selects the mutant in a test binary; never 0
	compiled bool   // the test binaries contain the mutant
}

func (m *mutant) String() string {
	return fmt.Sprintf("%s:%d:%d\t%s", m.file, m.Line, m.Column, m.Type)
}

// generate returns the mutants of the packages, and an overlay file that compiles them in. If there
// are files, only those are mutated.
func generate(
	scratch string, patterns, files []string,
) (mutants []*mutant, overlay string, err error) {
	selected := func(path string) bool { return len(files) == 0 || slices.Contains(files, path) }
	pkgs, err := packages.Load(&packages.Config{Mode: packages.LoadSyntax, Dir: *root}, patterns...)
	if err != nil {
		return nil, "", err
	}
	if packages.PrintErrors(pkgs) > 0 {
		return nil, "", errors.New("failed to load the packages")
	}
	all, err := listMutants(filepath.Join(scratch, "source"), pkgs)
	if err != nil {
		return nil, "", err
	}
	replace := map[string]string{}
	add := func(path, text string) error {
		replace[path] = filepath.Join(scratch, "overlay", path)
		return writeFile(replace[path], []byte(text))
	}
	for _, pkg := range pkgs {
		found := slices.DeleteFunc(slices.Clone(all), func(m *mutant) bool {
			path := filepath.Join(*root, m.file)
			return filepath.Dir(path) != pkg.Dir || !selected(path)
		})
		register := func(m *mutant) {
			mutants = append(mutants, m)
			m.id = len(mutants)
		}
		for _, m := range found {
			register(m)
		}
		for _, file := range pkg.Syntax {
			path := pkg.Fset.File(file.Pos()).Name()
			if !selected(path) {
				continue
			}
			source, err := os.ReadFile(path)
			if err == nil {
				err = add(path, rewrite(pkg, file, string(source), found, register))
			}
			if err != nil {
				return nil, "", err
			}
		}
		text := fmt.Sprintf(selector, pkg.Name, len(mutants)+1)
		if err := add(filepath.Join(pkg.Dir, "gremlin.go"), text); err != nil {
			return nil, "", err
		}
	}
	overlay = filepath.Join(scratch, "overlay.json")
	table, err := json.Marshal(map[string]any{"Replace": replace})
	return mutants, overlay, errors.Join(err, writeFile(overlay, table))
}

// listMutants runs Gremlins on a copy of the packages. Even a dry run starts with "go test", so
// the copy is in the testdata directory of an empty module, where only Gremlins reads it.
func listMutants(dir string, pkgs []*packages.Package) ([]*mutant, error) {
	err := errors.Join(os.RemoveAll(dir),
		writeFile(filepath.Join(dir, "go.mod"), []byte("module empty\n")),
		writeFile(filepath.Join(dir, "empty.go"), []byte("package empty\n")))
	for _, pkg := range pkgs {
		for _, path := range pkg.GoFiles {
			source, readErr := os.ReadFile(path)
			copied := filepath.Join(dir, "testdata", strings.TrimPrefix(path, *root))
			err = errors.Join(err, readErr, writeFile(copied, source))
		}
	}
	if err != nil {
		return nil, err
	}
	if _, err := output(dir, "go", "run", gremlins, "unleash", "--dry-run", "--output=report.json",
		"--invert-logical", "--invert-loopctrl", "--invert-negatives=false"); err != nil {
		return nil, err
	}
	var report struct {
		Files []struct {
			Name      string `json:"file_name"`
			Mutations []*mutant
		}
	}
	text, err := os.ReadFile(filepath.Join(dir, "report.json"))
	if err == nil {
		err = json.Unmarshal(text, &report)
	}
	var mutants []*mutant
	for _, file := range report.Files {
		for _, m := range file.Mutations {
			m.file = strings.TrimPrefix(file.Name, "testdata/")
			mutants = append(mutants, m)
		}
	}
	slices.SortFunc(mutants, func(a, b *mutant) int {
		return cmp.Or(cmp.Compare(a.file, b.file), a.Line-b.Line, a.Column-b.Column,
			cmp.Compare(a.Type, b.Type))
	})
	return mutants, err
}
