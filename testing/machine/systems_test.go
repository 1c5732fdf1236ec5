//go:build systems

package machine

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"
)

var systems = flag.String("systems", "bullseye bookworm trixie", "Debian's releases that TestSystems takes")

// speakers are the packages that speak to the kernel.
var speakers = []string{
	"netdriver/bare", "netdriver/bridge", "netdriver/cni", "netdriver/firewall", "netdriver/guard", "netdriver/ipvlan",
	"netdriver/macvlan", "netdriver/nl", "netdriver/overlay", "netdriver/portmap", "netdriver/remote", "netdriver/sandbox",
	"netdriver/wire", "runtime/cgroup", "runtime/ctrd", "runtime/ctrd/imagestore",
}

// again are the parts of the drivers' conformance that do over and over, by hundreds of programs, what the others do once: that takes
// hours in an emulator, and says nothing more of a kernel.
const again = "Conformance/(repeat|random|restart)$|Conformance/.*/(repeat|random|restart)$"

// TestSystems takes whole systems through their life with minictl, two hosts of each, and has the packages' own tests run on
// their kernels, each package's on one of them. What it tells in the end is what README.md says of systems.
func TestSystems(t *testing.T) {
	suites := strings.Fields(*systems)
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "system\tkernel\tsteps\tfailed\treboot\tpower-off\ttime")
	for i, suite := range suites {
		for _, w := range []*walk{{story: "life", system: suite}, {story: "beside", system: suite + "-beside", last: "ipv6.disable=1"}} {
			begin := time.Now()
			t.Run(suite+"/"+w.story, w.run)
			fmt.Fprintf(table, "Debian %s\t%s\t%d\t%d\t%v\t%v\t%v\n",
				w.system, w.kernel, w.ok+w.failed, w.failed, w.down[0], w.down[1], time.Since(begin).Round(time.Second))
		}

		var works []work
		for k := i; k < len(speakers); k += len(suites) {
			works = append(works, work{speakers[k], ".", again})
		}
		t.Run(suite+"/packages", func(t *testing.T) { on(t, filepath.Join("bin/systems", suite), works) })
	}
	table.Flush()
}

// walk is a part of the life of two hosts, and what they have told of it.
type walk struct {
	story  string // which part: its scripts' name
	system string // below bin/systems
	last   string // more words for host 2's kernel when it boots again

	sync.Mutex
	t          *testing.T
	kernel     string
	ok, failed int
	down       [2]time.Duration // how long each took to go down with its containers
}

func (w *walk) run(t *testing.T) {
	w.t = t
	shared := t.TempDir()
	give := exec.Command("sh", "-c", `cp walk/*.sh ../../README.md ../../bin/images/*.tar "$0" && cp ../../bin/minictl_*_amd64.deb "$0/minictl.deb"`, shared)
	if out, err := give.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	// The cable is a pair of sockets on loopback, which bear it when one end is away.
	ends := [2]string{free(t), free(t)}
	for boot := 1; boot <= 2; boot++ {
		var hosts sync.WaitGroup
		for host := 1; host <= 2; host++ {
			hosts.Go(func() {
				if err := w.boot(host, boot, shared, ends[host-1], ends[2-host]); err != nil {
					t.Errorf("host%d, boot %d: %v", host, boot, err)
				}
			})
		}
		hosts.Wait()
	}
}

// boot runs a host until it goes down. It finds what to do in the folder, which has its disk as well.
func (w *walk) boot(host, boot int, shared, here, there string) error {
	system := filepath.Join("../../bin/systems", w.system)
	disk := filepath.Join(shared, fmt.Sprintf("disk%d", host))
	if boot == 1 {
		if out, err := exec.Command("cp", "--sparse=always", filepath.Join(system, "disk"), disk).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
	}

	more := ""
	if host == 2 && boot == 2 {
		more = w.last
	}

	m := Machine{Kernel: filepath.Join(system, "vmlinuz"), Initrd: filepath.Join(system, "initrd"),
		Append: fmt.Sprintf("root=/dev/vda rw systemd.show_status=false systemd.mask=serial-getty@ttyS0.service story=%s host=%d turn=%d %s", w.story, host, boot, more),
		Args: []string{"-drive", "if=virtio,format=raw,cache=unsafe,file=" + disk,
			"-virtfs", "local,path=" + shared + ",mount_tag=x,security_model=none",
			"-netdev", "socket,id=cable,udp=" + there + ",localaddr=" + here,
			"-device", fmt.Sprintf("virtio-net-pci,netdev=cable,mac=52:54:00:00:00:%02x", host)}}

	var down time.Time
	err := m.Run(w.t.Context(), func(line string) {
		w.heard(host, line)
		if strings.HasPrefix(line, "going down") {
			down = time.Now()
		}
	})
	if !down.IsZero() {
		w.down[host-1] = time.Since(down).Round(time.Second)
	}
	return err
}

func (w *walk) heard(host int, line string) {
	w.Lock()
	defer w.Unlock()
	fmt.Fprintf(os.Stdout, "%s host%d: %s\n", w.system, host, line)
	switch {
	case strings.HasPrefix(line, "ok "):
		w.ok++
	case strings.HasPrefix(line, "FAILED "), strings.Contains(line, "Waiting for process: "): // a process that nobody has ended
		w.failed++
		w.t.Fail()
	case strings.HasPrefix(line, "booted "):
		w.kernel = strings.TrimPrefix(line, "booted ")
	}
}

// free is an address on loopback for one end of a cable.
func free(t *testing.T) string {
	c, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	return c.LocalAddr().String()
}
