package wireformat

import (
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"slices"
)

const rpcPackage = "cluster/network/rpc"

// declaration is an expression that makes an rpc.Call or an rpc.Stream.
type declaration struct {
	pos   token.Pos
	title string       // such as "call met"; "" if the name is not constant
	types []types.Type // of the request and, for a call, the response
}

// declarations finds the package's calls and streams, wherever they stand.
func (p *sourcePackage) declarations() []declaration {
	var found []declaration
	for expr, value := range p.info.Types {
		named, _ := types.Unalias(value.Type).(*types.Named)
		_, isLiteral := expr.(*ast.CompositeLit)
		_, isCall := expr.(*ast.CallExpr)
		if named == nil || !isLiteral && !isCall || named.Obj().Pkg() == nil || shortPath(named.Obj().Pkg().Path()) != rpcPackage {
			continue
		}

		noun := map[string]string{"Call": "call", "Stream": "stream"}[named.Obj().Name()]
		d := declaration{pos: expr.Pos(), types: slices.Collect(named.TypeArgs().Types())}
		if noun == "" || slices.ContainsFunc(d.types, isTypeParam) { // a generic constructor is found where it is called
			continue
		}
		if name, isConstant := p.wireName(expr, nil); isConstant {
			d.title = noun + " " + name
		}
		found = append(found, d)
	}
	return found
}

func isTypeParam(t types.Type) bool {
	_, ok := t.(*types.TypeParam)
	return ok
}

// wireName evaluates the field Name of a declaration. That is a literal, or a call of one of the package's functions that returns one.
// arguments has the constant arguments of such a function.
func (p *sourcePackage) wireName(expr ast.Expr, arguments map[types.Object]string) (name string, isConstant bool) {
	if value := p.info.Types[expr].Value; value != nil && value.Kind() == constant.String {
		return constant.StringVal(value), true
	}

	switch expr := expr.(type) {
	case *ast.Ident:
		name, isConstant = arguments[p.info.Uses[expr]]
	case *ast.BinaryExpr:
		left, isLeftConstant := p.wireName(expr.X, arguments)
		right, isRightConstant := p.wireName(expr.Y, arguments)
		return left + right, isLeftConstant && isRightConstant
	case *ast.CompositeLit:
		for _, element := range expr.Elts {
			if pair, ok := element.(*ast.KeyValueExpr); ok && types.ExprString(pair.Key) == "Name" {
				return p.wireName(pair.Value, arguments)
			}
		}
	case *ast.CallExpr:
		function := p.callee(expr)
		result := p.onlyResult(function)
		if result == nil {
			return "", false
		}
		passed := map[types.Object]string{}
		for i, argument := range expr.Args {
			if text, ok := p.wireName(argument, arguments); ok {
				passed[function.Signature().Params().At(i)] = text
			}
		}
		return p.wireName(result, passed)
	}
	return name, isConstant
}

// onlyResult returns the expression of a function of this package whose body is one return statement, and otherwise nil.
func (p *sourcePackage) onlyResult(function *types.Func) ast.Expr {
	for _, file := range p.files {
		for _, decl := range file.Decls {
			declared, ok := decl.(*ast.FuncDecl)
			if !ok || p.info.Defs[declared.Name] != function || len(declared.Body.List) != 1 {
				continue
			}
			if statement, ok := declared.Body.List[0].(*ast.ReturnStmt); ok && len(statement.Results) == 1 {
				return statement.Results[0]
			}
		}
	}
	return nil
}

// encodedStructs returns the named structs of this module that the package encodes as JSON, or reads from the store, by position.
func (p *sourcePackage) encodedStructs() map[token.Pos]*types.Named {
	encoders := []string{
		"encoding/json.Marshal", "encoding/json.MarshalIndent", "encoding/json.Encode",
		"cluster/store.GetJSON", "cluster/store.PutJSON", "cluster/store.JSONTxn", "services/object.Put", "services/object.Pack",
	}

	var values []ast.Expr
	for expr := range p.info.Types {
		call, ok := expr.(*ast.CallExpr)
		if !ok {
			continue
		}
		function := p.callee(call)
		if function == nil || function.Pkg() == nil || !slices.Contains(encoders, shortPath(function.Pkg().Path())+"."+function.Name()) {
			continue
		}

		params := function.Signature().Params()
		for i, argument := range call.Args[:min(len(call.Args), params.Len())] {
			literal, isLiteral := argument.(*ast.CompositeLit)
			switch param := params.At(i).Type(); {
			case param.String() == "any" || isTypeParam(withoutPointer(param)):
				values = append(values, argument)
			case param.String() == "map[string]any" && isLiteral:
				for _, element := range literal.Elts {
					values = append(values, element.(*ast.KeyValueExpr).Value)
				}
			}
		}
	}

	found := map[token.Pos]*types.Named{}
	for _, value := range values {
		if named := structIn(p.info.TypeOf(value)); named != nil && isOwn(named) {
			found[value.Pos()] = named
		}
	}
	return found
}

// structIn returns the named struct that a type is, points to or holds, or nil.
func structIn(t types.Type) *types.Named {
	switch underlying := t.Underlying().(type) {
	case *types.Struct:
		named, _ := types.Unalias(t).(*types.Named)
		return named
	case interface{ Elem() types.Type }:
		return structIn(underlying.Elem())
	}
	return nil
}
