package snapshot

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

var walkSeeds = flag.Int("seeds", 4, "the number of random walks")

const (
	walkSteps        = 25
	lastBeforeRevert = "the last before a revert"
)

// TestRandomWalk applies commands and accidents to the database of a world, and checks two rules after each:
//
//   - No copy that a user needs is deleted.
//   - A volume with a schedule has a recent copy on another host. If it cannot have one, the status says so.
//
// The walk judges by the rows that it reads from the volumes and the copies. To repeat seed 17: -seeds 17 -run RandomWalk/^17$
func TestRandomWalk(t *testing.T) {
	for seed := 1; seed <= *walkSeeds; seed++ {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			inWorld(t, func(_ *testing.T, w *world) {
				k := &walk{
					world: w, random: rand.New(rand.NewPCG(uint64(seed), 0)),
					rowsByCopy: map[string]string{}, lastCurrent: map[string]time.Time{}, needed: map[neededRows]string{},
				}
				k.run()
			})
		})
	}
}

type walk struct {
	*world
	random *rand.Rand
	steps  []string // for the report of a failure

	every       time.Duration         // of the schedule; 0 without one
	rowsByCopy  map[string]string     // a cache, by ID
	lastCurrent map[string]time.Time  // when the present data last consisted of these rows
	needed      map[neededRows]string // with the reason
	savedDisk   string                // a provider's snapshot of the data's host
}

// neededRows are rows of which a host must go on keeping a copy.
type neededRows struct{ host, rows string }

func (k *walk) run() {
	actions := []func(){
		k.insert, k.work, k.work, k.idle, k.copyByHand, k.setSchedule, k.endSchedule, k.restoreSome, k.moveData,
		k.startEmpty, k.saveDisk, k.revertDisk, k.revertDisk, k.loseDataHost, k.switchOff, k.leave, k.demote, k.repairHosts,
	}
	k.setSchedule()
	for range walkSteps {
		k.advance(15 * time.Second)
		k.checkNeededCopies()
		k.checkProtection()
		oneOf(k, actions...)()
	}
}

func oneOf[T any](k *walk, choices ...T) T { return choices[k.random.IntN(len(choices))] }

func (k *walk) logf(format string, args ...any) {
	k.steps = append(k.steps, fmt.Sprintf(format, args...))
}

func (k *walk) failf(format string, args ...any) {
	k.t.Helper()
	k.t.Fatalf("%s\nafter: %s\nstatus: %+v", fmt.Sprintf(format, args...), strings.Join(k.steps, "; "), k.dataStatus())
}

func (k *walk) succeed(err error) {
	k.t.Helper()
	if err != nil {
		k.failf("a command has failed: %v", err)
	}
}

func (k *walk) dataHost() string    { return strings.Fields(k.rows())[0] }
func (k *walk) currentRows() string { return strings.Fields(k.rows())[1] }

func (k *walk) dataStatus() api.VolumeCopyStatus {
	all, err := k.VolumeCopyStatus(k.t.Context())
	must(k.t, err)
	return api.CopyStatusOf(all, "data", k.dataHost())
}

func (k *walk) advance(d time.Duration) {
	k.pass(d)
	k.lastCurrent[k.currentRows()] = time.Now()
}

// otherManagers returns the managers that are up and do not have the data.
func (k *walk) otherManagers() []string {
	return filter(k.memberIDs(), func(id string) bool { return k.up(id) && !k.isWorker(id) && id != k.dataHost() })
}

// rowsIn reads a copy from its host's disk.
func (k *walk) rowsIn(c api.VolumeCopy) string {
	if _, isCached := k.rowsByCopy[c.ID]; !isCached {
		archive, err := k.host(c.Host).serveArchive(k.t.Context(), stepRequest{ID: c.ID, Volume: "data"})
		must(k.t, err)
		defer archive.Close()
		k.rowsByCopy[c.ID] = untar(k.t, archive)["rows"]
	}
	return k.rowsByCopy[c.ID]
}

