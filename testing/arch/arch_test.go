package arch

import (
	"slices"
	"strings"
	"testing"
)

func TestTreeKeepsItsRules(t *testing.T) {
	files, err := Read("../..")
	if err != nil {
		t.Fatal(err)
	}
	if len(files) < 20 {
		t.Fatalf("read only %d files: looking in the wrong place", len(files))
	}
	for _, bad := range Check(files) {
		t.Error(bad)
	}
}

// Every rule can fail, and says where.
func TestRulesCanFail(t *testing.T) {
	const doc = "// Package x does.\npackage x\n"
	imp := func(paths ...string) string {
		return doc + "import (\n_ \"" + strings.Join(paths, "\"\n_ \"") + "\"\n)\n"
	}

	for _, c := range []struct{ file, text, want string }{
		{"cluster/data/x/a.go", imp(Module + "/netdriver/ipam"), "imports netdriver/ipam: cluster knows nothing"},
		{"runtime/x/a.go", imp(Module + "/cluster"), "imports cluster: runtime knows nothing"},
		{"netdriver/x/a_test.go", imp(Module + "/dnsd"), "imports dnsd: netdriver knows nothing"},
		{"dnsd/a.go", imp(Module + "/cmd/internal/api"), "imports cmd/internal/api: dnsd knows nothing"},
		{"runtime/x/a.go", imp(Module + "/runtime/y"), ""},
		{"cmd/internal/services/x/a.go", doc + "func f() bool { return t.FromCompose() }", "use a field of replica.Rules"},
		{"cmd/internal/services/x/a.go", doc + "func f() string { return labels[api.LabelOwnNames] }", "use a field of replica.Rules"},
		{"runtime/x/a.go", doc + "func f() { add(api.Finding{Cause: c}) }", "without a declared problem"},
		{"runtime/x/a.go", doc + "func f() { add([]api.Finding{{Cause: c}}) }", "without a declared problem"},
		{"runtime/x/a.go", doc + "func f() { add(problem.Fork.New(s, api.Finding{Cause: c})) }", ""},
		{"cmd/internal/daemon/a.go", imp(Module+"/runtime/ctrd", Module+"/cluster", Module+"/netdriver"), ""},
		{"runtime/x/a.go", imp(Module + "/testing/lab"), "imports testing/lab outside a test"},
		{"runtime/x/a_test.go", imp(Module + "/testing/lab"), ""},
		{"runtime/x/a.go", imp("github.com/containerd/containerd/v2/client"), "which only runtime/ctrd"},
		{"runtime/ctrd/a.go", imp("github.com/containerd/containerd/v2/client"), ""},
		{"runtime/ctrdx/a.go", imp("github.com/containerd/containerd/v2/client"), "which only"},
		{"cmd/minictl-shim/a.go", imp("github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2/task"), ""},
		{"netdriver/overlay/a.go", imp("github.com/vishvananda/netlink"), "which only netdriver/nl"},
		{"netdriver/overlay/a.go", imp("github.com/vishvananda/netlink/nl"), "which only netdriver/nl"},
		{"testing/x/a.go", imp("github.com/vishvananda/netns"), "which only netdriver/nl"},
		{"netdriver/nl/a.go", imp("github.com/vishvananda/netlink", "github.com/vishvananda/netns"), ""},
		{"cluster/a.go", imp("github.com/hashicorp/memberlist"), "which only cluster/network/gossip"},
		{"cluster/network/gossip/a.go", imp("github.com/hashicorp/memberlist"), ""},
		{"cluster/membership/a.go", imp(Module + "/cluster/recovery"), "not a layer below it"},
		{"cluster/component/roster/a.go", imp(Module + "/cluster/component/lifecycle"), "not a layer below it"},
		{"cluster/a.go", imp("github.com/hashicorp/raft"), "which only cluster/store/raft"},
		{"cluster/store/journal/a.go", imp("go.etcd.io/etcd/client/v3"), "which only cluster/store/etcd"},
		{"cluster/store/zk/a.go", imp("github.com/hashicorp/consul/api"), "which only cluster/store/consul"},
		{"cluster/store/etcd/a.go", imp("github.com/go-zookeeper/zk"), "which only cluster/store/zk"},
		{"cluster/store/etcd/a.go", imp("go.etcd.io/etcd/client/v3", "go.uber.org/zap"), ""},
		{"netdriver/x/a.go", imp("github.com/containernetworking/cni/libcni"), "which only netdriver/cni"},
		{"cmd/internal/host/engine/a.go", imp(Module + "/cmd/internal/host/storage/images"), "which only cmd/internal/daemon"},
		{"cmd/internal/host/network/networks/a.go", imp(Module + "/cmd/internal/host/engine"), "not a layer below"},
		{"cmd/internal/cli/a.go", imp(Module + "/" + server), "imports the HTTP server"},
		{"cmd/internal/cli/a.go", imp(Module + "/" + server + "/router"), "imports the HTTP server"},
		{server + "/x/a.go", imp(Module + "/" + server + "/router"), ""},
		{server + "/x/a.go", doc + "type I interface{" + strings.Repeat("M();", maxMethods+1) + "}\n", ""},
		{server + "/a.go", doc + "type I interface{" + strings.Repeat("M();", maxMethods+1) + "}\n", "interface of 11 methods"},
		{"cmd/internal/x/a.go", doc, "none of the folders"},
		{"cluster/x/a.go", doc, "none of the folders"},
		{"cluster/data/x/a.go", imp(Module + "/cluster/network/rpc"), "not a layer below"},
		{"cluster/feature/x/a.go", imp(Module + "/cluster"), "not a layer below"},
		{"x/a.go", doc, "none of the folders"},
		{"cluster/data/x/a.go", imp(Module + "/runtime/textfile"), ""},
		{"cmd/internal/api/a.go", imp(Module + "/cmd/internal/host/state"), "not a layer below"},
		{"cmd/internal/host/network/endpoints/a.go", imp(Module + "/cmd/internal/host/network/networks"), ""},
		{"cmd/x/a.go", imp("github.com/miekg/dns"), "which only dnsd, testing"},
		{"testing/x/a.go", imp("github.com/miekg/dns"), ""},
		{"cmd/x/a.go", doc + "type I interface{" + strings.Repeat("M();", maxMethods+1) + "}\n", "interface of 11 methods"},
		{"cmd/x/a.go", doc + strings.Repeat("func (*T[P]) M() {}\n", maxTypeMethods) + "func (T[P]) M() {}", "cmd/x.T: has 81 methods"},
		{"cmd/x/a.go", doc + strings.Repeat("func (T) M() {}\n", maxTypeMethods) + "func (U) M() {}", ""},
		{"testing/x/a.go", doc + strings.Repeat("func (T) M() {}\n", maxTypeMethods+1), ""},
		{"cmd/x/a.go", "package x\n", "no package doc"},
		{"cmd/x/a.go", "// X does.\npackage x\n", "no package doc"},
		{"cmd/x/a.go", "// Package main does.\npackage main\n", "no package doc"},
		{"cmd/x/a.go", "// Command x does.\npackage main\n", ""},
		{"cmd/x/a.go", "// x does.\npackage main\n", ""},
		{"cmd/x/a_test.go", "package x\n", ""},
		{"cmd/util/a.go", "// Package util does.\npackage util\n", `package name "util" says nothing`},
		{"cmd/helpers/a.go", doc, `package name "helpers" says nothing`},
		{"cmd/x/a.go", doc + "func init() {}\n", "has an init function"},
		{"cmd/x/a.go", doc + "type T int\nfunc (T) init() {}\n", ""},
		{"cmd/x/a_test.go", "package x\nimport \"time\"\nfunc f() { time.Sleep(1) }\n", "sleeps in a test"},
		{"cmd/x/a_test.go", "package x\nimport (\n\"testing/synctest\"\n\"time\"\n)\nfunc f() { time.Sleep(1) }\n", ""},
		{"cmd/x/a.go", doc + "import \"time\"\nfunc f() { time.Sleep(1) }\n", ""},
		{"cmd/x/a.go", doc + `func f() { strings.Contains(err.Error(), "full") }`, "text of a message"},
		{"cmd/x/a.go", doc + `func f() { s := strings.ToLower(t.Status.Err); re.MatchString(s) }`, "text of a message"},
		{"cmd/x/a.go", doc + `func f() { for _, w := range r.Warnings { _ = w == "full" } }`, "text of a message"},
		{"cmd/x/a.go", doc + `func f() { switch err.Error() {} }`, "text of a message"},
		{"cmd/x/a.go", doc + `func f() { _ = t.Waiting != "" || err.Error() != logged || strings.HasPrefix(key, "task/") }`, ""},
		{"cmd/x/a.go", doc + `func f() { _ = t.Why == schedule.WhyNeverWorked }`, "text of a message"},
		{"cmd/x/a.go", doc + `func f() { strings.HasPrefix(run.Err(), "its health") }`, "text of a message"},
		{"cmd/internal/services/x/a.go", doc + `func f() { _ = api.ExitsOf(task) }`, "use object.Task.Life"},
		{"cmd/internal/cli/x/a.go", doc + `func f() { _ = api.ExitsOf(task) }`, ""},
		{"runtime/ctrd/a.go", doc + `func f() { strings.Contains(err.Error(), "full") }`, ""},
		{"cmd/x/a.go", doc + `func f() { if show(); dryRun {} }`, "line 3 hides a statement"},
		{"cmd/x/a.go", doc + `func f() { switch p.gone = nil; { case p.begun: } }`, "hides a statement"},
		{"cmd/x/a.go", doc + `func f() { if p.n, err = count(); err != nil {} }`, ""},
		{"cmd/x/a.go", doc + "// TO" + "DO: more\n", "mentions"},
		{"cmd/x/a.go", doc + "// todo el mundo\n", ""},
		{"cmd/x/a.go", "packag x\n", "does not parse"},
	} {
		got := Check([]File{{c.file, c.text}})
		switch {
		case c.want == "" && len(got) > 0:
			t.Errorf("%s, allowed:\n%s%q", c.file, c.text, got)
		case c.want != "" && !slices.ContainsFunc(got, func(s string) bool { return strings.Contains(s, c.want) }):
			t.Errorf("%s, want %q:\n%s%q", c.file, c.want, c.text, got)
		}
	}
}
