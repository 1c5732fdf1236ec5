package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/postgres"
	"github.com/minictl/minictl/testing/registry"
	"github.com/minictl/minictl/testing/visitor"
	"github.com/minictl/minictl/testing/visitor/outage"
)

// The names in stack.yml.
const (
	stack  = "shop"
	db     = "shop_db"
	backup = "shop_backup"
	web    = "shop_web"
	volume = "pgdata"
)

// The other names of the stack and of db. The history knows only the first ones.
const (
	renamedStack = "store"
	renamedDB    = "postgres"
)

// role returns the history's name for a service.
func role(name string) string {
	return strings.NewReplacer(renamedStack, stack, renamedDB, "db").Replace(name)
}

// name returns what the history's service is called now.
func (w *world) name(service string) string { return w.project + "_" + w.shortName(service) }

// shortName is like name, for the file and for compose's commands.
func (w *world) shortName(service string) string {
	if service == db && w.renamed {
		return renamedDB
	}
	return strings.TrimPrefix(service, stack+"_")
}

// world is one cluster, and what its operator has asked of it. Like a lab, it ends the test at the first failure.
type world struct {
	options
	tb      lab.TB
	lab     *lab.Lab
	hosts   []*host
	outside *host // runs the clients and the registry, and builds web's images
	seen    *observer

	retryInterval time.Duration // of await; the default is half a second

	registry        *registry.Registry
	registryProcess *lab.Process

	steps, builds int
	replicas      map[string]int // by service
	versions      map[string]int
	data          *host // has the volume
	drained       *host
	restored      time.Time // when the last restore ended
	renamed       bool
	project       string            // the stack's name
	copies        copySchedule      // the volume's x-copies
	manualCopies  map[string]string // the hosts of the copies that were taken by hand, by ID
	leftovers     map[*host]string  // a file in each other volume of that name
	souvenirs     map[string]*host  // the operator's own containers
}

// newWorld starts a cluster and deploys the stack. The name is that of the directory for its logs.
func newWorld(ctx context.Context, tb lab.TB, o options, name string) *world {
	w := &world{
		options: o, tb: tb, lab: lab.New(tb),
		replicas: map[string]int{db: 1, backup: o.backups, web: 3}, versions: map[string]int{},
		leftovers: map[*host]string{}, souvenirs: map[string]*host{},
		project: stack, copies: copySchedule{Every: time.Hour}, manualCopies: map[string]string{},
	}
	w.startHosts(ctx)
	visitor.CreateSite(w.hosts[0].Host, "postgres")
	w.startVisitor(ctx)
	w.observe(ctx)
	tb.Cleanup(func() { w.explain(name) })

	first := w.hosts[0]
	w.must(first.pipe(ctx, postgres.Password, "secret", "create", "password", "-"))
	w.deploy(ctx, step{})
	w.insist(ctx, w.locateData)
	w.settle(ctx)
	w.data.sync() // the image's initdb does not

	if o.worker && !w.data.worker {
		w.move(ctx, step{choice: hostCount - 1}) // the last of the other hosts
		w.settle(ctx)
	}

	w.must(w.outside.minictl(ctx, "load", "-i", filepath.Join(w.images, "postgres.tar")))
	w.insist(ctx, w.command(ctx, step{}, "volume", "copy", volume)) // the schedule's first copy may be older than the table
	return w
}

func (w *world) isDone() bool {
	if w.stepCount > 0 {
		return w.steps >= w.stepCount
	}
	return w.seen.now() >= w.span
}

func (w *world) startHosts(ctx context.Context) {
	binary, err := lab.Binary()
	w.must(err)
	w.images, err = filepath.Abs(w.images)
	w.must(err)

	outside := w.lab.Client("outside")
	w.registry, err = registry.Prepare(ctx, outside.Dir(), registry.Options{Listen: outside.Addr().String() + ":5000", Dial: outside.Dial})
	w.must(err)

	start := func(machine *lab.Host, image string) *host {
		h := &host{Host: machine, binary: binary, image: image}
		h.Daemon("--debug", "--metrics-addr", metricsAddr, "--insecure-registry", w.registry.Addr)
		w.furnish(ctx, h)
		return h
	}
	add := func(worker bool) {
		machine := w.lab.Host(fmt.Sprint("host", len(w.hosts)+1))
		machine.UseDisk()
		h := start(machine, "postgres")
		h.worker, w.hosts = worker, append(w.hosts, h)
	}

	w.outside = start(outside, "nginx")
	for range hostCount {
		add(false)
	}
	if w.worker {
		add(true)
	}

	first := w.hosts[0]
	w.must(first.minictl(ctx, "cluster", "init", "--advertise-addr", "eth0"))
	w.serve(ctx, first, first)
	for _, h := range w.others(first) {
		w.join(ctx, h, first)
	}
	w.startRegistry()
}

// furnish gives a host its image and the template.
func (w *world) furnish(ctx context.Context, h *host) {
	w.must(h.minictl(ctx, "load", "-i", filepath.Join(w.images, h.image+".tar")))
	w.must(h.minictl(ctx, "create", "--name", templateContainer, h.image))
}

func (w *world) join(ctx context.Context, h, manager *host) {
	args := []string{"cluster", "token", "-q"}
	if h.worker {
		args = append(args, "--role", "worker")
	}
	w.must(h.minictl(ctx, "cluster", "join", "--token", strings.TrimSpace(manager.MustMinictl(args...)), manager.Addr().String()))
	w.serve(ctx, h, manager)
}

