package transfer_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/testing/seeds"
)

var (
	walkSeeds = flag.Int("seeds", 10, "the number of random walks")
	walkSteps = flag.Int("steps", 12, "the length of each walk")
	showLogs  = flag.Bool("logs", false, "show the logs of the daemons")
)

// serverPrograms has one database that the hosts know by name, and one that they do not.
var serverPrograms = []string{"postgres", "ledgerd"}

// TestRandomWalk has a user edit a compose file, type commands and suffer accidents. Daemons crash during commands. After each step:
//
//  1. At most one server runs on the data, and it has all rows that the user has not given up.
//  2. No copy that the user needs has been deleted.
//  3. If copies were asked for, another host has a recent one. If that is impossible, the status says so.
//
// The walk judges by the rows that it reads from the volumes and the copies. A seed fixes the choices, but not how goroutines
// interleave. To repeat seed 17, set MINICTL_SIM_SEED=17 and pass: -seeds 1 -run RandomWalk -count 20
func TestRandomWalk(t *testing.T) {
	for _, seed := range seeds.Range(t, *walkSeeds) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			inWalk(t, seed, (*walk).run)
		})
	}
}

// inWalk runs a test in virtual time, on a cluster that has no hosts yet.
func inWalk(t *testing.T, seed uint64, test func(*walk)) {
	dir, err := os.MkdirTemp("/dev/shm", "minictl-walk") // on a disk, the syncs would take most of the time
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)

	synctest.Test(t, func(t *testing.T) {
		w := &walk{
			simCluster: &simCluster{t: t, dir: dir, store: memstore.New()}, random: rand.New(rand.NewPCG(seed, 0)),
			releases: map[string][]release{}, rowsByCopy: map[string]string{},
			lastCurrent: map[string]time.Time{}, needed: map[keptRows]string{},
		}
		defer w.end()
		test(w)
	})
}

// walk holds what the user knows and expects.
type walk struct {
	*simCluster
	random *rand.Rand
	serial int

	file     composeFile
	releases map[string][]release // the successful ones, by project
	askedBy  string               // the project or command that has asked for copies, if any
	notes    string               // of the last release

	home        *host                // has the data; nil if there is none
	rows        string               // that the server has acknowledged
	lastCurrent map[string]time.Time // when the present data last consisted of these rows
	needed      map[keptRows]string  // with the reason
	hasReverted bool
	hasLeftover bool              // a host that was down during bind --empty may still have the earlier data
	rowsByCopy  map[string]string // a cache, by ID
}

// keptRows are the rows of a copy on a host.
type keptRows struct{ host, rows string }

func (w *walk) run() {
	for range oneOf(w, 2, 3, 3) {
		w.addHost()
	}
	w.pass(time.Second)
	w.file = composeFile{project: "shop", service: "db", program: oneOf(w, serverPrograms...), every: oneOf(w, intervals...)}
	w.succeed(w.deploy(w.file, withPrune))

	steps := []func(){
		w.upgrade, w.failToUpgrade, w.renameService, w.renameProject, w.dropDatabase, w.editCopies, w.toggleBackupService,
		w.rollBack, w.downAndUp, w.composeRun,
		w.work, w.idle, w.copyByHand, w.scheduleByHand, w.removeCopies, w.restoreSome, w.move, w.bindEmpty, w.pruneVolumes,
		w.drain, w.demote, w.leave, w.reboot, w.switchOffOther, w.killDaemon, w.loseHome, w.revertDisk, w.repairHosts, w.repairHosts,
	}
	for range *walkSteps {
		w.check()
		w.insert()
		oneOf(w, steps...)()
	}
	w.check()
}

func (w *walk) end() {
	if w.t.Failed() {
		tasks, _ := object.Tasks(w.t.Context(), w.store, store.ReadLocal)
		for _, task := range tasks {
			w.logf("task of %s on %s: %s, %s %s %s", task.Name, task.Node, task.Desired, task.Status.State, task.Status.Err, task.Waiting)
		}
	}
	for _, h := range w.hosts {
		w.switchOff(h)
	}
	w.pass(time.Hour) // for the goroutines that wait for a timer
}

