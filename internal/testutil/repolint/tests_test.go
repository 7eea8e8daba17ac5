package repolint

import (
	"go/ast"
	"testing"
)

// injectedLatency maps each test file that may wait for a fixed time to its reason.
var injectedLatency = map[string]string{
	"internal/feature/logical/findings_linux_test.go": "slows down a disk and a network",
}

// TestNoTestSleeps forbids time.Sleep in tests, and wait.For outside of a loop that polls. Files
// that use the fake clock of testing/synctest are exempt.
func TestNoTestSleeps(t *testing.T) {
	used := make(map[string]bool)
	for _, f := range goFiles(t) {
		if _, bubble := f.imports()["testing/synctest"]; bubble || !f.isTest() {
			continue
		}
		ast.PreorderStack(f.ast, nil, func(n ast.Node, enclosing []ast.Node) bool {
			switch {
			case f.refersTo(n, "time", "Sleep"):
				t.Errorf("%s: time.Sleep in a test: wait for an event, or use testing/synctest",
					f.at(n))
			case !f.refersTo(n, module+"/internal/util/wait", "For"), inLoop(enclosing):
			case injectedLatency[f.path] != "":
				used[f.path] = true
			default:
				t.Errorf("%s: a fixed delay in a test: wait for an event, or poll for a condition",
					f.at(n))
			}
			return true
		})
	}
	for file := range injectedLatency {
		if !used[file] {
			t.Errorf("the exception for %s is unused: remove it", file)
		}
	}
}

// refersTo reports whether n is the given name of an imported package.
func (f *goFile) refersTo(n ast.Node, importPath, name string) bool {
	s, ok := n.(*ast.SelectorExpr)
	if !ok || s.Sel.Name != name {
		return false
	}
	x, ok := s.X.(*ast.Ident)
	return ok && x.Name == f.imports()[importPath]
}

// inLoop reports whether the enclosing nodes have a loop within their innermost function.
func inLoop(enclosing []ast.Node) bool {
	found := false
	for _, n := range enclosing {
		switch n.(type) {
		case *ast.FuncLit:
			found = false
		case *ast.ForStmt, *ast.RangeStmt:
			found = true
		}
	}
	return found
}