func (k *walk) copiedRows() map[neededRows]bool {
	all := map[neededRows]bool{}
	for _, c := range k.copies() {
		all[neededRows{c.Host, k.rowsIn(c)}] = true
	}
	return all
}

func (k *walk) checkNeededCopies() {
	copied := k.copiedRows()
	for needed, reason := range k.needed {
		if k.up(needed.host) && !copied[needed] {
			k.failf("a copy is gone that was %s: %v", reason, needed)
		}
	}
}

func (k *walk) checkProtection() {
	if k.every == 0 {
		return
	}
	isProtected := slices.ContainsFunc(k.copies(), func(c api.VolumeCopy) bool {
		return c.Host != k.dataHost() && time.Since(k.lastCurrent[k.rowsIn(c)]) <= 2*k.every+lateMargin
	})
	canCopy := len(k.otherManagers()) > 0

	switch trouble := k.dataStatus().Trouble(); {
	case !isProtected && trouble == "":
		k.failf("all seems well without a recent copy on another host")
	case !isProtected && canCopy:
		k.failf("no copy was started")
	case canCopy && trouble != "" && trouble != "reverted":
		k.failf("a false alarm: %s", trouble)
	case trouble == "reverted" && !slices.Contains(k.steps, "revert"):
		k.failf("a false alarm of a revert")
	}
}

// wantNoEviction checks that all rows which had a copy before an action have one afterwards.
func (k *walk) wantNoEviction(subject string, action func()) {
	before := k.copiedRows()
	action()
	after := k.copiedRows()
	for rows := range before {
		if !after[rows] {
			k.failf("%s has evicted a copy: %v", subject, rows)
		}
	}
}

func (k *walk) insert() {
	rows := fmt.Sprintf("%s,%d", k.currentRows(), len(k.steps))
	k.logf("write %d", len(k.steps))
	k.write(k.dataHost(), rows)
}

func (k *walk) work() {
	for range 3 {
		k.insert()
		k.advance(time.Minute)
	}
}

func (k *walk) idle() {
	k.logf("idle")
	k.advance(70 * time.Second) // for the copy of the last write
	k.wantNoEviction("an unchanged copy", func() { k.advance(2 * time.Minute) })
}

func (k *walk) copyByHand() {
	to := oneOf(k, append(k.otherManagers(), k.dataHost())...)
	k.logf("copy to %s", to)
	k.withoutLeader(func() {
		k.wantNoEviction("a single copy", func() { k.succeed(k.copy(api.CopyOptions{To: to})) })
	})
	k.needed[neededRows{to, k.currentRows()}] = "taken by hand"
}

func (k *walk) setSchedule() {
	k.every = oneOf(k, time.Minute, time.Minute, 24*time.Hour)
	options := api.CopyOptions{Keep: oneOf(k, 0, 1, 2, 96)}
	k.logf("every %s keep %d", k.every, options.Keep)
	k.succeed(k.VolumeSchedule(k.t.Context(), api.CopySchedule{Volume: "data", Every: k.every, CopyOptions: options}))
}

func (k *walk) endSchedule() {
	k.logf("end the schedule")
	k.every = 0
	k.succeed(k.VolumeSchedule(k.t.Context(), api.CopySchedule{Volume: "data"}))
}

// forgetPast notes that the data was replaced, so that copies of its earlier rows no longer protect it.
func (k *walk) forgetPast() {
	clear(k.lastCurrent)
	k.savedDisk = ""
}

func (k *walk) restoreSome() {
	copies := k.copies()
	if len(copies) == 0 {
		return
	}
	chosen := oneOf(k, copies...)
	want := k.rowsIn(chosen)
	k.logf("restore %s from %s", want, chosen.Host)
	k.succeed(k.restore(api.CopyRef{ID: chosen.ID, From: chosen.Host}, ""))
	if k.currentRows() != want {
		k.failf("the restore has brought other rows: %s", k.rows())
	}
	maps.DeleteFunc(k.needed, func(needed neededRows, reason string) bool {
		isBack := strings.HasPrefix(want+",", needed.rows+",")
		return reason == lastBeforeRevert && isBack
	})
	k.forgetPast()
}