// serve has a host answer for routes whatever its role, since the visitor comes through all hosts.
func (w *world) serve(ctx context.Context, h, manager *host) {
	w.insist(ctx, func() error {
		return manager.minictl(ctx, "node", "update", "--label-add", "io.minictl.edge=true", h.Name())
	})
}

func (w *world) startRegistry() {
	w.registryProcess = w.outside.Start(w.registry.Args()...)
	w.lab.Eventually(w.patience, func() error { return w.registry.Await(nil) })
}

// startVisitor begins the history, with the visits of the site.
func (w *world) startVisitor(ctx context.Context) {
	var err error
	w.seen, err = newObserver(ctx, w.outside, w.hosts)
	w.must(err)
	w.tb.Cleanup(w.seen.close)

	cfg := visitor.Config{Outside: w.outside.Host, Limits: w.limits, Began: w.seen.began, Log: func(s string) { w.logf("%s", s) }}
	for _, h := range w.hosts {
		cfg.Hosts = append(cfg.Hosts, h.Host)
	}
	w.seen.visitor = visitor.Start(ctx, w.tb, cfg)
}

// observe runs the observer until the test ends.
func (w *world) observe(ctx context.Context) {
	w.seen.stopped.Store(true)
	w.inBackground(ctx, w.seen.run)
}

// inBackground runs a function until the test ends.
func (w *world) inBackground(ctx context.Context, run func(context.Context)) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	w.tb.Cleanup(func() { cancel(); running.Wait() })
}

// locateData notes where the database was first placed. Only a move may change that.
func (w *world) locateData() error {
	for _, h := range w.hosts {
		if _, err := os.Stat(h.volumeFile(volume, controlFile)); err == nil {
			w.data = h
			return nil
		}
	}
	return fmt.Errorf("no host has a database in %s", volume)
}

func (w *world) play(ctx context.Context, s step) {
	w.steps++
	w.logf("step %d: %v; the data is on %s", w.steps, s, w.data.Name())
	operations()[s.operation](w, ctx, s)
	w.settle(ctx)
	w.insist(ctx, func() error { return w.seen.visitor.CheckSite(ctx) })
	w.checkPromise(ctx, s)
}

func (w *world) others(h *host) []*host {
	return slices.DeleteFunc(slices.Clone(w.hosts), func(o *host) bool { return o == h })
}

// other returns the step's choice among the hosts without the data.
func (w *world) other(s step) *host { return w.others(w.data)[s.choice%(len(w.hosts)-1)] }

func (w *world) must(err error) {
	if err != nil {
		w.tb.Fatalf("%v", err)
	}
}

// insist repeats try until it succeeds, and fails the test if it does not in time.
func (w *world) insist(ctx context.Context, try func() error) { w.must(w.await(ctx, try)) }

// await repeats try until it succeeds, or returns its last error. A violation meanwhile fails the test.
func (w *world) await(ctx context.Context, try func() error) error {
	began, quiet := time.Now(), 15*time.Second
	for {
		waited := time.Since(began) // before the attempt, so that one follows a stall of the machine
		err := try()
		w.must(context.Cause(ctx))
		if err == nil || waited > w.patience {
			return err
		}

		if waited > quiet {
			w.logf("  not yet: %v", err)
			w.judge()
			quiet *= 2
		}
		pause(ctx, cmp.Or(w.retryInterval, 500*time.Millisecond))
	}
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// logf logs one line, with the time of the daemons' logs and that of the history.
func (w *world) logf(format string, a ...any) {
	w.tb.Helper()
	text := strings.ReplaceAll(fmt.Sprintf(format, a...), "\n", "; ")
	w.tb.Logf("%s %6.1f %s", time.Now().Format(time.TimeOnly), w.seen.now().Seconds(), text)
}

func (w *world) summary() string {
	h := w.seen.soFar()
	return fmt.Sprintf("%d steps in %v, %d restores, %d exports, %d rows, %d answers, %d status reports; %s",
		w.steps, w.seen.now().Round(time.Second), len(h.Restores), len(h.Exports),
		len(h.Checkpoints[len(h.Checkpoints)-1].Rows), len(h.Answers), len(h.Reports),
		outage.Summary(outage.Distinct(w.seen.visitor.Outages())))
}

// explain logs the state of a failed run, and keeps its history and logs.
func (w *world) explain(name string) {
	if !w.tb.Failed() {
		return
	}

	if up := w.managersUp(); len(up) > 0 {
		tasks, _, _ := up[0].Minictl("stack", "ps", "--no-trunc", "--format", taskFormat, cmp.Or(w.project, stack))
		copies, _, _ := up[0].Minictl("volume", "copies")
		status, _, _ := up[0].Minictl("cluster", "status")
		for line := range strings.Lines(tasks + copies + status) {
			w.logf("  %s", strings.TrimSpace(line))
		}
	}
	if w.keep == "" {
		return
	}

	dir := filepath.Join(w.keep, name)
	w.must(os.MkdirAll(dir, 0o755))
	keep := func(file string, content []byte, err error) {
		w.must(err)
		w.must(os.WriteFile(filepath.Join(dir, file), content, 0o644))
	}

	seen, err := json.Marshal(w.seen.soFar())
	keep("history.json", seen, err)
	if w.seen.visitor != nil {
		visits, err := json.Marshal(w.seen.visitor.History())
		keep("visits.json", visits, err)
	}
	for _, h := range w.hosts {
		log, err := os.ReadFile(filepath.Join(h.Dir(), "daemon.log"))
		keep(h.Name()+".log", log, err)
	}
}

const taskFormat = "{{.ID}} {{.Name}} {{.Node}} {{.DesiredState}} {{.CurrentState}} {{.Error}}"
