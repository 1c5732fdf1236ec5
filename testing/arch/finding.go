package arch

import "go/ast"

// undeclaredFindings reports the functions that build an api.Finding without passing one to a problem's New. Such a finding would
// lack its code and headline, and be missing from the reference page.
func undeclaredFindings(file string, f *ast.File) (bad []string) {
	if isTest(file) {
		return nil
	}

	for _, decl := range f.Decls {
		function, ok := decl.(*ast.FuncDecl)
		if !ok {
			continue
		}

		builds, callsNew := false, false
		for node := range ast.Preorder(function) {
			switch n := node.(type) {
			case *ast.CompositeLit:
				builds = builds || buildsFinding(n)
			case *ast.CallExpr:
				method, ok := n.Fun.(*ast.SelectorExpr)
				callsNew = callsNew || (ok && method.Sel.Name == "New" && len(n.Args) == 2)
			}
		}
		if builds && !callsNew {
			bad = append(bad, function.Name.Name+" makes a finding without a declared problem: see package api/problem")
		}
	}
	return bad
}

// buildsFinding reports whether a literal is a Finding with fields, or a list of literal Findings.
func buildsFinding(literal *ast.CompositeLit) bool {
	if len(literal.Elts) == 0 {
		return false
	}
	if list, ok := literal.Type.(*ast.ArrayType); ok {
		_, hasLiteral := literal.Elts[0].(*ast.CompositeLit)
		return hasLiteral && isFindingType(list.Elt)
	}
	return isFindingType(literal.Type)
}

func isFindingType(e ast.Expr) bool {
	name, ok := e.(*ast.SelectorExpr)
	return ok && name.Sel.Name == "Finding"
}
