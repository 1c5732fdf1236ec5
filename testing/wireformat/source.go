// Package wireformat describes, from the source, what the daemons of a cluster send to each other and store. Update and Compare keep
// that description in a golden file, and tie it to the protocol's number.
package wireformat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
)

// module begins the import paths of this project. Names in a description leave it out, and also "cmd/internal/".
const module = "github.com/minictl/minictl/"

// sourcePackage is a package with its syntax and its types.
type sourcePackage struct {
	name  string // as shortPath returns it
	files []*ast.File
	info  *types.Info
}

// listedPackage is what go list says of a package.
type listedPackage struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
}

// load checks the types of the package in the working directory, and of those that it imports, as far as isWanted accepts them.
// The imports of each come from the compiler's cache.
func load(fset *token.FileSet, isWanted func(name string) bool) ([]*sourcePackage, error) {
	listed, err := listPackages()
	if err != nil {
		return nil, err
	}
	exports := map[string]string{}
	for _, p := range listed {
		exports[p.ImportPath] = p.Export
	}
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })}

	var packages []*sourcePackage
	for _, p := range listed {
		if !strings.HasPrefix(p.ImportPath, module) || !isWanted(shortPath(p.ImportPath)) {
			continue
		}
		source := &sourcePackage{name: shortPath(p.ImportPath), info: &types.Info{
			Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{},
		}}
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}
			source.files = append(source.files, file)
		}
		if _, err := config.Check(p.ImportPath, fset, source.files, source.info); err != nil {
			return nil, err
		}
		packages = append(packages, source)
	}
	return packages, nil
}

func listPackages() ([]listedPackage, error) {
	// With the flags of this very program, everything is compiled already.
	args := []string{"list", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles"}
	if build, ok := debug.ReadBuildInfo(); ok {
		for _, setting := range build.Settings {
			if setting.Key == "-tags" || setting.Key == "-trimpath" || setting.Key == "-race" {
				args = append(args, setting.Key+"="+setting.Value)
			}
		}
	}

	var stderr bytes.Buffer
	cmd := exec.Command("go", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w\n%s", err, &stderr)
	}

	var listed []listedPackage
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, fmt.Errorf("read the output of go list: %w", err)
		}
		listed = append(listed, p)
	}
	return listed, nil
}

// shortPath returns an import path as ARCHITECTURE.md writes it.
func shortPath(importPath string) string {
	for _, prefix := range []string{module + "cmd/internal/", module, "github.com/moby/moby/api/types/"} {
		if rest, found := strings.CutPrefix(importPath, prefix); found {
			return rest
		}
	}
	return importPath
}

// nameOf returns a type's name with its package, such as cluster/data/node.Node.
func nameOf(t types.Type) string {
	return types.TypeString(t, func(p *types.Package) string { return shortPath(p.Path()) })
}

// callee returns the function or method that a call names, or nil.
func (p *sourcePackage) callee(call *ast.CallExpr) *types.Func {
	fun := call.Fun
	switch instance := fun.(type) {
	case *ast.IndexExpr:
		fun = instance.X
	case *ast.IndexListExpr:
		fun = instance.X
	}
	if selector, ok := fun.(*ast.SelectorExpr); ok {
		fun = selector.Sel
	}
	name, _ := fun.(*ast.Ident)
	function, _ := p.info.Uses[name].(*types.Func)
	return function
}
