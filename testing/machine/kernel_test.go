package machine

import (
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// work is a package whose tests run on another kernel, and which of them.
type work struct{ pkg, tests, but string }

// TestOldKernel runs minictl, and tests of the packages that speak to the kernel, on one as old as minictl promises to run on,
// with cgroup v2. Those that would take long here are left to TestSystems.
func TestOldKernel(t *testing.T) {
	on(t, "bin/kernel", []work{
		{pkg: "netdriver/guard", tests: "."},
		{pkg: "netdriver/nl", tests: "."},
		{pkg: "netdriver/sandbox", tests: "."},
		{pkg: "netdriver/firewall", tests: "TestListing|TestTraffic|TestRepair|TestSCTP"},
		{pkg: "netdriver/bridge", tests: "TestConformance/golden"},
		{pkg: "netdriver/balance", tests: "TestListing|TestConnections|TestSCTP"},
		{pkg: "netdriver/mesh", tests: "TestTraffic"},
		{pkg: "runtime/cgroup", tests: "."},
		{pkg: "runtime/ctrd", tests: "TestRunAndLog|TestSignalsPauseAndFDs|TestOOM|TestRefusedByOverlayfs"},
	})
}

// productProgram tries minictl itself.
//
//go:embed product.sh
var productProgram string

// tools are the programs of this machine's that minictl and the tests run most.
var tools = []string{"busybox", "runc", "nft", "ip", "bridge", "tc"}

// on boots a kernel, which has the programs and files of this machine, and has minictl tried and the tests run there.
func on(t *testing.T, kernel string, works []work) {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	need(t, root, filepath.Join(kernel, "vmlinuz"), "bin/minictl", "bin/minictl-daemon", "bin/minictl-shim", "bin/images/busybox.tar", "bin/images/httpd.tar")
	programs := filepath.Join(root, "bin", "machine")
	compile := exec.Command("go", "test", "-c", "-tags", "no_rdt,sctp", "-ldflags", "-s -w", "-o", programs+"/")
	compile.Dir = root

	script := fmt.Sprintf("try . minictl sh -c '%s'\n", strings.ReplaceAll(productProgram, "'", `'\''`))
	wanted := []string{"minictl"}
	run := append([]string{filepath.Join(root, "bin/minictl"), filepath.Join(root, "bin/minictl-daemon"), filepath.Join(root, "bin/minictl-shim")}, tools...)
	for _, w := range works {
		program := filepath.Join(programs, filepath.Base(w.pkg)+".test")
		compile.Args = append(compile.Args, "./"+w.pkg)
		script += fmt.Sprintf("try %s %s '%s' -test.v -test.run '%s' -test.skip '%s'\n", w.pkg, w.pkg, program, w.tests, w.but)
		wanted = append(wanted, w.pkg)
		run = append(run, program)
	}
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("compile the tests: %v\n%s", err, out)
	}

	m, err := On(filepath.Join(root, kernel), t.TempDir(), root, script, run)
	if err != nil {
		t.Fatal(err)
	}

	var passed []string
	err = m.Run(t.Context(), func(line string) {
		t.Log(line)
		if name, ok := strings.CutPrefix(line, "passed "); ok {
			passed = append(passed, name)
		}
	})
	if err != nil {
		t.Error(err)
	}

	for _, name := range wanted {
		if !slices.Contains(passed, name) {
			t.Errorf("%s has not passed on this kernel", name)
		}
	}
}

// need ends the test where something is missing, and says what makes it. In CI nothing may be.
func need(t *testing.T, root string, files ...string) {
	t.Helper()
	var missing []string
	if testing.Short() {
		missing = append(missing, "a run without -short")
	}
	if os.Geteuid() != 0 {
		missing = append(missing, "root's rights")
	}

	for _, program := range append([]string{"qemu-system-x86_64"}, tools...) {
		if _, err := exec.LookPath(program); err != nil {
			missing = append(missing, program)
		}
	}

	for _, f := range files {
		if _, err := os.Stat(filepath.Join(root, f)); err != nil {
			missing = append(missing, f)
		}
	}

	if len(missing) == 0 {
		return
	}

	text := fmt.Sprintf("this takes %s: run make build images test-deps, as root", strings.Join(missing, ", "))
	if os.Getenv("CI") == "true" {
		t.Fatal(text)
	}
	t.Skip(text)
}
