package generate

import (
	"go/ast"
	"go/token"
	"go/types"
	"strings"
)

// This file has the mutants that show that some test depends on one condition, or on one
// assignment.

// findPending records the children of a node that get such mutants.
func (r *rewriter) findPending(node ast.Node) {
	switch n := node.(type) {
	case *ast.IfStmt:
		r.addConditions(n.Cond)
	case *ast.ReturnStmt:
		r.addConditions(n.Results...)
	case *ast.AssignStmt:
		r.addConditions(n.Rhs...)
	case *ast.BinaryExpr:
		if isLogical(n) {
			r.addConditions(n.X, n.Y)
		}
	case *ast.SwitchStmt:
		for _, clause := range n.Body.List {
			if n.Tag == nil {
				r.addConditions(clause.(*ast.CaseClause).List...)
			}
		}
	case *ast.BlockStmt:
		r.addAssignments(n.List)
	case *ast.CaseClause:
		r.addAssignments(n.Body)
	}
}

// addConditions records the boolean expressions. It leaves && and || to their operands.
func (r *rewriter) addConditions(all ...ast.Expr) {
	for _, e := range all {
		t, isBasic := r.info.TypeOf(e).(*types.Basic)
		if isBasic && t.Info()&types.IsBoolean != 0 && !isLogical(e) {
			r.pending[e] = true
		}
	}
}

// addAssignments records the statements that assign to a field.
func (r *rewriter) addAssignments(all []ast.Stmt) {
	for _, statement := range all {
		if s, ok := statement.(*ast.AssignStmt); ok {
			_, r.pending[s] = s.Lhs[0].(*ast.SelectorExpr)
		}
	}
}

func isLogical(e ast.Expr) bool {
	binary, ok := ast.Unparen(e).(*ast.BinaryExpr)
	return ok && (binary.Op == token.LAND || binary.Op == token.LOR)
}

// rewritePending wraps a node in its mutants.
func (r *rewriter) rewritePending(node ast.Node) {
	delete(r.pending, node)
	start, closing := node.Pos(), ""
	if e, isCondition := node.(ast.Expr); isCondition {
		for _, forced := range []string{"true", "false"} {
			if constant := r.info.Types[e].Value; constant == nil || constant.String() != forced {
				id := r.add(start, "CONDITION_"+strings.ToUpper(forced))
				r.replace(start, start, "gremlinForce(%d, %s, ", id, forced)
				closing += ")"
			}
		}
	} else {
		r.replace(start, start, "if !gremlin(%d) { ", r.add(start, "OMIT_ASSIGNMENT"))
		closing = " }"
	}
	ast.Inspect(node, r.visit)
	r.replace(node.End(), node.End(), "%s", closing)
}