func oneOf[T any](w *walk, choices ...T) T { return choices[w.random.IntN(len(choices))] }

func (w *walk) logf(format string, args ...any) {
	w.t.Helper()
	w.t.Logf("%s %s", time.Now().Format("04:05"), fmt.Sprintf(format, args...))
}

func (w *walk) succeed(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatalf("a command has failed: %v", err)
	}
}

func (w *walk) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
	w.lastCurrent[w.rows] = time.Now()
}

// eventually waits until check passes.
func (w *walk) eventually(limit time.Duration, check func() error) {
	w.t.Helper()
	for deadline := time.Now().Add(limit); ; w.pass(time.Second) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			w.t.Fatalf("after %s: %v", limit, err)
		}
	}
}

// manager returns the daemon that gets the next command.
func (w *walk) manager() *daemon { return oneOf(w, w.hostsWhere((*host).isLiveManager)...).daemon }

// withCrash runs a command, during which a daemon may be killed. If the command then fails, the user repeats it.
func (w *walk) withCrash(command func(*daemon) error) error {
	victim := oneOf(w, w.hostsWhere((*host).isUp)...)
	manager := w.manager()
	if w.random.IntN(3) == 0 {
		w.crashVictim.Store(victim.daemon)
		w.crashIn.Store(1 + w.random.Int64N(20))
	}

	result := make(chan error, 1)
	go func() { result <- command(manager) }()
	var err error
	select {
	case err = <-result:
		result <- err
	case <-victim.daemon.ctx.Done():
	}
	synctest.Wait()
	w.crashIn.Store(0)
	if victim.daemon.ctx.Err() == nil {
		return err
	}

	w.logf("the daemon of %s has crashed", victim.name)
	w.pass(2 * time.Second)
	w.boot(victim)
	err = <-result
	w.pass(5 * time.Second)
	if err == nil {
		return nil
	}
	w.logf("the command is repeated after: %v", err)
	return command(w.manager())
}

func (h *host) rowsFile() string { return h.daemon.volumes.Storage.Path("data") + "/rows" }

func (w *walk) insert() {
	w.serial++
	w.rows += fmt.Sprint(w.serial, ",")
	w.must(os.WriteFile(w.home.rowsFile(), []byte(w.rows), 0o600))
	w.lastCurrent[w.rows] = time.Now()
}

// replaceRows notes that the data was replaced, so that copies of its earlier rows no longer protect it.
func (w *walk) replaceRows(rows string) {
	w.rows = rows
	w.lastCurrent = map[string]time.Time{rows: time.Now()}
}

func (w *walk) status() api.VolumeCopyStatus {
	all, err := w.leader().copies.VolumeCopyStatus(w.t.Context())
	w.must(err)
	return api.CopyStatusOf(all, "data", w.home.name)
}

func (w *walk) listCopies() []api.VolumeCopy {
	list, err := w.leader().copies.VolumeCopyList(w.t.Context(), "data")
	if !errdefs.IsNotFound(err) {
		w.must(err)
	}
	return list.Copies
}

func refOf(c api.VolumeCopy) api.CopyRef {
	return api.CopyRef{Volume: c.Volume, ID: c.ID, From: c.Host}
}

func (w *walk) rowsIn(c api.VolumeCopy) keptRows {
	rows, isCached := w.rowsByCopy[c.ID]
	if !isCached {
		rows = w.export(c)
		w.rowsByCopy[c.ID] = rows
	}
	return keptRows{host: c.Host, rows: rows}
}

