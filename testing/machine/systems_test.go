package machine

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

var (
	systems  = flag.String("systems", "bullseye bookworm trixie", "Debian releases to test")
	packages = flag.String("packages", "", "packages to test on each release's kernel, instead of the default selection")
)

// onEveryKernel are the packages that use nftables, conntrack and BPF's redirections, where kernels differ most.
var onEveryKernel = []string{
	"netdriver/firewall", "netdriver/balance", "netdriver/mesh", "netdriver/probe", "netdriver/wireguard", "netdriver/overlay",
}

// onOneKernel are the other packages that use the kernel. To save time, they are divided among the releases.
var onOneKernel = []string{
	"netdriver/bare", "netdriver/bridge", "netdriver/cni", "netdriver/antispoof", "netdriver/macvlan", "netdriver/ipvlan",
	"netdriver/nl", "netdriver/portmap", "netdriver/remote", "netdriver/sandbox", "runtime/cgroup",
	"netdriver/parentlink", "runtime/ctrd", "runtime/ctrd/imagestore",
}

// repetitive matches the conformance tests that repeat the others' operations hundreds of times. They take hours in the
// emulator and use no further kernel feature.
const repetitive = "Conformance/(repeat|random|restart)$|Conformance/.*/(repeat|random|restart)$"

func TestMain(m *testing.M) { lab.Main(m) }

// TestSystems runs the scripts in walk/ on two hosts of each Debian release, and the packages' own tests on each
// release's kernel.
func TestSystems(t *testing.T) {
	tier.Soak(t, "test-systems")
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer table.Flush()
	fmt.Fprintln(table, "system\tstory\tkernel\tsteps\tfailed\thost1 down in\thost2 down in")

	t.Run("native/start", nativeStartTime)

	suites := strings.Fields(*systems)

	// The two hosts of a story often wait for each other, which leaves a processor for one more guest.
	var kernels sync.WaitGroup
	defer kernels.Wait()
	kernels.Go(func() { testPackages(t, suites) })

	for _, suite := range suites {
		for _, w := range []*walk{
			{story: "life", system: suite},
			{story: "beside", system: suite + "-beside", rebootParams: "ipv6.disable=1"},
			{story: "encrypted", system: suite, rebootParams: "module_blacklist=wireguard"},
			{story: "accidents", system: suite, accidents: true},
			{story: "copies", system: suite, alone: true},
		} {
			t.Run(suite+"/"+w.story, func(t *testing.T) {
				w.run(t)
				fmt.Fprintf(table, "%s\t%s\t%s\t%d\t%d\t%v\t%v\n", suite, w.story, w.kernel, w.ok+w.failed, w.failed, w.shutdown[0], w.shutdown[1])
			})
		}
	}
}

func testPackages(t *testing.T, suites []string) {
	t.Helper()
	for i, suite := range suites {
		t.Run(suite+"/packages", func(t *testing.T) {
			var selected []selection
			for _, pkg := range packagesFor(i, len(suites)) {
				selected = append(selected, selection{pkg: pkg, tests: ".", skip: repetitive})
			}
			runOnKernel(t, filepath.Join("bin/systems", suite), selected)
		})
	}
}

// packagesFor returns the packages to test on release i of n.
func packagesFor(i, n int) []string {
	if *packages != "" {
		return strings.Fields(*packages)
	}

	list := slices.Clone(onEveryKernel)
	for ; i < len(onOneKernel); i += n {
		list = append(list, onOneKernel[i])
	}
	return list
}

// nativeStartTime measures a container's start outside the emulator, for comparison with the guests' figures.
func nativeStartTime(t *testing.T) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}

	h := lab.New(t).Host("host1")
	h.Daemon()
	h.MustMinictl("load", "-i", filepath.Join(root, "bin/images/busybox.tar"))
	t.Log(h.MustRun("bash", filepath.Join(root, "testing/machine/walk/starttime.sh"), filepath.Join(root, "bin/minictl")))
}

// walk is a scenario in which two connected hosts boot twice or more, and its results.
type walk struct {
	story        string // the scripts are walk/<story>1.sh and so on, one for each boot
	system       string // the image's directory below bin/systems
	rebootParams string // extra kernel parameters for host 2's second boot

	// accidents makes host 2's clock wrong at its second boot. In a third, host 1 has its disk as the first left it.
	accidents bool
	// alone leaves host 2 switched off.
	alone bool

	t      *testing.T
	shared string    // the directory that both hosts mount
	cable  [2]string // UDP addresses on loopback: unlike TCP, they tolerate a peer that is switched off

	mu         sync.Mutex
	kernel     string
	ok, failed int
	shutdown   [2]time.Duration // how long each host took to go down after its first boot
}

