package arch

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
)

// hiddenStatements reports the statements that stand in the header of an if or a switch which does not test their result, as in
// `if d.showPlan(); d.dryRun {`. A reader overlooks their effect. Tests are exempt.
func hiddenStatements(fset *token.FileSet, file string, f *ast.File) []string {
	if isTest(file) {
		return nil
	}

	var bad []string
	for node := range ast.Preorder(f) {
		if init, conditions := headerOf(node); init != nil && isHidden(init, conditions) {
			line := fset.Position(init.Pos()).Line
			bad = append(bad, fmt.Sprintf("line %d hides a statement in a condition that does not test its result", line))
		}
	}
	return bad
}

// headerOf returns the init statement of an if or a switch, and the expressions that choose its branch.
func headerOf(node ast.Node) (init ast.Stmt, conditions []ast.Expr) {
	switch node := node.(type) {
	case *ast.IfStmt:
		return node.Init, []ast.Expr{node.Cond}
	case *ast.SwitchStmt:
		if node.Tag != nil {
			conditions = append(conditions, node.Tag)
		}
		for _, clause := range node.Body.List {
			conditions = append(conditions, clause.(*ast.CaseClause).List...)
		}
		return node.Init, conditions
	}
	return nil, nil
}

func isHidden(init ast.Stmt, conditions []ast.Expr) bool {
	assignment, ok := init.(*ast.AssignStmt)
	if !ok {
		return true // a call or an increment has no result
	}
	if assignment.Tok == token.DEFINE {
		return false // the variables do not outlive the if or the switch
	}

	assigned := map[string]bool{}
	for _, target := range assignment.Lhs {
		assigned[types.ExprString(target)] = true
	}
	for _, condition := range conditions {
		for node := range ast.Preorder(condition) {
			if expr, ok := node.(ast.Expr); ok && assigned[types.ExprString(expr)] {
				return false
			}
		}
	}
	return true
}
