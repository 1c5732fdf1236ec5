// Command bench measures minictl's latency and resource use on two simulated hosts, next to Debian's Docker Engine on
// two more. It prints a Markdown table. A missed target is not an error: it fails only if an operation does.
package main

import (
	"cmp"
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
	"time"

	"github.com/minictl/minictl/testing/bench/daily"
	"github.com/minictl/minictl/testing/bench/inprocess"
	"github.com/minictl/minictl/testing/bench/report"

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

	only := flag.String("only", "", "measure these `parts`, separated by commas: all, a group such as net, or any of "+strings.Join(names, ", "))
	kinds := flag.String("kinds", "", "probe networks with these `kinds` only: "+
		"tcp1, tcp1back, tcp4, tcp4back, transfer, udp, rr, conns; for dns: dns1, dns8")
	flag.IntVar(&b.n, "n", 0, "measure commands and networks in so many `rounds` (default 20 and 60; 1 for the daily parts)")
	flag.DurationVar(&b.slice, "slice", 20*time.Millisecond, "probe a network for so long in each round")
	flag.IntVar(&b.changes, "updates", updateTimes, "update a service so often while its lost requests are counted")
	flag.IntVar(&b.cuts, "cuts", trioSize, "cut the power of a service's host so often")
	flag.Float64Var(&b.rate, "rate", visitsRate, "have services asked by so many requests a second while they change")
	flag.IntVar(&b.factor, "factor", scaleFactor, "make the large cluster of the scale and events parts so many times the usual size")
	flag.DurationVar(&b.watch, "watch", watchTime, "watch the idle clusters of the scale parts for so long")
	flag.DurationVar(&b.limit, "limit", 0, "fit each events part into about this time, with fewer hosts and rounds if it is slow")
	docker := flag.Bool("docker", true, "compare with Docker Engine, when make bench-deps has brought it here")
	flag.BoolVar(&b.swarm, "swarm", false, "compare the parts on three hosts, too, which takes Docker many minutes")
	other := flag.String("other", "", "compare with this minictl `binary` in place of Docker")
	otherFlags := flag.String("other-flags", "", "compare with a minictl whose daemons have these `flags` in place of Docker")
	flag.StringVar(&b.crun, "crun", "bin/peer/crun/crun", "the crun `program` of the part runtimes, which make bench-deps unpacks")
	kernel := flag.String("kernel", "", "measure in an emulated machine with the kernel in this `folder`, such as bin/kernel")
	b.addDailyFlags()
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
	if *other != "" {
		*other, _ = filepath.Abs(*other) // a bad path shows when it is started
	}
	b.choosePeer(build{otherName, *other, strings.Fields(*otherFlags)}, *docker)

	err := b.choose(*only, *kinds)
	if err == nil {
		err = b.Run(b.measure)
	}

	fmt.Println(b.table)
	fmt.Print(b.dailyTable)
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
	self string // this program, which is the probe, too
	crun string

	only, kinds []string
	n           int           // rounds, or 0 for each part's own number
	slice       time.Duration // of a network's round
	changes     int           // service updates under load
	cuts        int           // power cuts
	rate        float64       // requests per second
	factor      int           // of a large cluster
	watch       time.Duration // an idle cluster
	limit       time.Duration // of an events part, or 0
	swarm       bool          // the peer gets three hosts, too
	daily       daily.Options
	startPeer   starter // nil if there is no peer

	lab          *lab.Lab
	ours, theirs *engine
	h1, h2       *lab.Host // ours
	afterPart    []func() error
	table        report.Table
	dailyTable   daily.Table
}

// commandRounds is how often a command is timed.
const commandRounds = 20

// rounds returns the number that -n asks for, or else the usual one.
func (b *bench) rounds(usual int) int { return cmp.Or(b.n, usual) }

// part is one group of figures.
type part struct {
	name    string
	measure func() error
}

// is reports whether name selects the part, exactly or as its group prefix.
func (p part) is(name string) bool {
	return name == "all" || p.name == name || strings.HasPrefix(p.name, name+"-")
}

// usualParts are measured without -only, in under ten minutes.
const usualParts = "sizes,start,memory,run,exec,runtimes,net,dns,routes,services-address,services-power,services-plain,services-updates,projects"

