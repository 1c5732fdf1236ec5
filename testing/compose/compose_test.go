package compose

import (
	"flag"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/images/bake"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

var (
	seeds     = flag.String("seeds", "1", "play a random scenario for each of these `numbers`, separated by commas")
	steps     = flag.Int("steps", 15, "the number of events in a random scenario")
	hosts     = flag.Int("hosts", 1, "the `number` of hosts in minictl's cluster")
	patience  = flag.Duration("patience", 30*time.Second, "how long engines that stand still may disagree")
	showFacts = flag.Bool("facts", false, "print the facts that each step has changed on Docker")
)

func TestMain(m *testing.M) { lab.Main(m) }

func TestCompose(t *testing.T) {
	tier.Release(t, "test-compose")
	scenarios := written(t)
	total := &tally{unplayed: len(scenarios), needed: map[string]bool{}}
	for text := range strings.SplitSeq(*seeds, ",") {
		seed, err := strconv.ParseUint(text, 10, 64)
		check(t, err)
		sc := mustParse(t, "seed"+text, randomScenario(seed, *steps))
		sc.random = true
		scenarios = append(scenarios, sc)
	}

	table, image := manualRows(t), appImage(t)
	t.Cleanup(func() { total.report(t, table) }) // after the parallel scenarios

	for _, sc := range scenarios {
		t.Run(sc.name, func(t *testing.T) {
			t.Parallel()
			g := &game{docker: newPlayer(t, startDocker(t), image), ours: newPlayer(t, startMinictl(t, *hosts), image), table: table}
			for _, s := range sc.steps {
				total.add(sc, g.play(t, sc, s))
			}
			total.finish(sc)
		})
	}
}

func newPlayer(t *testing.T, e *engine, image string) *player {
	if _, stderr, code := e.host.RunInput(t.Context(), image, append(e.docker, "load")...); code != 0 {
		t.Fatalf("%s: load the image: %s", e.name, stderr)
	}
	return &player{engine: e, backend: startBackend(t, e.visitor), versions: map[string]int{}, before: map[string]replica{}}
}

// tally sums up the verdicts of all scenarios.
type tally struct {
	mu                          sync.Mutex
	compared, allowed, unlisted int
	needed                      map[string]bool // the rows that a written scenario has needed
	unplayed                    int             // written scenarios that have not come to their end
}

func (total *tally) add(sc scenario, v verdict) {
	total.mu.Lock()
	defer total.mu.Unlock()
	total.compared += v.compared
	total.unlisted += len(v.unlisted)
	for row, count := range v.allowed {
		total.allowed += count
		total.needed[row] = total.needed[row] || !sc.random
	}
}

func (total *tally) finish(sc scenario) {
	total.mu.Lock()
	defer total.mu.Unlock()
	if !sc.random {
		total.unplayed--
	}
}

// report prints the sums. After all written scenarios, it fails the test for each row that none has needed.
func (total *tally) report(t *testing.T, table []row) {
	t.Logf("%d observations: %d differ as the manual says, and %d otherwise", total.compared, total.allowed, total.unlisted)
	if total.unplayed > 0 {
		return
	}

	for _, r := range table {
		if !total.needed[r.name] {
			t.Errorf("no written scenario shows the manual's row %q: remove the row, or add a step that shows it", r.name)
		}
	}
}

// appImage returns an archive of the image app, which runs testdata/app.sh.
func appImage(t *testing.T) string {
	busybox, err := bake.FindBusybox(t.Context(), t.TempDir())
	check(t, err)
	image, err := bake.Busybox(t.Context(), busybox)
	check(t, err)

	script, err := os.ReadFile("testdata/app.sh")
	check(t, err)
	layer, err := bake.Layer([]bake.File{{Path: "bin/", Mode: 0o755}, {Path: "bin/app", Mode: 0o755, Body: script}})
	check(t, err)

	image.Names, image.Layers = []string{"app:latest"}, append(image.Layers, layer)
	image.Config.Cmd = []string{"app", "serve"}

	var archive strings.Builder
	check(t, bake.Save(&archive, image))
	return archive.String()
}
