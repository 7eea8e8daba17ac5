package health

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strconv"
	"testing"
)

// TestEveryCodeIsTested requires that each code is passed to one of the helpers that wait until
// every view shows a finding, apply its remedy, and wait until it has cleared.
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
	for _, dir := range []string{"internal/feature/logical", "lab/suites/procedures/drills"} {
		inspect(t, "../../../"+dir+"/*_test.go", func(call *ast.CallExpr) {
			switch nameOf(call.Fun) {
			case "shows", "tenantShows", "clientShows", "stopShows":
				for _, code := range call.Args[1:] {
					delete(untested, nameOf(code))
				}
			}
		})
	}
	// It stands for an unknown error of etcd, which no known release reports. A unit test has one.
	delete(untested, "OtherError")
	for name, code := range untested {
		t.Errorf("no test causes %s: add one to internal/feature/logical that calls "+
			"shows(remedy, health.%s)", code, name)
	}
}

// inspect visits the nodes of one type in the files that match a pattern.
func inspect[Node ast.Node](t *testing.T, pattern string, visit func(Node)) {
	paths, _ := filepath.Glob(pattern)
	for _, path := range paths {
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
