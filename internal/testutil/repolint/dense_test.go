package repolint

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"strings"
	"testing"
)

// denseList has the number of dense constructs that each older file may still have.
const denseList = "testdata/dense.txt"

// TestNoNewDenseCode rejects a change of state in an if header, and && beside || without
// parentheses. Never add a file to denseList, or raise a number.
func TestNoNewDenseCode(t *testing.T) {
	allowed := make(map[string]int)
	for line := range strings.Lines(readFile(t, denseList)) {
		var path string
		var count int
		if _, err := fmt.Sscan(line, &path, &count); err != nil {
			t.Fatalf("%s: %q: %v", denseList, line, err)
		}
		allowed[path] = count
	}
	for _, f := range parseFiles(t, files(t, ".go")) {
		if ast.IsGenerated(f.ast) {
			continue
		}
		found := denseCode(f.ast)
		if len(found) > allowed[f.path] {
			for _, d := range found {
				t.Errorf("%s: %s (%d of %d are older)", f.at(d.node), d.remedy, allowed[f.path],
					len(found))
			}
		}
		allowed[f.path] -= len(found)
	}
	for path, spare := range allowed {
		if spare > 0 {
			t.Errorf("%s: lower the number for %s by %d, or delete it", denseList, path, spare)
		}
	}
}

type denseConstruct struct {
	node   ast.Node
	remedy string
}

func denseCode(file *ast.File) (found []denseConstruct) {
	for n := range ast.Preorder(file) {
		switch n := n.(type) {
		case *ast.IfStmt:
			if changesState(n.Init) {
				found = append(found, denseConstruct{n, "move the statement out of the if header"})
			}
		case *ast.BinaryExpr:
			if n.Op == token.LOR && (isConjunction(n.X) || isConjunction(n.Y)) {
				found = append(found, denseConstruct{n, "put && in parentheses beside ||"})
			}
		}
	}
	return found
}

func isConjunction(e ast.Expr) bool {
	binary, ok := e.(*ast.BinaryExpr)
	return ok && binary.Op == token.LAND
}

// changesState reports whether the statement of an if header does more than declare variables, or
// take the results of a call that can fail.
func changesState(init ast.Stmt) bool {
	assignment, ok := init.(*ast.AssignStmt)
	if !ok {
		return init != nil
	}
	if assignment.Tok == token.DEFINE {
		return false
	}
	_, isCall := assignment.Rhs[0].(*ast.CallExpr)
	last, _ := assignment.Lhs[len(assignment.Lhs)-1].(*ast.Ident)
	takesError := last != nil && strings.HasSuffix(strings.ToLower(last.Name), "err")
	return assignment.Tok != token.ASSIGN || len(assignment.Rhs) > 1 || !isCall || !takesError
}

func TestDenseCodeIsDetected(t *testing.T) {
	for statement, want := range map[string]int{
		"if n++; n > 1 {}":                 1,
		"if s.n += 2; s.n > 1 {}":          1,
		"if a, b = b, nil; ok {}":          1,
		"if s.next = f(); ok {}":           1,
		"if cancel(); ok {}":               1,
		"_ = a && b || c":                  1,
		"_ = (a && b) || c":                0,
		"_ = a && (b || c)":                0,
		"if v, ok := m[k]; ok {}":          0,
		"if n, err = f(); err != nil {}":   0,
		"if a {} else if b = true; c {}":   1,
		"if closeErr = f(); err == nil {}": 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func _() {"+statement+"}", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(denseCode(file)); got != want {
			t.Errorf("%s: found %d, want %d", statement, got, want)
		}
	}
}
