package machine

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/certs"
	"github.com/minictl/minictl/testing/images/bake"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/registry"
)

// provider rents out emulated Debians that have only sshd. They are on a lab's internet, and reach nothing else.
type provider struct {
	t        *testing.T
	rack     *lab.Host // runs the emulators, and serves them packages and images
	registry *registry.Registry
	key      string // the customer's public ssh key
	rootCA   string // in PEM; the servers trust it
}

// newProvider starts the rack, whose registry mirrors these images of Docker Hub, by name and tag.
func newProvider(t *testing.T, l *lab.Lab, key string, images map[string]bake.Image) *provider {
	p := &provider{t: t, rack: l.PublicHost("rack"), key: key}
	addr := p.rack.Addr().String()

	const bridge = `ip link add switch up type bridge mcast_snooping 0
		ip addr flush eth0
		ip link set eth0 master switch
		ip addr add "$0/24" dev switch
		ip route add "$1" dev switch`
	p.rack.MustRun("sh", "-ec", bridge, addr, lab.Subnet)

	ln := p.listen(":80")
	packages := &http.Server{Handler: http.FileServer(http.Dir("../../bin/systems"))}
	go func() { _ = packages.Serve(ln) }()
	t.Cleanup(func() { packages.Close() })

	var err error
	p.registry, err = registry.Prepare(t.Context(), p.rack.Dir(), registry.Options{Listen: addr + ":5000", Dial: p.rack.Dial})
	must(t, err)
	p.rack.Start(p.registry.Args()...)
	l.Eventually(patience, func() error { return p.registry.Await(nil) })

	for ref, image := range images {
		blobs, err := image.Blobs()
		must(t, err)

		name, tag, _ := strings.Cut(ref, ":")
		must(t, p.registry.Push(t.Context(), "library/"+name, tag, blobs))
	}
	return p
}

func (p *provider) listen(addr string) (ln net.Listener) {
	must(p.t, p.rack.Do(func() (err error) {
		ln, err = net.Listen("tcp4", addr)
		return err
	}))
	return ln
}

// serveHTTPS serves sites below example.com on the rack. Servers that are rented afterwards trust their certificate.
func (p *provider) serveHTTPS(l *lab.Lab, sites map[string]http.Handler) {
	dir := p.t.TempDir()
	must(p.t, certs.WriteNamed(dir, slices.Collect(maps.Keys(sites))...))
	root, err := os.ReadFile(filepath.Join(dir, "ca.pem"))
	must(p.t, err)
	p.rootCA = string(root)

	mux := http.NewServeMux()
	for name, handler := range sites {
		l.Name(name, p.rack.Addr())
		mux.Handle(name+"/", handler)
	}

	ln := p.listen(":443")
	web := &http.Server{Handler: mux}
	go func() { _ = web.ServeTLS(ln, filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")) }()
	p.t.Cleanup(func() { web.Close() })
}

// model is a kind of server.
type model struct {
	image        string // the argument of server.sh
	kernelParams string
	memory       string
	hasNetplan   bool // and systemd-resolved
}

var (
	debian12 = model{image: "bookworm"}
	debian13 = model{image: "trixie"}
	// likeUbuntu has AppArmor 4, sudo-rs and uutils.
	likeUbuntu = model{image: "trixie-ubuntu", hasNetplan: true}
	// likeOracle has iptables that admit only ssh. Like a Raspberry Pi, it lacks the memory cgroup.
	likeOracle = model{image: "bookworm-oracle", kernelParams: "cgroup_disable=memory"}
	small      = model{image: "trixie", memory: "512M"}
)

// server is one rented machine.
type server struct {
	name     string
	addr     netip.Addr
	powerOff func()
}

// rent boots a server, and does not wait for it. Its journal is left in bin/systems/NAME.log.
func (p *provider) rent(name, addr string, m model) server {
	s := server{name: name, addr: netip.MustParseAddr(addr)}
	system := filepath.Join("../../bin/systems", m.image+"-server")
	disk := p.install(s, m, system)

	p.rack.MustRun("ip", "tuntap", "add", name, "mode", "tap")
	p.rack.MustRun("ip", "link", "set", name, "master", "switch", "up")

	n := s.addr.As4()[3]
	guest := Machine{
		Kernel: filepath.Join(system, "vmlinuz"),
		Initrd: filepath.Join(system, "initrd"),
		Append: "root=/dev/vda rw systemd.show_status=false systemd.mask=serial-getty@ttyS0.service " +
			"systemd.journald.forward_to_console=1 systemd.wants=alive.service " + m.kernelParams,
		Memory: m.memory,
		Args: []string{
			"-action", "reboot=reset",
			"-uuid", fmt.Sprintf("00000000-0000-4000-8000-%012x", n),
			"-drive", "if=virtio,format=raw,cache=unsafe,file=" + disk,
			"-netdev", "tap,id=cable,script=no,downscript=no,ifname=" + name,
			"-device", fmt.Sprintf("virtio-net-pci,netdev=cable,mac=52:54:00:00:00:%02x", n),
		},
	}

	console, err := os.Create(filepath.Join(system, "..", name+".log"))
	must(p.t, err)

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		defer console.Close()

		// The emulator inherits the thread's network namespace, and finds its tap there.
		err := p.rack.Do(func() error {
			return guest.Run(ctx, func(line string) { fmt.Fprintln(console, time.Now().Format(time.TimeOnly), line) })
		})
		if ctx.Err() == nil {
			p.t.Errorf("%s has gone down: %v", name, err)
		}
	})

	s.powerOff = func() {
		cancel()
		running.Wait()
	}
	p.t.Cleanup(s.powerOff)
	return s
}

