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

	"github.com/minictl/minictl/testing/need"
	"github.com/minictl/minictl/testing/tier"
)

// selection names a package and the patterns for its -test.run and -test.skip.
type selection struct{ pkg, tests, skip string }

// TestOldKernel runs minictl, and the tests of the packages that use the kernel, on the oldest supported kernel with
// cgroup v2. Tests that are slow in the emulator are left to TestSystems.
func TestOldKernel(t *testing.T) {
	tier.Soak(t, "test-kernel")
	runOnKernel(t, "bin/kernel", []selection{
		{pkg: "netdriver/antispoof", tests: "."},
		{pkg: "netdriver/nl", tests: "."},
		{pkg: "netdriver/sandbox", tests: "."},
		{pkg: "netdriver/firewall", tests: "TestListing|TestShareListing|TestTraffic|TestRepair|TestHairpinThrough|TestNoConnectionIsRefused|TestSCTP|" +
			"TestVisitorsObeyTheHostsFirewall/one|TestVisitorsComeByAnyLink|TestOtherRulesSee|TestFirstDatagram|TestReentry"},
		{pkg: "netdriver/bridge", tests: "TestConformance/golden"},
		{pkg: "netdriver/overlay", tests: "TestFastPathIsDetached|TestHiddenGateway|TestRoutesFit"},
		{pkg: "netdriver/tcpabort", tests: "."},
		{pkg: "netdriver/balance", tests: "TestListing|TestConnections|TestSCTP"},
		{pkg: "netdriver/mesh", tests: "TestTraffic"},
		{pkg: "runtime/loopfs", tests: "."},
		{pkg: "runtime/mirror", tests: "TestCaptureSkips|TestTrackedCaptureIsExact/./^[0-3]$"},
		{pkg: "runtime/cgroup", tests: "."},
		{pkg: "runtime/ctrd", tests: "TestRunAndLog|TestSignalsPauseAndFDs|TestOOM|TestRefusedByOverlayfs"},
	})
}

// smokeScript exercises the minictl binary.
//
//go:embed smoke.sh
var smokeScript string

// tools are the host's programs that minictl and the tests run most often.
var tools = []string{"busybox", "runc", "nft", "ip", "bridge", "tc"}

// runOnKernel boots kernel with the host's files, and runs smokeScript and the selected tests in it.
func runOnKernel(t *testing.T, kernel string, selected []selection) {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	own := []string{"bin/minictl", "bin/minictl-daemon", "bin/minictl-shim"}
	need.Root(t)

	preload := slices.Clone(tools)
	for _, program := range own {
		preload = append(preload, filepath.Join(root, program))
	}

	programs := t.TempDir()
	compile := exec.Command("go", "test", "-c", "-tags", "no_rdt,sctp", "-ldflags", "-s -w", "-o", programs+"/")
	compile.Dir = root

	script := fmt.Sprintf("try . minictl sh -c '%s'\n", strings.ReplaceAll(smokeScript, "'", `'\''`))
	script += "/run/modprobe br_netfilter\n"
	wanted := []string{"minictl"}
	for _, w := range selected {
		program := filepath.Join(programs, filepath.Base(w.pkg)+".test")
		compile.Args = append(compile.Args, "./"+w.pkg)
		script += fmt.Sprintf("try %s %s '%s' -test.v -test.run '%s' -test.skip '%s'\n", w.pkg, w.pkg, program, w.tests, w.skip)
		wanted = append(wanted, w.pkg)
		preload = append(preload, program)
		if w.pkg == "runtime/ctrd" && w.tests == "." { // TestExternal waits only a minute for it
			preload = append(preload, filepath.Join(root, "bin/debian/containerd"))
		}
	}
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("compile the tests: %v\n%s", err, out)
	}

	var drive []string
	disk := filepath.Join(root, kernel, "disk")
	if _, err := os.Stat(disk); err == nil { // the kernel belongs to a whole system
		drive = []string{"-drive", "if=virtio,format=raw,readonly=on,file=" + disk}
		script = "use_newer_nft\n" + script
	}

	m, err := On(filepath.Join(root, kernel), t.TempDir(), root, script, preload)
	if err != nil {
		t.Fatal(err)
	}
	m.Args = append(m.Args, drive...)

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
			t.Errorf("%s did not pass on this kernel", name)
		}
	}
}
