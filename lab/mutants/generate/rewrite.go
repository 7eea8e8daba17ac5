package main

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

// selector is the file that each mutated package gains. MUTANT holds the ID of the active mutant.
// The ID of each mutant that might have changed a result is appended to the file MUTANTS_REACHED.
const selector = `package %s

import ("cmp"; "os"; "strconv"; "sync/atomic")

var gremlinActive, _ = strconv.Atoi(os.Getenv("MUTANT"))
var gremlinLog, _ = os.OpenFile(os.Getenv("MUTANTS_REACHED"), os.O_WRONLY|os.O_APPEND, 0)
var gremlinLogged [%d]atomic.Bool

func gremlin(id int) bool {
	if gremlinLog != nil && !gremlinLogged[id].Load() && !gremlinLogged[id].Swap(true) {
		gremlinLog.WriteString(strconv.Itoa(id) + "\n")
	}
	return id == gremlinActive
}

func gremlinCompare[T cmp.Ordered](id int, a T, op string, b T) bool {
	if a == b { return (len(op) == 2) != gremlin(id) }
	return (a < b) == (op[0] == '<')
}

func gremlinLogical(id int, a bool, op string, b func() bool) bool {
	if (op == "&&") != gremlin(id) { return a && b() }
	return a || b()
}

func gremlinForce(id int, forced, actual bool) bool {
	return actual != (actual != forced && gremlin(id))
}

func gremlinAdd[T ~int | ~int32 | ~int64 | ~uint8 | ~uint32 | ~uint64 | ~float64](
	id int, a T, op string, b T) T {
	if b != 0 && (op == "+") != gremlin(id) { return a + b }
	return a - b
}
`

// A rewriter copies a file from start to end, and inserts the mutants on the way.
type rewriter struct {
	info    *types.Info
	file    *token.File
	source  string
	mutants []*mutant // of this file
	out     strings.Builder
	copied  int        // the offset in source up to which out is complete
	parents []ast.Node // of the current node

	// register gives an ID to a mutant of conditions.go. pending has the conditions that have been
	// found but not rewritten yet.
	register func(*mutant)
	pending  map[ast.Node]bool
}

// rewrite returns the source of a file in which each mutant can be selected at run time. It leaves
// out constant expressions, signs, string concatenation, multiplication, division, and jumps whose
// mutant might not compile.
func rewrite(
	pkg *packages.Package, file *ast.File, source string, mutants []*mutant, register func(*mutant),
) string {
	r := &rewriter{
		info: pkg.TypesInfo, file: pkg.Fset.File(file.Pos()), source: source,
		register: register, pending: make(map[ast.Node]bool),
	}
	r.mutants = slices.DeleteFunc(slices.Clone(mutants), func(m *mutant) bool {
		return filepath.Base(m.file) != filepath.Base(r.file.Name())
	})
	ast.Inspect(file, r.visit)
	return r.out.String() + source[r.copied:]
}

func (r *rewriter) visit(node ast.Node) bool {
	if r.pending[node] {
		r.rewritePending(node)
		return false
	}
	if *conditions {
		r.findPending(node)
	}
	switch n := node.(type) {
	case nil:
		r.parents = r.parents[:len(r.parents)-1]
		return false
	case *ast.BinaryExpr:
		if r.info.Types[n].Value == nil {
			r.binary(n)
		}
		return false
	case *ast.IncDecStmt:
		x := r.source[r.file.Offset(n.X.Pos()):r.file.Offset(n.X.End())]
		r.replace(n.Pos(), n.End(), "func() { if gremlin(%d) == %t { %s-- } else { %[3]s++ } }()",
			r.claim(n.TokPos, "INCREMENT_DECREMENT"), n.Tok == token.INC, x)
		return false
	case *ast.BranchStmt:
		other := map[token.Token]string{token.BREAK: "continue", token.CONTINUE: "break"}[n.Tok]
		if other != "" && n.Label == nil && r.inFiniteLoop() {
			r.replace(n.Pos(), n.Pos(), "if gremlin(%d) { %s }; ",
				r.claim(n.Pos(), "INVERT_LOOPCTRL"), other)
		}
	}
	r.parents = append(r.parents, node)
	return true
}

func (r *rewriter) binary(n *ast.BinaryExpr) {
	before, operator, after := "", n.Op.String(), ""
	call := func(function, mutator string) {
		before = fmt.Sprintf("%s(%d, ", function, r.claim(n.OpPos, mutator))
		operator, after = fmt.Sprintf(", %q, ", n.Op), ")"
	}
	switch n.Op {
	case token.LSS, token.LEQ, token.GTR, token.GEQ:
		call("gremlinCompare", "CONDITIONALS_BOUNDARY")
		fallthrough
	case token.EQL, token.NEQ:
		id := r.claim(n.OpPos, "CONDITIONALS_NEGATION")
		before, after = fmt.Sprintf("(gremlin(%d) != (%s", id, before), after+"))"
	case token.LAND, token.LOR:
		call("gremlinLogical", "INVERT_LOGICAL")
		operator, after = operator+"func() bool { return (", ") })"
	case token.ADD, token.SUB:
		if t, ok := r.info.TypeOf(n).Underlying().(*types.Basic); ok && t.Kind() != types.String {
			call("gremlinAdd", "ARITHMETIC_BASE")
		}
	}
	r.replace(n.Pos(), n.Pos(), "%s", before)
	ast.Inspect(n.X, r.visit)
	r.replace(n.OpPos, n.OpPos+token.Pos(len(n.Op.String())), "%s", operator)
	ast.Inspect(n.Y, r.visit)
	r.replace(n.End(), n.End(), "%s", after)
}

// inFiniteLoop reports whether the innermost loop has a condition or a range. A break in any other
// loop can leave its function without a return statement.
func (r *rewriter) inFiniteLoop() bool {
	for _, node := range slices.Backward(r.parents) {
		switch n := node.(type) {
		case *ast.RangeStmt:
			return true
		case *ast.ForStmt:
			return n.Cond != nil
		case *ast.FuncLit:
			return false
		}
	}
	return false
}

// claim marks the mutant at pos as compiled and returns its ID.
func (r *rewriter) claim(pos token.Pos, mutator string) int {
	at := r.file.Position(pos)
	for _, m := range r.mutants {
		if m.Line == at.Line && m.Column == at.Column && m.Type == mutator {
			m.compiled = true
			return m.id
		}
	}
	panic(fmt.Sprintf("%s: Gremlins generated no %s mutant", at, mutator))
}

// replace copies the source up to start, and writes the formatted text instead of start to end.
func (r *rewriter) replace(start, end token.Pos, format string, args ...any) {
	r.out.WriteString(r.source[r.copied:r.file.Offset(start)])
	fmt.Fprintf(&r.out, format, args...)
	r.copied = r.file.Offset(end)
}
