// Package arch holds the tree to its own rules: who may import whom, documentation, names, what code must not contain.
// It parses the sources in process: a test that ran "go list" would be served from the test cache.
package arch

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Module is the path every import of our own begins with.
const Module = "github.com/minictl/minictl"

// parts are the directories that never import each other, nor what is made of them; cmd/internal/daemon brings them together.
var parts = []string{"runtime", "netdriver", "dnsd", "cluster"}

// only says which directories may import a module, or a package of our own. What is not listed is free.
var only = map[string][]string{
	"github.com/containerd/containerd/v2":        {"runtime/ctrd", "runtime/shim", "cmd/minictl-shim"},
	"github.com/moby/buildkit":                   {"runtime/ctrd/buildkit", "cmd/internal/cli/build"},
	"github.com/vishvananda/netlink":             {"netdriver/nl"},
	"github.com/vishvananda/netns":               {"netdriver/nl"},
	"golang.zx2c4.com/wireguard":                 {"netdriver/wireguard", "testing"},
	"github.com/hashicorp/memberlist":            {"cluster/network/gossip"},
	"github.com/hashicorp/raft":                  {"cluster/store/raft"},
	"github.com/libp2p/go-yamux/v5":              {"cluster/network/mux", "cmd/internal/api/forward"},
	"github.com/miekg/dns":                       {"dnsd", "testing", "cmd/internal/edge/dnsprovider"},
	"github.com/libdns":                          {"cmd/internal/edge/dnsprovider"},
	"github.com/digitalocean":                    {"cmd/internal/edge/dnsprovider"},
	"github.com/hetznercloud":                    {"cmd/internal/edge/dnsprovider"},
	"github.com/ovh":                             {"cmd/internal/edge/dnsprovider"},
	Module + "/cmd/internal/edge/dnsprovider":    {"cmd/internal/edge", "cmd/internal/daemon"},
	"github.com/containernetworking/cni":         {"netdriver/cni"},
	Module + "/cmd/internal/host/storage/images": {"cmd/internal/daemon"},
	"go.etcd.io/etcd":                            {"cluster/store/etcd"},
	"go.uber.org/zap":                            {"cluster/store/etcd"},
	"github.com/hashicorp/consul":                {"cluster/store/consul"},
	"github.com/go-zookeeper/zk":                 {"cluster/store/zk"},
}

// layers are the folders of two trees, lowest first. Each imports only those before it, and a tree's own package is above them
// all. Tests are exempt.
var layers = map[string][]string{
	"cluster": {
		"store", "data", "network", "replica", "feature",
		"component/core", "component/view", "component/partitions", "component/credentials", "component/roster", "component/roles",
		"component/lifecycle", "membership", "recovery",
	},
	"cmd/internal": {
		"pkg", "api", "cli", "services", "edge",
		"host/config", "host/state", "host/quorum", "host/storage", "host/network", "host/engine", "host/members", "host/sysinfo", "host",
		"transfer", "monitor", "migrate", "upgrade", "daemon",
	},
}

// layerOf returns a directory's index in a tree's layers. What is in none of them is above all.
func layerOf(tree, dir string) int {
	if i := slices.IndexFunc(layers[tree], func(l string) bool { return under(dir, tree+"/"+l) }); i >= 0 {
		return i
	}
	return len(layers[tree])
}

// placed reports whether a directory is in one of the folders that ARCHITECTURE.md shows.
func placed(dir string) bool {
	for tree, all := range layers {
		if strings.HasPrefix(dir, tree+"/") {
			return layerOf(tree, dir) < len(all)
		}
	}
	return under(dir, parts...) || under(dir, "cmd", "testing")
}

// server is the HTTP server, with one router for each resource below it. Its
// clients and back ends need only the types in package api.
const server = "cmd/internal/api/server"

// sharedPackages may be imported by all parts, to read files that users have saved, to replace files, to time loops, to run
// programs and to tell private addresses.
var sharedPackages = []string{"runtime/textfile", "runtime/atomicfile", "runtime/wait", "runtime/subprocess", "netdriver/private"}

// maxMethods is how many methods an interface may declare. The back ends of the server's routers follow
// docker's routes and are exempt.
const maxMethods = 10

// vague are package names that say nothing about what is inside.
var vague = []string{"util", "utils", "common", "helper", "helpers", "types", "misc", "base", "shared", "lib"}

// markers of unfinished work must not stand in code. Each is written in two halves, so that this file passes.
var markers = []string{"TO" + "DO", "FIX" + "ME"}

// File is one Go source, its path relative to the module's root with slashes.
type File struct {
	Path, Text string
}

// Read collects the Go sources below a module's root, without testdata, hidden directories and the root directory itself.
func Read(root string) ([]File, error) {
	var out []File
	err := filepath.WalkDir(root, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		name := d.Name()
		if d.IsDir() && p != root && (strings.HasPrefix(name, ".") || name == "testdata" || name == "bin") {
			return filepath.SkipDir
		}
		if d.IsDir() || filepath.Ext(name) != ".go" || filepath.Dir(p) == root {
			return nil
		}

		text, err := os.ReadFile(p)
		if err != nil {
			return err
		}

		rel, err := filepath.Rel(root, p)
		out = append(out, File{filepath.ToSlash(rel), string(text)})
		return err
	})
	return out, err
}