const networkFile = `[Match]
Name=eth0
[Network]
Address=%s/24
[Route]
Destination=%s
[Route]
Gateway=%s
GatewayOnLink=yes
`

const netplanFile = `network:
  version: 2
  ethernets:
    eth0:
      addresses: [%s/24]
      routes:
        - {to: %s, scope: link}
        - {to: default, via: %s, on-link: true}
      nameservers: {addresses: [%[3]s]}
`

func (m model) networkFiles(addr netip.Addr) map[string]string {
	if m.hasNetplan {
		return map[string]string{"etc/netplan/50-eth0.yaml": fmt.Sprintf(netplanFile, addr, lab.Subnet, lab.Gateway)}
	}
	return map[string]string{
		"etc/resolv.conf":                  "nameserver " + lab.Gateway + "\n",
		"etc/systemd/network/eth0.network": fmt.Sprintf(networkFile, addr, lab.Subnet, lab.Gateway),
	}
}

// aliveUnit keeps a server that has nothing to log from being taken for hung.
const aliveUnit = `[Service]
ExecStart=/bin/sh -c 'while sleep 60; do echo >/dev/ttyS0; done'
`

// install returns a copy of a system's disk, with the settings that a provider makes.
func (p *provider) install(s server, m model, system string) (disk string) {
	disk = filepath.Join(p.rack.Dir(), s.name+".disk")
	template, err := filepath.Abs(filepath.Join(system, "disk"))
	must(p.t, err)

	const root = "/run/disk"
	p.rack.MustRun("cp", "--sparse=always", template, disk)
	p.rack.MustRun("mount", "-o", "loop,X-mount.mkdir", disk, root)
	defer p.rack.MustRun("umount", root)

	writeFiles(p.t, p.rack.Path(root), m.networkFiles(s.addr))
	writeFiles(p.t, p.rack.Path(root), map[string]string{
		"etc/hostname":                     s.name + "\n",
		"etc/hosts":                        "127.0.0.1 localhost\n127.0.1.1 " + s.name + "\n",
		"etc/systemd/system/alive.service": aliveUnit,
		"root/.ssh/authorized_keys":        p.key,
		"home/admin/.ssh/authorized_keys":  p.key,
		"etc/ssl/certs/rack.pem":           p.rootCA, // Go's programs read all files there

		// The rack stands in for Debian's archive and for Docker Hub.
		"etc/apt/sources.list":    fmt.Sprintf("deb [trusted=yes] http://%s/%s/apt ./\n", p.rack.Addr(), filepath.Base(system)),
		"etc/minictl/daemon.json": fmt.Sprintf(`{"registry-mirrors": ["http://%s"], "insecure-registries": [%[1]q]}`, p.registry.Addr),
	})
	return disk
}

func writeFiles(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		file := filepath.Join(dir, name)
		must(t, os.MkdirAll(filepath.Dir(file), 0o755))
		must(t, os.WriteFile(file, []byte(content), 0o644))
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
