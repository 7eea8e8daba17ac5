package health

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// showsCall matches a call of a helper that waits until a finding is reported, applies its remedy,
// and waits until it has cleared, such as membertest.Member.Shows.
var showsCall = regexp.MustCompile(`\.(shows|\w*Shows)\(`)

// TestEveryCodeIsTested requires that a test in any package passes each code to such a helper.
func TestEveryCodeIsTested(t *testing.T) {
	untested := make(map[string]string) // codes, by the name of their constant
	inspect(t, "table.go", func(spec *ast.ValueSpec) {
		if nameOf(spec.Type) == "Code" {
			untested[spec.Names[0].Name], _ = strconv.Unquote(spec.Values[0].(*ast.BasicLit).Value)
		}
	})
	if len(untested) != len(table) || len(rows) != len(table)+len(checklist) {
		t.Fatalf("%d constants and %d rows define %d codes", len(untested), len(table), len(rows))
	}
	for _, path := range testsThatShow(t, "../../../internal", "../../../lab/suites") {
		inspect(t, path, func(call *ast.CallExpr) {
			if showsCall.MatchString("." + nameOf(call.Fun) + "(") {
				for _, code := range call.Args {
					delete(untested, nameOf(code))
				}
			}
		})
	}
	// It stands for an unknown error of etcd, which no known release reports. A unit test has one.
	delete(untested, "OtherError")
	for name, code := range untested {
		t.Errorf("no test causes %s: add one beside the component that observes it, and call "+
			"membertest.Member.Shows with the remedy and health.%s", code, name)
	}
}

// testsThatShow returns the test files below some directories that may contain a showsCall.
func testsThatShow(t *testing.T, dirs ...string) (paths []string) {
	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			if bytes.Contains(text, []byte("hows(")) {
				paths = append(paths, path)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return paths
}

// inspect visits the nodes of one type in a file.
func inspect[Node ast.Node](t *testing.T, path string, visit func(Node)) {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for n := range ast.Preorder(file) {
		if node, ok := n.(Node); ok {
			visit(node)
		}
	}
}

func nameOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