// parts returns the parts in running order. Those that need fresh daemons come first.
func (b *bench) parts() []part {
	parts := []part{
		{"sizes", b.sizes},
		{"start", b.starts},
		{"memory", b.memory},
		{"idle", b.idle},
		{"run-networks", b.runs},
		{"run-floor", b.floor},
		{"trace", b.trace},
		{"exec", b.execs},
		{"runtimes", b.runtimes},
		{"concurrent", b.concurrent},
		{"many", b.many},
		{"list", b.list},
		{"names", b.names},
		{"net-overlay", b.acrossHosts},
		{"net-fast", b.onFastPath},
		{"net-local", func() error { return b.onOneHost("overlay on one host", overlay) }},
		{"net-bridge", func() error { return b.onOneHost("bridge", "bridge") }},
		{"net-port", b.publishedPort},
		{"net-port-firewall", b.portBehindFirewall},
		{"net-port-one", b.portOnOneInterface},
		{"net-service", b.servicePort},
		{"encrypted", b.encrypted},
		{"dns", b.dns},
		{"routes", b.routes},
		{"services-address", b.serviceAddress},
		{"services-change", b.serviceChange},
		{"services-power", func() error { return b.onTrios(b.powerCuts) }},
		{"services-create", func() error { return b.onTrios((*trio).replicas) }},
		{"services-plain", func() error { return b.onTrio(b.againstPlain) }},
		{"services-updates", func() error { return b.onTrios(b.updates) }},
		{"services-database", func() error { return b.onTrios((*trio).database) }},
		{"services-idle", func() error { return b.onTrios((*trio).idleServices) }},
		{"deploy", b.deploys},
		{"projects-queries", b.projectQueries},
		{"projects-loss", b.projectLoss},
		{"move", func() error { return b.onTrio(b.moves) }},
		{"volume-copy-ext4", func() error { return b.copyDatabase("ext4", false, targetPauseMs) }},
		{"volume-copy-xfs", func() error { return b.copyDatabase("XFS", true, targetClonedPauseMs) }},
		{"volume-copy-files", b.copyFiles},
		{"volume-copy-million", b.copyMillionFiles},
		{"volume-copy-large", b.copyLargeDatabase},
		{"ports", b.publish},
		{"attach", b.attach},
		{"members", func() error { return inprocess.Measure(b.table.Add) }},
		{"worker", b.worker},
		{"remote", b.remoteExec},
		{"cluster", b.clusters},
		{"cutoff", func() error { return b.onTrios(b.cutOffRuns) }},
		{"starved", b.starved},
		{"noise", b.noise},
		{"scale-workers", b.scaleAll(moreHosts("worker"))},
		{"scale-managers", b.scaleAll(moreHosts("manager"))},
		{"scale-containers", b.scaleAll(moreContainers())},
		{"scale-endpoints", b.scaleAll(moreEndpoints())},
		{"scale-services", b.scaleAll(moreServices())},
		{"events-workers", b.scale(moreHosts("worker"), compareJoin, comparePort)},
		{"events-managers", b.scale(moreHosts("manager"), compareJoin, comparePort)},
		{"lifetimes", b.lifetimes},
	}
	return append(parts, b.dailyParts()...)
}

func (b *bench) choose(only, kinds string) error {
	if b.n < 0 || b.cuts < 1 || b.slice <= 0 {
		return errors.New("-n, -cuts, -slice: want more than 0")
	}

	b.only = strings.Split(cmp.Or(only, usualParts), ",")
	for _, o := range b.only {
		if !slices.ContainsFunc(b.parts(), func(p part) bool { return p.is(o) }) {
			return fmt.Errorf("-only: no part %q: see -help", o)
		}
	}

	if kinds != "" {
		b.kinds = strings.Split(kinds, ",")
	}
	return checkKinds(b.kinds)
}

// measure runs the chosen parts. One that fails does not keep the others from running.
func (b *bench) measure() (err error) {
	if b.self, err = os.Executable(); err != nil {
		return err
	}

	for _, p := range b.parts() {
		if !slices.ContainsFunc(b.only, p.is) {
			continue
		}

		b.Logf("%s measuring %s", time.Now().Format(time.TimeOnly), p.name)
		if err := errors.Join(p.measure(), b.endPart()); err != nil {
			b.Errorf("%s: %w", p.name, err)
		}
	}
	return nil
}

// endPart removes what the part has started.
func (b *bench) endPart() (err error) {
	for _, undo := range b.afterPart {
		err = errors.Join(err, undo())
	}
	b.afterPart = nil
	return err
}