func (w *walk) export(c api.VolumeCopy) string {
	var archive bytes.Buffer
	w.must(w.leader().copies.VolumeCopyExport(w.t.Context(), refOf(c), &archive))
	for reader := tar.NewReader(&archive); ; {
		header, err := reader.Next()
		if errors.Is(err, io.EOF) {
			return ""
		}
		w.must(err)
		if path.Base(header.Name) == "rows" {
			rows, err := io.ReadAll(reader)
			w.must(err)
			return string(rows)
		}
	}
}

func (w *walk) copiedRows() (all []keptRows) {
	for _, c := range w.listCopies() {
		if c.Reason != api.CopyLeftover { // it promises no protection, and a move back replaces it
			all = append(all, w.rowsIn(c))
		}
	}
	return all
}

func (w *walk) check() {
	w.pass(time.Second)
	w.eventually(time.Minute, w.checkServer)
	w.eventually(90*time.Second, w.checkProtection) // a host that is down gets a minute, and so does a failed copy

	copied := w.copiedRows()
	for needed, reason := range w.needed {
		if w.liveDaemon(needed.host) != nil && !slices.Contains(copied, needed) {
			w.t.Fatalf("a copy is gone that was %s: %v", reason, needed)
		}
	}
	if w.t.Failed() {
		w.t.FailNow()
	}
}

// checkServer is rule 1 across hosts. ContainerStartOn checks it on each host.
func (w *walk) checkServer() error {
	servers := w.hostsWhere(func(h *host) bool { return h.hasServer() && h.state != swarm.NodeStateDown })
	if len(servers) == 0 {
		return errors.New("no server runs")
	}
	if len(servers) > 1 {
		w.t.Fatalf("servers run on %s and %s", servers[0].name, servers[1].name)
	}

	w.home = servers[0]
	if rows, _ := os.ReadFile(w.home.rowsFile()); string(rows) != w.rows {
		w.t.Fatalf("the server on %s has the rows %q, want %q", w.home.name, rows, w.rows)
	}
	return nil
}

// protectingHosts returns the other hosts that are up and have a recent copy.
func (w *walk) protectingHosts(sched *api.CopySchedule) (names []string) {
	for _, kept := range w.copiedRows() {
		isRecent := time.Since(w.lastCurrent[kept.rows]) <= 2*sched.Every+time.Minute
		if isRecent && kept.host != w.home.name && !slices.Contains(names, kept.host) {
			names = append(names, kept.host)
		}
	}
	return names
}

// checkProtection is rule 3. The status must be true at once. The error is for what may take a while.
func (w *walk) checkProtection() error {
	status := w.status()
	if status.Schedule == nil && w.askedBy != "" {
		w.t.Fatalf("the schedule is gone that %s has asked for", w.askedBy)
	}
	if status.Schedule == nil {
		return nil
	}

	isProtected := len(w.protectingHosts(status.Schedule)) > 0
	canCopy := len(w.otherManagers()) > 0
	switch trouble := status.Trouble(); {
	case !isProtected && trouble == "" && status.Risk == "":
		w.t.Fatalf("all seems well without a recent copy on another host: %+v", status)
	case trouble == "reverted" && !w.hasReverted:
		w.t.Fatalf("a false alarm of a revert: %+v", status)
	case !isProtected && canCopy:
		return fmt.Errorf("no copy was taken: %+v", status)
	case !isProtected && trouble == "" && len(w.hosts) > 1:
		return fmt.Errorf("the missing copy is no problem: %+v", status)
	case canCopy && (status.Risk != "" || status.Failure != "" || status.Late):
		return fmt.Errorf("a false alarm: %+v", status)
	}
	return nil
}

// keepLastCopy notes that the newest copy must stay, because the data is about to be lost.
func (w *walk) keepLastCopy(reason string) {
	for _, kept := range w.copiedRows() {
		if kept.rows != "" && !w.lastCurrent[kept.rows].IsZero() && strings.HasPrefix(w.rows, kept.rows) {
			w.needed[kept] = reason
			return
		}
	}
}
