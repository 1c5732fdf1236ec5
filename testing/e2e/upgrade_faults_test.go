package e2e

import (
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// tooShort is a timeout within which no cluster forms, so that all hosts go back.
const tooShort = "100ms"

// TestUpgradeFaults kills the command or the daemons at each step of the switch and of the migrations, and fills a disk. Afterwards
// one release runs on all hosts, with all data. If that is the older one, a second attempt succeeds.
func TestUpgradeFaults(t *testing.T) {
	tier.Release(t, "upgrade-faults")
	t.Parallel()
	ofCommand, ofGoingBack, ofSwitch := listUpgradeSteps(t)
	cases := []subtest{
		{"full disk before", upgradeOnFullDisk},
		{"killed command", func(t *testing.T) { upgradeWithKilledCommand(t, ofCommand) }},
	}

	for _, step := range slices.Concat(ofSwitch, ofGoingBack) {
		timeout := "1m"
		if slices.Contains(ofGoingBack, step) {
			timeout = tooShort
		}

		cases = append(cases, subtest{"kill at " + step, func(t *testing.T) { upgradeKilledAt(t, step, timeout, false) }})
		if strings.HasPrefix(step, "upgrade-") || step == "migrate-host-1" || step == "migrate-store-1" {
			cases = append(cases, subtest{"full disk at " + step, func(t *testing.T) { upgradeKilledAt(t, step, timeout, true) }})
		}
	}
	runSubtests(t, cases)
}

// newBreakableUpgrade returns three populated managers with small disks, whose next release has failpoints.
func newBreakableUpgrade(t *testing.T) *upgrade {
	t.Helper()
	w := newReleases(t)
	w.next = built(t, "minictl-failpoint")
	for _, name := range []string{"host1", "host2", "host3"} {
		h := w.l.Host(name)
		h.UseSmallDisk("800M")
		h.Daemon()
		loadImages(t, h)
		w.hosts = append(w.hosts, h)
	}

	w.joinManagers()
	w.populate()
	w.record()
	return w
}

// listUpgradeSteps returns the failpoints of daemon switch, those that only a daemon which goes back passes, and those of a switch.
func listUpgradeSteps(t *testing.T) (ofCommand, ofGoingBack, ofSwitch []string) {
	t.Helper()
	w := newBreakableUpgrade(t)
	defer w.l.Close()

	takeSeen := func() (steps []string) {
		for _, h := range w.hosts {
			steps = append(steps, lines(sh(h, "grep -E '^(upgrade|migrate)-' "+failpoint+".seen && rm "+failpoint+".seen"))...)
		}
		slices.Sort(steps)
		return slices.Compact(steps)
	}
	for _, h := range w.hosts {
		arm(t, h, "list")
	}

	w.armSwitch("--timeout", tooShort)
	ofCommand = takeSeen()
	w.restartDaemons()
	w.awaitRelease(w.old, w.hosts...)
	ofGoingBack = takeSeen()

	w.armSwitch()
	takeSeen()
	w.restartDaemons()
	w.l.Eventually(patient, func() error { return haveEndedSwitch(w.hosts) })
	w.awaitRelease(w.next, w.hosts...)
	ofSwitch = takeSeen()
	return ofCommand, slices.DeleteFunc(ofGoingBack, func(step string) bool { return slices.Contains(ofSwitch, step) }), ofSwitch
}

// upgradeWithKilledCommand kills daemon switch at each step. The installed program then still starts the older daemon.
func upgradeWithKilledCommand(t *testing.T, steps []string) {
	w := newBreakableUpgrade(t)
	h := w.hosts[1]
	for _, step := range steps {
		arm(t, h, step+" kill")
		h.Use(w.next)
		if out, errOut, code := h.Minictl("daemon", "switch", "--yes"); code != 128+int(syscall.SIGKILL) {
			t.Fatalf("%s: exit code %d: %s%s", step, code, out, errOut)
		}
		disarm(t, h)
		h.RestartDaemon()
		w.awaitRelease(w.old, w.hosts...)
	}
	w.wantUntouched()

	w.switchByHand()
	w.wantUntouched()
}

// upgradeKilledAt kills each daemon once, if it comes to a step. With fill, the first to die finds its disk full afterwards.
func upgradeKilledAt(t *testing.T, step, timeout string, fill bool) {
	w := newBreakableUpgrade(t)
	w.armSwitch("--timeout", timeout)
	for _, h := range w.hosts {
		arm(t, h, step+" kill")
	}

	s := &supervisor{upgrade: w, fillsFirstToEnd: fill}
	s.run()
	if s.restarts == 0 {
		t.Error("no daemon has come to the step")
	}
}

// upgradeOnFullDisk has the switch refused on a full disk. Then the disk fills between the order and the start.
func upgradeOnFullDisk(t *testing.T) {
	w := newBreakableUpgrade(t)
	full := w.hosts[1]
	fillDisk(full)
	full.Use(w.next)
	fails(t, full, 1, `space`, "daemon", "switch", "--yes")
	w.awaitRelease(w.old, w.hosts...)

	freeDisk(full)
	w.armSwitch("--timeout", "1m")
	fillDisk(full)
	(&supervisor{upgrade: w, full: full}).run()
}

func freeDisk(h *lab.Host) { h.MustRun("rm", lab.DataRoot+"/filler") }

// supervisor starts the daemons of an ordered switch, and restarts those that end, as systemd does.
type supervisor struct {
	*upgrade
	fillsFirstToEnd bool
	full            *lab.Host // whose disk is full, or nil

	daemons  map[*lab.Host]*lab.Process
	restarts int
}

// run follows the switch to its end, and checks the data. If the hosts have gone back, it switches again.
func (s *supervisor) run() {
	s.t.Helper()
	s.daemons = map[*lab.Host]*lab.Process{}
	for _, h := range s.hosts {
		s.daemons[h] = h.Start(s.next, "daemon")
	}

	release := s.awaitOneRelease()
	if s.full != nil {
		freeDisk(s.full)
		s.full = nil
		if s.awaitOneRelease() != release {
			s.t.Fatal("the release has changed when the disk had room again")
		}
	}

	for h, daemon := range s.daemons {
		_ = os.Remove(h.Path(failpoint)) // it is gone if the daemon has ended
		if err := daemon.Signal(syscall.SIGTERM); err != nil {
			s.t.Fatal(err)
		}
		if code, err := daemon.Wait(patient); code != 0 || err != nil {
			s.t.Fatalf("the daemon of %s ends with the code %d, %v", h.Name(), code, err)
		}
	}
	s.restartDaemons()
	s.awaitRelease(release, s.hosts...)
	s.wantUntouched()

	if release == s.old {
		s.t.Log("the hosts have gone back")
		s.switchByHand()
		s.wantUntouched()
	}
}

// awaitOneRelease waits until all daemons are of one release, and returns its program. The switch must have ended on each host that
// has room to record that.
func (s *supervisor) awaitOneRelease() (program string) {
	s.t.Helper()
	programs := map[string]string{s.version(s.old): s.old, s.version(s.next): s.next}
	s.l.Eventually(deployTime, func() error {
		s.restartEnded()
		withRoom := slices.DeleteFunc(slices.Clone(s.hosts), func(h *lab.Host) bool { return h == s.full })
		if err := haveEndedSwitch(withRoom); err != nil {
			return err
		}

		var versions []string
		for _, h := range s.hosts {
			version, err := daemonVersion(h)
			if err != nil {
				return err
			}
			versions = append(versions, version)
		}
		if len(slices.Compact(slices.Clone(versions))) != 1 {
			return errf("the hosts run %v", versions)
		}
		program = programs[versions[0]]
		return nil
	})
	return program
}

func (s *supervisor) restartEnded() {
	for _, h := range s.hosts {
		select {
		case <-s.daemons[h].Done():
		default:
			continue
		}

		if s.fillsFirstToEnd && s.restarts == 0 {
			s.full = h
			fillDisk(h)
		}
		s.restarts++
		_ = os.Remove(h.Path(failpoint)) // it is gone if the daemon has ended before
		s.daemons[h] = h.Start(s.next, "daemon")
	}
}

// haveEndedSwitch fails while a host has neither finished its switch nor gone back.
func haveEndedSwitch(hosts []*lab.Host) error {
	for _, h := range hosts {
		if _, err := os.Stat(h.Path(lab.DataRoot + "/upgrade/order.json")); err == nil {
			return errf("%s is still switching", h.Name())
		}
	}
	return nil
}
