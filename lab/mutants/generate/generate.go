package generate

import (
	"errors"
	"fmt"
	"go/ast"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

// ReachedVariable names a file, to which a rewritten package appends the ID of each mutant that
// might have changed a result.
const ReachedVariable = "KVORUM_TEST_MUTANTS_REACHED"

// Set is the mutants of some packages. All paths are relative to the root.
type Set struct {
	// Names describes each mutant as FILE:LINE:COLUMN:MUTATION. The ID of a mutant is its index
	// plus 1.
	Names []string
	// Sources has the files that are changed or added.
	Sources map[string]string
	// Packages has the directories of the packages.
	Packages []string
}

// Mutants returns the mutants of the targets, which are packages or Go files. conditions adds the
// mutants of conditions and assignments. The environment variable selects a mutant by its ID.
func Mutants(root string, targets []string, conditions bool, variable string) (*Set, error) {
	var patterns, files []string
	for _, target := range targets {
		if strings.HasSuffix(target, ".go") {
			files = append(files, filepath.Clean(target))
			target = filepath.Dir(target)
		}
		patterns = append(patterns, "./"+filepath.Clean(target))
	}
	pkgs, err := packages.Load(&packages.Config{Mode: packages.LoadSyntax, Dir: root}, patterns...)
	if err != nil {
		return nil, err
	}
	if packages.PrintErrors(pkgs) > 0 {
		return nil, errors.New("failed to load the packages")
	}
	set := &Set{Sources: map[string]string{}}
	for _, pkg := range pkgs {
		dir, err := filepath.Rel(root, pkg.Dir)
		if err != nil {
			return nil, err
		}
		for _, syntax := range pkg.Syntax {
			file := pkg.Fset.File(syntax.Pos())
			path := filepath.Join(dir, filepath.Base(file.Name()))
			if len(files) > 0 && !slices.Contains(files, path) {
				continue
			}
			source, err := os.ReadFile(file.Name())
			if err != nil {
				return nil, err
			}
			r := &rewriter{
				set: set, info: pkg.TypesInfo, file: file, path: path, source: string(source),
				conditions: conditions, pending: make(map[ast.Node]bool),
			}
			set.Sources[path] = r.rewrite(syntax)
		}
		set.Packages = append(set.Packages, dir)
		set.Sources[filepath.Join(dir, "gremlin.go")] = fmt.Sprintf(selector, pkg.Name, variable,
			ReachedVariable, len(set.Names)+1)
	}
	for _, file := range files {
		if set.Sources[file] == "" {
			return nil, fmt.Errorf("%s is not a source file of its package", file)
		}
	}
	return set, nil
}