func (w *walk) run(t *testing.T) {
	w.t, w.shared, w.cable = t, t.TempDir(), [2]string{freeAddr(t), freeAddr(t)}

	// The test reads the README itself, so that an edit of that page repeats this stage.
	readme, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(w.shared, "README.md"), readme, 0o644); err != nil {
		t.Fatal(err)
	}

	const populate = `cp walk/*.sh ../../bin/images/*.tar ../../bin/images/servers/postgres.tar "$0"
		cp ../../bin/minictl_*_amd64.deb "$0/minictl.deb"
		for host in 1 2; do cp --sparse=always "../../bin/systems/$1/disk" "$0/disk$host"; done`
	if out, err := exec.Command("sh", "-ec", populate, w.shared, w.system).CombinedOutput(); err != nil {
		t.Fatalf("populate the shared directory: %v: %s", err, out)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	boots := 2
	if w.accidents {
		boots = 3
	}
	hostCount := 2
	if w.alone {
		hostCount = 1
	}

	for boot := 1; boot <= boots && ctx.Err() == nil; boot++ {
		switch {
		case w.accidents && boot == 2:
			w.copyDisk("disk1", "snapshot")
		case boot == 3:
			w.copyDisk("snapshot", "disk1")
		}

		var hosts sync.WaitGroup
		for host := 1; host <= hostCount; host++ {
			hosts.Go(func() {
				if err := w.boot(ctx, host, boot); err != nil {
					t.Errorf("host%d, boot %d: %v", host, boot, err)
					cancel() // the other host would wait for this one
				}
			})
		}
		hosts.Wait()
	}
}

func (w *walk) copyDisk(from, to string) {
	if out, err := exec.Command("cp", "--sparse=always", filepath.Join(w.shared, from), filepath.Join(w.shared, to)).CombinedOutput(); err != nil {
		w.t.Fatalf("copy %s: %v: %s", from, err, out)
	}
}

// boot runs a host until it goes down. It is an error to go down before the end of the script.
func (w *walk) boot(ctx context.Context, host, boot int) error {
	var down time.Time
	err := w.machine(host, boot).Run(ctx, func(line string) {
		w.record(host, line)
		if strings.HasPrefix(line, "going down") {
			down = time.Now()
		}
	})
	if err != nil {
		return err
	}
	if down.IsZero() {
		return errors.New("went down before the end of its script")
	}

	if boot == 1 {
		w.shutdown[host-1] = time.Since(down).Round(time.Second)
	}
	return nil
}

func (w *walk) machine(host, boot int) Machine {
	params := fmt.Sprintf("story=%s host=%d turn=%d", w.story, host, boot)
	clock := time.Now().UTC()
	if host == 2 && boot == 2 {
		params += " " + w.rebootParams
		if w.accidents {
			clock = clock.AddDate(0, 0, 100)
		}
	}

	system := filepath.Join("../../bin/systems", w.system)
	return Machine{
		Kernel: filepath.Join(system, "vmlinuz"),
		Initrd: filepath.Join(system, "initrd"),
		Append: "root=/dev/vda rw systemd.show_status=false systemd.mask=serial-getty@ttyS0.service " + params,
		Args: []string{
			"-rtc", "base=" + clock.Format("2006-01-02T15:04:05"),
			"-drive", fmt.Sprintf("if=virtio,format=raw,cache=unsafe,file=%s/disk%d", w.shared, host),
			"-virtfs", "local,path=" + w.shared + ",mount_tag=x,security_model=none",
			"-netdev", "socket,id=cable,udp=" + w.cable[2-host] + ",localaddr=" + w.cable[host-1],
			"-device", fmt.Sprintf("virtio-net-pci,netdev=cable,mac=52:54:00:00:00:%02x", host),
			"-object", fmt.Sprintf("filter-dump,id=dump,netdev=cable,file=%s/cable%d.pcap", w.shared, host),
		},
	}
}

// record prints a line of a host's console and counts the result in it, if any.
func (w *walk) record(host int, line string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	fmt.Fprintf(os.Stdout, "%s host%d: %s\n", w.system, host, line)
	switch {
	case strings.HasPrefix(line, "ok "):
		w.ok++
	case strings.Contains(line, "FAILED "), strings.Contains(line, "Waiting for process: "): // systemd found a leftover process
		w.failed++
		w.t.Fail()
	case strings.Contains(line, "booted "):
		_, w.kernel, _ = strings.Cut(line, "booted ")
	}
}

// freeAddr returns an unused UDP address on loopback.
func freeAddr(t *testing.T) string {
	c, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	return c.LocalAddr().String()
}
