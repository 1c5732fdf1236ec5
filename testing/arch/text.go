package arch

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
)

// readsText lists the files and folders that may decide by the text of a message, because its author gives it no code.
var readsText = []string{
	// Other programs and libraries.
	"runtime/shim/crun.go",                                                                                                // crun
	"runtime/ctrd", "cmd/internal/api/exitcode", "cmd/internal/host/engine/start.go", "cmd/internal/host/sysinfo/full.go", // runc, containerd
	"cluster/store/boltfile/boltfile.go", "cluster/store/etcd/etcd.go", "cluster/network/transport/release.go",
	"cluster/network/gossip/logs.go",
	"runtime/image/build.go", // containerd, BuildKit
	"cmd/internal/cli/composefile/load.go", "cmd/internal/cli/composefile/problem.go", "cmd/internal/cli/usage.go", "cmd/internal/cli/dial/ssh.go",

	// Docker's daemon and client library.
	"cmd/internal/cli/dial/node.go", "cmd/internal/cli/system/inspect.go", "cmd/internal/cli/service/client.go",
	"cmd/internal/cli/container/exit.go", "cmd/internal/cli/container/replica.go",

	// Docker's Node has no other field for what a host that is down waits for.
	"cmd/internal/services/object/node.go",

	// Only the layout of a message depends on its text.
	"cmd/internal/api/apierror/note.go",
	// Only the wording of a message depends on its text.
	"cmd/internal/api/advice/advice.go",

	// Earlier releases.
	"cmd/internal/services/object/upgrade.go", "cmd/internal/monitor/overview/report.go", "cluster/network/transport/hello.go",
}

var (
	// messageNames are the fields, variables and parameters that hold words for people.
	messageNames = []string{
		"Err", "Message", "Waiting", "Why", "Down", "Detail", "Warning", "Warnings",
		"message", "why", "taskError", "warning", "warnings",
	}
	// namedWords matches the names of constants that hold such words.
	namedWords = regexp.MustCompile(`^([wW]hy|[mM]essage|Down|Task)[A-Z]`)
	// searches are the functions of the packages strings, slices and regexp that look into a text.
	searches = []string{
		"Contains", "HasPrefix", "HasSuffix", "Cut", "CutPrefix", "CutSuffix", "Index", "LastIndex", "EqualFold",
		"MatchString", "FindString", "FindStringSubmatch",
	}
)

// textLogic finds code that searches a message or compares it with a constant. It goes by names, and follows a message through
// the variables of one declaration.
func textLogic(file string, f *ast.File) (bad []string) {
	if isTest(file) || under(file, "testing") || under(file, readsText...) || slices.ContainsFunc(f.Imports, isTesting) {
		return nil
	}

	for _, decl := range f.Decls {
		held := messages{}
		ast.Inspect(decl, func(n ast.Node) bool {
			held.follow(n)
			if held.readBy(n) {
				bad = append(bad, "decides by the text of a message: give that a code")
			}
			return true
		})
	}
	return bad
}

func isTesting(i *ast.ImportSpec) bool { return i.Path.Value == `"testing"` }

// messages holds the names of the variables that were given a message.
type messages map[string]bool

func (m messages) is(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.Ident:
		return m[e.Name] || slices.Contains(messageNames, e.Name)
	case *ast.SelectorExpr:
		return slices.Contains(messageNames, e.Sel.Name)
	case *ast.CallExpr:
		name := calledName(e)
		return (name == "Error" || name == "Err") && len(e.Args) == 0 || slices.Contains([]string{"Sentence", "Message", "message"}, name) ||
			slices.Contains([]string{"ToLower", "TrimSpace", "TrimPrefix", "TrimSuffix"}, name) && slices.ContainsFunc(e.Args, m.is)
	}
	return false
}

func (m messages) follow(n ast.Node) {
	hold := func(to, from ast.Expr) {
		if name, ok := to.(*ast.Ident); ok && m.is(from) {
			m[name.Name] = true
		}
	}

	switch n := n.(type) {
	case *ast.AssignStmt:
		for i, from := range n.Rhs {
			hold(n.Lhs[i], from)
		}
	case *ast.RangeStmt:
		hold(n.Value, n.X)
	}
}

func (m messages) readBy(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.CallExpr:
		return slices.Contains(searches, calledName(n)) && len(n.Args) > 0 && m.is(n.Args[0])
	case *ast.BinaryExpr:
		return (n.Op == token.EQL || n.Op == token.NEQ) && (m.is(n.X) && isWords(n.Y) || m.is(n.Y) && isWords(n.X))
	case *ast.SwitchStmt:
		return m.is(n.Tag)
	}
	return false
}

func calledName(call *ast.CallExpr) string {
	switch fun := call.Fun.(type) {
	case *ast.Ident:
		return fun.Name
	case *ast.SelectorExpr:
		return fun.Sel.Name
	}
	return ""
}

func isWords(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.BasicLit:
		return e.Kind == token.STRING && e.Value != `""`
	case *ast.Ident:
		return namedWords.MatchString(e.Name)
	case *ast.SelectorExpr:
		return namedWords.MatchString(e.Sel.Name)
	}
	return false
}
