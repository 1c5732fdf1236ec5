// Command bench measures minictl's latency and resource use on two simulated hosts, next to Debian's Docker Engine on
// two more. It prints a Markdown table. A missed target is not an error: it fails only if an operation does.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/minictl/minictl/testing/bench/probe"
	"github.com/minictl/minictl/testing/lab"
)

func main() {
	lab.Reexec()
	if len(os.Args) > 1 && os.Args[1] == "probe" {
		if err := probe.Main(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}

	b := &bench{}
	b.Log = func(text string) { fmt.Fprintln(os.Stderr, text) }
	var names []string
	for _, p := range b.parts() {
		names = append(names, p.name)
	}

	only := flag.String("only", "", "measure these `parts` only, separated by commas (services: all that begin so): "+strings.Join(names, ", "))
	flag.IntVar(&b.n, "n", 20, "repeat each `run --rm` so often")
	flag.IntVar(&b.changes, "updates", updateTimes, "update a service so often while its lost requests are counted")
	flag.IntVar(&b.cuts, "cuts", trioSize, "cut the power of a service's host so often")
	flag.Float64Var(&b.rate, "rate", visitsRate, "have services asked by so many requests a second while they change")
	flag.BoolVar(&b.docker, "docker", true, "measure Docker Engine beside it, when make bench-deps has brought it here")
	kernel := flag.String("kernel", "", "measure in an emulated machine with the kernel in this `folder`, such as bin/kernel")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	if *kernel != "" {
		if err := onKernel(ctx, *kernel); err != nil {
			fmt.Fprintln(os.Stderr, "bench:", err)
			os.Exit(1)
		}
		return
	}

	b.Interrupt = ctx.Done()
	err := b.choose(*only)
	if err == nil {
		err = b.Run(b.measure)
	}

	if b.table.alone = b.dockerGone; !b.docker {
		b.table.alone = "left out (-docker=false)"
	}

	fmt.Print(b.table)
	if err == nil && ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// bench holds the lab, which is built on first use, and the results.
type bench struct {
	lab.Program
	n int

	changes int     // service updates under load
	cuts    int     // power cuts
	rate    float64 // requests per second

	only  []string
	table table

	lab      *lab.Lab
	h1, h2   *lab.Host
	networks bool // the overlay and its cluster are there

	docker       bool   // compare with docker
	dockerGone   string // why docker is unavailable
	dockerEngine *engine
	dockerSecond *engine
}

// part is one group of figures.
type part struct {
	name    string
	measure func() error
}

// is reports whether name selects the part, exactly or as its group prefix.
func (p part) is(name string) bool { return p.name == name || strings.HasPrefix(p.name, name+"-") }

// parts returns the parts in running order. Those that need fresh daemons come first.
func (b *bench) parts() []part {
	return []part{
		{"sizes", b.sizes},
		{"start", b.starts},
		{"memory", b.memory},
		{"idle", b.idle},
		{"run", b.runs},
		{"trace", b.trace},
		{"exec", b.execs},
		{"streams", b.streams},
		{"concurrent", b.concurrent},
		{"many", b.many},
		{"list", b.list},
		{"pull", b.pull},
		{"names", b.names},
		{"net", b.network},
		{"encrypted", b.encrypted},
		{"dns", b.dns},
		{"services-address", b.serviceAddress},
		{"services-change", b.serviceChange},
		{"services-ports", func() error { return b.onTrio(b.remotePort) }},
		{"services-power", func() error { return b.onTrios(b.powerCuts) }},
		{"services-create", func() error { return b.onTrios((*trio).replicas) }},
		{"services-updates", func() error { return b.onTrios(b.updates) }},
		{"services-database", func() error { return b.onTrios((*trio).database) }},
		{"services-idle", func() error { return b.onTrios((*trio).idleServices) }},
		{"deploy", b.deploys},
		{"move", func() error { return b.onTrio(b.moves) }},
		{"ports", b.publish},
		{"attach", b.attach},
		{"members", b.members},
		{"worker", b.worker},
		{"remote", b.remoteExec},
		{"cluster", b.clusters},
		{"noise", b.noise},
	}
}

func (b *bench) choose(only string) error {
	if b.n < 1 || b.cuts < 1 {
		return errors.New("-n, -cuts: want at least 1")
	}
	if only == "" {
		return nil
	}
	b.only = strings.Split(only, ",")
	for _, o := range b.only {
		if !slices.ContainsFunc(b.parts(), func(p part) bool { return p.is(o) }) {
			return fmt.Errorf("-only: no part %q: see -help", o)
		}
	}
	return nil
}

// measure runs the chosen parts. One that fails does not keep the others from running.
func (b *bench) measure() error {
	for _, p := range b.parts() {
		if b.only != nil && !slices.ContainsFunc(b.only, p.is) {
			continue
		}
		fmt.Fprintln(os.Stderr, "measuring", p.name)
		if err := p.measure(); err != nil {
			b.Errorf("%s: %w", p.name, err)
		}
	}
	return nil
}

// hosts starts two hosts with a daemon and the busybox image, on first use.
func (b *bench) hosts() error {
	if b.h1 != nil {
		return nil
	}
	if b.lab == nil {
		b.lab = lab.New(b)
	}

	image, err := filepath.Abs("bin/images/busybox.tar")
	if err != nil {
		return err
	}

	h1, h2 := b.lab.Host("host1"), b.lab.Host("host2")
	for _, h := range []*lab.Host{h1, h2} {
		h.Daemon()
		if _, err := cli(h, "load", "-q", "-i", image); err != nil {
			return err
		}
	}

	b.h1, b.h2 = h1, h2
	return nil
}

// overlay is the network that spans the two hosts.
const overlay = "bench"

// cluster joins the two hosts and gives them an overlay; done once.
func (b *bench) cluster() error {
	if err := b.hosts(); err != nil || b.networks {
		return err
	}
	out, err := b.h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0"), error(nil)
	i := strings.Index(out, "cluster join ")
	if i < 0 {
		return fmt.Errorf("no line to join with in what cluster init printed:\n%s", out)
	}
	line, _, _ := strings.Cut(out[i:], "\n")
	b.h2.MustMinictl(strings.Fields(line)...)
	if _, err = cli(b.h1, "network", "create", "-d", "overlay", overlay); err == nil {
		b.networks = true
	}
	return err
}

// on returns the named host.
func (b *bench) on(name string) *lab.Host {
	if name == b.h2.Name() {
		return b.h2
	}
	return b.h1
}
