package repolint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	module = "github.com/kvorum/kvorum"
	root   = "../../.."
)

// otherModules are directories with a go.mod of their own.
var otherModules = []string{"lab", "kubernetes", "tools"}

// skippedDirs are exempt from all checks.
var skippedDirs = []string{
	".git", "testdata", "bin", "dist", "kvorum-data", "default.kvorum", "node_modules",
}

// goFile is one parsed file of the main module.
type goFile struct {
	// path is relative to the root, with slashes; dir is its directory, "." for the root.
	path, dir string
	fset      *token.FileSet
	ast       *ast.File
}

func (f *goFile) isTest() bool { return strings.HasSuffix(f.path, "_test.go") }

// at returns the position of a node, for messages.
func (f *goFile) at(n ast.Node) string {
	return f.path + ":" + strings.TrimPrefix(f.fset.Position(n.Pos()).String(),
		f.fset.Position(n.Pos()).Filename+":")
}

// imports maps the file's import paths to their local names.
func (f *goFile) imports() map[string]string {
	out := make(map[string]string)
	for _, spec := range f.ast.Imports {
		importPath := strings.Trim(spec.Path.Value, `"`)
		name := path.Base(importPath)
		if spec.Name != nil {
			name = spec.Name.Name
		}
		out[importPath] = name
	}
	return out
}

// files returns the paths, relative to the root, of all files whose names end in suffix.
func files(t *testing.T, suffix string) []string {
	t.Helper()
	var out []string
	err := filepath.WalkDir(root, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && slices.Contains(skippedDirs, d.Name()) {
			return filepath.SkipDir
		}
		if !d.IsDir() && strings.HasSuffix(p, suffix) {
			relative, err := filepath.Rel(root, p)
			out = append(out, filepath.ToSlash(relative))
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// goFiles parses the files of the main module.
func goFiles(t *testing.T) []*goFile {
	t.Helper()
	return parseFiles(t, slices.DeleteFunc(files(t, ".go"), func(p string) bool {
		return within(p, otherModules...)
	}))
}

// parsedFiles caches the result of parseFiles by path. The tests are sequential and only read it.
var parsedFiles = make(map[string]*goFile)

func parseFiles(t *testing.T, paths []string) []*goFile {
	t.Helper()
	var out []*goFile
	for _, p := range paths {
		if f := parsedFiles[p]; f != nil {
			out = append(out, f)
			continue
		}
		fset := token.NewFileSet()
		parsed, err := parser.ParseFile(fset, filepath.Join(root, p), nil,
			parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		parsedFiles[p] = &goFile{path: p, dir: path.Dir(p), fset: fset, ast: parsed}
		out = append(out, parsedFiles[p])
	}
	if len(out) == 0 {
		t.Fatal("no Go files found: the tests do not run in the repository")
	}
	return out
}

func readFile(t *testing.T, p string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(root, p))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}