// Check returns every violation as "path: what is wrong", sorted.
func Check(files []File) []string {
	var bad []string
	documented := map[string]bool{} // by directory; present for each directory that holds more than tests
	methods := methodCounts{}
	for _, f := range files {
		fset := token.NewFileSet()
		parsed, err := parser.ParseFile(fset, f.Path, f.Text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			bad = append(bad, fmt.Sprintf("%s: does not parse: %v", f.Path, err))
			continue
		}
		violations := slices.Concat(
			imports(f.Path, parsed), code(f, parsed), textLogic(f.Path, parsed), hiddenStatements(fset, f.Path, parsed), mentions(f.Text),
			lifeCycleSwitches(f.Path, parsed), shownTaskReaders(f.Path, parsed),
			undeclaredFindings(f.Path, parsed),
		)
		for _, w := range violations {
			bad = append(bad, f.Path+": "+w)
		}
		methods.add(f.Path, parsed)
		if !isTest(f.Path) {
			dir := path.Dir(f.Path)
			documented[dir] = documented[dir] || hasDoc(dir, parsed)
		}
	}

	for dir, ok := range documented {
		if !placed(dir) {
			bad = append(bad, dir+": is in none of the folders that ARCHITECTURE.md shows")
		}
		if !ok {
			bad = append(bad, dir+": no package doc that begins with its name")
		}
	}

	bad = append(bad, methods.violations()...)
	slices.Sort(bad)
	return slices.Compact(bad)
}

func isTest(file string) bool { return strings.HasSuffix(file, "_test.go") }

// under reports whether a directory is one of, or below one of, the given ones.
func under(dir string, tops ...string) bool {
	return slices.ContainsFunc(tops, func(t string) bool { return dir == t || strings.HasPrefix(dir, t+"/") })
}

func imports(file string, f *ast.File) []string {
	var bad []string
	dir := path.Dir(file)
	for _, spec := range f.Imports {
		target, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			continue // the parser accepted it, so it is quoted
		}

		for module, homes := range only {
			if under(target, module) && !under(dir, homes...) {
				bad = append(bad, fmt.Sprintf("imports %s, which only %s may", target, strings.Join(homes, ", ")))
			}
		}

		ours, ok := strings.CutPrefix(target, Module+"/")
		if !ok {
			continue
		}

		for _, p := range parts {
			others := slices.DeleteFunc(slices.Concat(parts, []string{"cmd"}), func(o string) bool { return o == p })
			if under(dir, p) && under(ours, others...) && !slices.Contains(sharedPackages, ours) {
				bad = append(bad, fmt.Sprintf("imports %s: %s knows nothing of its neighbours; declare an interface and let cmd/internal/daemon adapt", ours, p))
			}
		}

		isFixture := under(dir, "testing") || strings.HasSuffix(dir, "test") // such as netdrivertest
		for tree := range layers {
			if under(ours, tree) && layerOf(tree, ours) > layerOf(tree, dir) && !isFixture && !isTest(file) {
				bad = append(bad, fmt.Sprintf("imports %s, which is not a layer below it; declare an interface", ours))
			}
		}
		if under(ours, server) && !under(dir, server) && dir != "cmd/internal/daemon" && !isTest(file) {
			bad = append(bad, "imports the HTTP server: the types are in package api")
		}
		if under(ours, "testing") && !isFixture && !isTest(file) {
			bad = append(bad, fmt.Sprintf("imports %s outside a test", ours))
		}
	}
	return bad
}

// code looks for forbidden declarations and calls.
func code(file File, f *ast.File) []string {
	var bad []string
	// In a synctest bubble time is virtual, and sleeping costs nothing and proves something.
	bubble := slices.ContainsFunc(f.Imports, func(i *ast.ImportSpec) bool { return i.Path.Value == `"testing/synctest"` })
	for _, name := range []string{f.Name.Name, path.Base(path.Dir(file.Path))} {
		if slices.Contains(vague, strings.TrimSuffix(name, "_test")) {
			bad = append(bad, fmt.Sprintf("package name %q says nothing", name))
		}
	}

	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if n.Recv == nil && n.Name.Name == "init" {
				bad = append(bad, "has an init function: call it from main")
			}
		case *ast.InterfaceType:
			methods := 0
			for _, m := range n.Methods.List {
				methods += len(m.Names)
			}
			if methods > maxMethods && path.Dir(path.Dir(file.Path)) != server {
				bad = append(bad, fmt.Sprintf("has an interface of %d methods, more than %d", methods, maxMethods))
			}
		case *ast.SelectorExpr:
			x, ok := n.X.(*ast.Ident)
			if ok && isTest(file.Path) && !bubble && x.Name == "time" && n.Sel.Name == "Sleep" {
				bad = append(bad, "sleeps in a test: wait for a condition")
			}
		}
		return true
	})
	return bad
}

func mentions(text string) []string {
	var bad []string
	for _, w := range markers {
		if strings.Contains(text, w) {
			bad = append(bad, fmt.Sprintf("mentions %q", w))
		}
	}
	return bad
}

// hasDoc wants godoc's form, which tools print as it stands. A program's begins with "Command" or with its name.
func hasDoc(dir string, f *ast.File) bool {
	text := f.Doc.Text()
	if f.Name.Name == "main" {
		return strings.HasPrefix(text, "Command ") || strings.HasPrefix(text, path.Base(dir)+" ")
	}
	return strings.HasPrefix(text, "Package "+f.Name.Name+" ")
}
