package arch

import (
	"fmt"
	"go/ast"
	"path"
)

// maxTypeMethods is how many methods a type of the product may have.
const maxTypeMethods = 80

// apiClient has one method for each request, and so may have any number.
const apiClient = "cmd/internal/cli/clusterapi.Client"

// methodCounts holds the number of methods of each type of the product, by "directory.Type".
type methodCounts map[string]int

func (counts methodCounts) add(file string, f *ast.File) {
	dir := path.Dir(file)
	if isTest(file) || under(dir, "testing") {
		return
	}

	for _, decl := range f.Decls {
		if function, ok := decl.(*ast.FuncDecl); ok && function.Recv != nil {
			counts[dir+"."+receiverName(function)]++
		}
	}
}

// receiverName returns T for a receiver of type T, *T or *T[P].
func receiverName(method *ast.FuncDecl) string {
	for node := range ast.Preorder(method.Recv.List[0].Type) {
		if name, ok := node.(*ast.Ident); ok {
			return name.Name
		}
	}
	return ""
}

func (counts methodCounts) violations() (bad []string) {
	for name, count := range counts {
		if count > maxTypeMethods && name != apiClient {
			bad = append(bad, fmt.Sprintf("%s: has %d methods, more than %d; split it by job", name, count, maxTypeMethods))
		}
	}
	return bad
}
