package main

import (
	"context"
	_ "embed"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/proof/history"
)

// The files that begin with "shop" are the daily walk. An operator types the manual's commands on a laptop, in any order, and pastes
// the commands that minictl prints. chores lists the steps.

var (
	//go:embed shop.yml
	shopFile string
	//go:embed shop.Dockerfile
	shopDockerfile string
)

// The names in shop.yml, beside db and web.
const (
	worker    = "shop_worker"
	docs      = "shop_docs"
	reportJob = "shop_report"
	mailJob   = "shop_mail"

	orders  = "shop_orders"
	uploads = "shop_uploads"
	reports = "shop_reports"
)

func shopServices() []string { return []string{db, web, worker, docs} }
func shopJobs() []string     { return []string{reportJob, mailJob} }
func shopVolumes() []string  { return []string{orders, uploads, reports} }

// shop is a world that runs shop.yml, and what its operator may expect of it.
type shop struct {
	*world
	laptop   *laptop
	programs *programs
	fail     context.CancelCauseFunc // ends the walk from any goroutine

	step step       // the present one
	rng  *rand.Rand // makes the present step's choices

	files     shopEnv
	deployed  shopEnv
	releases  map[int]shopEnv // by number
	key       int             // the secret's content
	stopped   map[string]bool // by service
	docsIsOff bool            // an accident may have ended docs, which nothing restarts

	homes      map[string]*host // by volume
	manual     map[copyName]*host
	spares     map[string]map[*host]time.Time // other hosts have a volume's data up to these times
	backupHost *host                          // has the repository, if there is one
	backedUp   time.Time                      // when the last backup began

	advice    []string // printed in this step
	oldAdvice []string
}

// newShop starts a cluster and deploys the shop. The name is that of the directory for its logs. The context that it returns ends at a
// violation.
func newShop(ctx context.Context, tb lab.TB, o options, name string) (*shop, context.Context) {
	o.noOutages = true
	s := &shop{
		world: &world{
			options: o, tb: tb, lab: lab.New(tb), project: stack, retryInterval: 100 * time.Millisecond,
			replicas: map[string]int{}, versions: map[string]int{},
		},
		releases: map[int]shopEnv{}, stopped: map[string]bool{},
		homes: map[string]*host{}, manual: map[copyName]*host{}, spares: map[string]map[*host]time.Time{},
	}
	ctx, s.fail = context.WithCancelCause(ctx)

	s.startCluster(ctx)
	s.seen = &observer{began: time.Now(), outside: s.outside, hosts: s.hosts, history: history.History{Writer: db}}
	s.startLaptop(ctx)
	s.startPrograms(ctx)
	tb.Cleanup(func() { s.explain(name) })
	s.inBackground(ctx, s.watch)

	s.writeProject()
	s.must(s.hosts[0].pipe(ctx, "0", "secret", "create", "key", "-"))
	s.rng = rand.New(rand.NewPCG(0, 0))
	s.deployNew(ctx)
	s.trigger(ctx, reportJob)
	s.locateVolumes(ctx)
	s.finishStep(ctx)
	return s, ctx
}

func (s *shop) startCluster(ctx context.Context) {
	binary, err := lab.Binary()
	s.must(err)

	s.outside = &host{Host: s.lab.Client("laptop"), binary: binary}
	for i := range hostCount {
		h := &host{Host: s.lab.Host(fmt.Sprint("host", i+1)), binary: binary}
		h.UseDisk()
		h.Daemon("--debug", "--metrics-addr", metricsAddr)
		s.hosts = append(s.hosts, h)
	}

	first := s.hosts[0]
	s.must(first.minictl(ctx, "cluster", "init", "--advertise-addr", "eth0"))
	for _, h := range s.others(first) {
		s.join(ctx, h, first)
	}
	s.data = first
}

// writeProject fills the laptop's directory.
func (s *shop) writeProject() {
	path, err := lab.Unpacked("proof-app")
	s.must(err)
	program, err := os.ReadFile(path)
	s.must(err)

	s.must(os.WriteFile(filepath.Join(s.laptop.project, "app"), program, 0o755))
	s.write("compose.yaml", shopFile)
	s.write("Dockerfile", shopDockerfile)
}

func (s *shop) write(file, text string) {
	s.must(os.WriteFile(filepath.Join(s.laptop.project, file), []byte(text), 0o644))
}

func (s *shop) play(ctx context.Context, next step) {
	s.steps++
	s.step = next
	s.rng = rand.New(rand.NewPCG(uint64(next.choice), 0))
	s.logf("step %d: %s %v; %s", s.steps, next.operation, next.faults, s.describe())

	c := chores()[next.operation]
	if c.needsAll && len(s.stopped) > 0 {
		s.startAll(ctx)
	}
	s.programs.workerIsBusy.Store(c.isPlanned && len(next.faults) == 0 && s.isOpen())
	c.do(s, ctx)
	s.finishStep(ctx)
}

// finishStep judges the step. Most of the time, the operator then pastes what was printed.
func (s *shop) finishStep(ctx context.Context) {
	s.settle(ctx)
	s.programs.workerIsBusy.Store(false)
	if s.rng.IntN(3) > 0 && s.pasteAdvice(ctx) {
		s.settle(ctx)
	}

	s.oldAdvice = append(s.oldAdvice, s.advice...)
	s.advice = nil
	s.programs.allowMigration(noMigration)
}

// isOpen reports whether visitors can order.
func (s *shop) isOpen() bool { return s.wanted(web) > 0 && s.wanted(db) > 0 }

// wanted returns how many replicas of a service must run.
func (s *shop) wanted(service string) int {
	if s.stopped[service] {
		return 0
	}
	return s.replicas[service]
}

func (s *shop) describe() string {
	text := fmt.Sprint("version ", s.versions[web])
	for _, name := range shopVolumes() {
		text += fmt.Sprintf(", %s on %s", s.shortName(name), s.homes[name].Name())
	}
	for _, service := range slices.Concat(shopServices(), shopJobs()) {
		if s.stopped[service] {
			text += ", " + s.shortName(service) + " stopped"
		}
	}
	if s.drained != nil {
		text += ", " + s.drained.Name() + " drained"
	}
	return text
}

func (s *shop) summary() string {
	h := s.seen.soFar()
	return fmt.Sprintf("%d steps in %v, %d commands, %d of them pasted, %d restores, %d rows",
		s.steps, s.seen.now().Round(time.Second), s.laptop.typed.Load(), s.laptop.pasted, len(h.Restores), s.seen.lastRow.Load())
}