func (k *walk) removeVolumes(host string) {
	for _, inst := range k.volumes(host).Instances() {
		k.succeed(k.volumes(host).VolumeRemove(k.t.Context(), inst.Name, false))
	}
}

func (k *walk) moveData() {
	if len(k.otherManagers()) == 0 {
		return
	}
	to := oneOf(k, k.otherManagers()...)
	k.logf("move to %s", to)
	k.removeVolumes(to)
	k.pass(time.Second)
	k.succeed(k.move(to))
	k.savedDisk = ""
}

// startEmpty is compose down -v, and a deploy.
func (k *walk) startEmpty() {
	k.logf("down -v")
	host := k.dataHost()
	k.withoutLeader(func() {
		k.wantNoEviction("down -v", func() {
			k.removeVolumes(host)
			k.createBound(host)
			k.write(host, fmt.Sprintf("new%d", len(k.steps)))
		})
	})
	k.forgetPast()
}

func (k *walk) saveDisk() {
	k.logf("save the disk")
	k.savedDisk = k.copyDisk(k.dataHost())
}

func (k *walk) revertDisk() {
	if k.savedDisk == "" {
		k.saveDisk()
		k.work()
	}
	k.logf("revert")
	host := k.dataHost()
	k.withoutLeader(func() { k.pass(time.Second) }) // so that the status has the last copy
	last := k.dataStatus().Newest
	k.boot(host, k.savedDisk)
	k.savedDisk = ""
	k.forgetCopiesOn(host)

	if last == nil || last.Host == host || !slices.Contains(k.otherManagers(), last.Host) {
		return
	}
	if hasLostRows := strings.HasPrefix(k.rowsIn(*last), k.currentRows()+","); !hasLostRows {
		return
	}
	k.needed[neededRows{last.Host, k.rowsIn(*last)}] = lastBeforeRevert
	k.advance(15 * time.Second)
	if k.every != 0 && k.dataStatus().Trouble() == "" {
		k.failf("all seems well after the data went back in time")
	}
}

func (k *walk) forgetCopiesOn(host string) {
	maps.DeleteFunc(k.needed, func(needed neededRows, _ string) bool { return needed.host == host })
}

// loseDataHost takes the status at its word.
func (k *walk) loseDataHost() {
	host := k.dataHost()
	if host == "c" || k.every == 0 || k.dataStatus().Trouble() != "" || !k.up("a") || !k.up("b") {
		return
	}
	k.logf("lose %s", host)
	k.removeHost(host)
	k.succeed(k.restore(api.CopyRef{}, ""))
	if time.Since(k.lastCurrent[k.currentRows()]) > 2*k.every+lateMargin {
		k.failf("the restore has brought old rows: %s", k.rows())
	}
	k.forgetPast()
}

func (k *walk) removeHost(host string) {
	k.down.Store(host, true)
	k.left.Store(host, true)
	k.forgetCopiesOn(host)
	k.boot(host, k.t.TempDir())
	k.put(object.KeyStorage+host, object.Storage{})
}

// idleHost returns a host that neither leads nor has the data.
func (k *walk) idleHost() string {
	return oneOf(k, filter([]string{"a", "b"}, func(id string) bool { return id != k.dataHost() })...)
}

func (k *walk) switchOff() {
	host := k.idleHost()
	k.logf("switch off %s", host)
	k.down.Store(host, true)
	k.advance(time.Minute) // longer than a reboot
}

func (k *walk) leave() {
	host := k.idleHost()
	k.logf("%s leaves", host)
	k.removeHost(host)
}

func (k *walk) demote() {
	host := k.idleHost()
	k.logf("demote %s", host)
	k.demoted.Store(host, true)
}

func (k *walk) repairHosts() {
	k.logf("all hosts are managers and up")
	k.down.Clear()
	k.left.Clear()
	k.demoted.Clear()
}
