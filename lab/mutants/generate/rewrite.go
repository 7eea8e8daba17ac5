package generate

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// selector is the file that each mutated package gains.
const selector = `package %s

import ("cmp"; "os"; "strconv"; "sync/atomic")

var gremlinActive, _ = strconv.Atoi(os.Getenv(%q))
var gremlinLog, _ = os.OpenFile(os.Getenv(%q), os.O_WRONLY|os.O_APPEND, 0)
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
	set     *Set // receives the mutants
	info    *types.Info
	file    *token.File
	path    string // of file, relative to the root
	source  string
	out     strings.Builder
	copied  int        // the offset in source up to which out is complete
	parents []ast.Node // of the current node

	// conditions enables the mutants of conditions.go. pending has the conditions that have been
	// found but not rewritten yet.
	conditions bool
	pending    map[ast.Node]bool
}

// rewrite returns the source of a file in which each mutant can be selected at run time. It leaves
// out constant expressions, signs, string concatenation, multiplication, division, and jumps whose
// mutant might not compile.
func (r *rewriter) rewrite(file *ast.File) string {
	ast.Inspect(file, r.visit)
	return r.out.String() + r.source[r.copied:]
}

func (r *rewriter) visit(node ast.Node) bool {
	if r.pending[node] {
		r.rewritePending(node)
		return false
	}
	if r.conditions {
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
			r.add(n.TokPos, "INCREMENT_DECREMENT"), n.Tok == token.INC, x)
		return false
	case *ast.BranchStmt:
		other := map[token.Token]string{token.BREAK: "continue", token.CONTINUE: "break"}[n.Tok]
		if other != "" && n.Label == nil && r.inFiniteLoop() {
			r.replace(n.Pos(), n.Pos(), "if gremlin(%d) { %s }; ",
				r.add(n.Pos(), "INVERT_LOOPCTRL"), other)
		}
	}
	r.parents = append(r.parents, node)
	return true
}

func (r *rewriter) binary(n *ast.BinaryExpr) {
	before, operator, after := "", n.Op.String(), ""
	call := func(function, mutator string) {
		before = fmt.Sprintf("%s(%d, ", function, r.add(n.OpPos, mutator))
		operator, after = fmt.Sprintf(", %q, ", n.Op), ")"
	}
	switch n.Op {
	case token.LSS, token.LEQ, token.GTR, token.GEQ:
		call("gremlinCompare", "CONDITIONALS_BOUNDARY")
		fallthrough
	case token.EQL, token.NEQ:
		id := r.add(n.OpPos, "CONDITIONALS_NEGATION")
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

// add registers a mutant at pos, and returns its ID.
func (r *rewriter) add(pos token.Pos, mutation string) int {
	at := r.file.Position(pos)
	name := fmt.Sprintf("%s:%d:%d:%s", r.path, at.Line, at.Column, mutation)
	r.set.Names = append(r.set.Names, name)
	return len(r.set.Names)
}

// replace copies the source up to start, and writes the formatted text instead of start to end.
func (r *rewriter) replace(start, end token.Pos, format string, args ...any) {
	r.out.WriteString(r.source[r.copied:r.file.Offset(start)])
	fmt.Fprintf(&r.out, format, args...)
	r.copied = r.file.Offset(end)
}
