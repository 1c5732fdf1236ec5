package upgrade

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

func wantStart(t *testing.T, h Host, want error) {
	t.Helper()
	if _, err := h.Start(slog.New(slog.DiscardHandler)); !errors.Is(err, want) {
		t.Fatalf("start: %v, want %v", err, want)
	}
}

func TestInstalledProgramWaitsForTheOrder(t *testing.T) {
	h := oldHost(t)
	wantStart(t, h, ErrNotSwitched)

	if err := h.Arm(Order{At: time.Now().Add(time.Hour)}); err != nil {
		t.Fatal(err)
	}
	wantStart(t, h, ErrNotSwitched)

	if err := errors.Join(h.Arm(Order{At: time.Now()}), h.Cancel()); err != nil {
		t.Fatal(err)
	}
	wantStart(t, h, ErrNotSwitched)

	if err := h.Arm(Order{At: time.Now()}); err != nil {
		t.Fatal(err)
	}
	wantStart(t, h, nil)
	if h.Cancel() == nil || h.Arm(Order{}) == nil {
		t.Error("a switch that has begun was ordered again or cancelled")
	}

	// The daemon on probation has written its own protocol into the node record.
	writeFile(t, h.clusterDir()+"/cluster.json", fmt.Sprintf(`{"self": {"id": "n", "protocol": %d}}`, node.Protocol))
	if err := h.abandon("why"); err != nil {
		t.Fatal(err)
	}
	wantStart(t, h, ErrNotSwitched)
}

func TestMissedOrderExpires(t *testing.T) {
	h := oldHost(t)
	missed := Order{At: time.Now().Add(-time.Hour), Timeout: time.Minute, Unit: "minictl", Protocol: node.Protocol}
	if err := errors.Join(h.Arm(Order{}), writeJSON(h.orderFile(), missed)); err != nil {
		t.Fatal(err)
	}
	wantStart(t, h, ErrNotSwitched)
}

func TestOnlyTheTimerOfTheCurrentOrderRestarts(t *testing.T) {
	h := oldHost(t)
	bin := t.TempDir()
	writeFile(t, bin+"/systemctl", "#!/bin/sh\necho $1")
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	restarts := func(order Order) bool {
		command := h.timerCommand(order)
		printed, err := exec.Command(command[0], command[1:]...).Output()
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(string(printed), "restart")
	}

	replaced, current := Order{At: time.Now().Add(-time.Second)}, Order{At: time.Now()}
	if err := errors.Join(h.Arm(replaced), h.Arm(current)); err != nil {
		t.Fatal(err)
	}
	if restarts(replaced) || !restarts(current) {
		t.Error("the wrong timer restarts the daemon")
	}
	if err := h.Cancel(); err != nil || restarts(current) {
		t.Errorf("the timer of a cancelled switch restarts the daemon (%v)", err)
	}
}

func TestClientIsToldOfAPlannedSwitch(t *testing.T) {
	h := oldHost(t)
	writeFile(t, h.Programs+"/1/minictl", "#!/bin/sh\necho minictl version 1.0.0")
	wantNotice := func(after error, want string) {
		t.Helper()
		var waiting api.SwitchStatus
		if _, err := readJSON(h.waitingFile(), &waiting); errors.Join(after, err) != nil || !strings.Contains(waiting.Notice(), want) {
			t.Errorf("the client says %q (%v), want %q", waiting.Notice(), errors.Join(after, err), want)
		}
	}

	wantNotice(h.Arm(Order{At: time.Date(2099, 3, 1, 14, 30, 0, 0, time.Local)}), "switches at 2099-03-01 14:30:00")
	wantNotice(h.Cancel(), "on all hosts at once")
	writeFile(t, h.clusterDir()+"/cluster.json", `{"self": {"id": "n", "protocol": 7, "version": "1.0.0"}, "nodes": [{"id": "n"}]}`)
	wantNotice(h.Cancel(), "until you run `minictl daemon switch`")
}

func TestNewHostNeedsNoSwitch(t *testing.T) {
	h := Host{DataRoot: t.TempDir(), Version: "2.0.0"}
	wantStart(t, h, nil)
	if trial, err := h.Try(t.Context(), config.Config{}, Order{}); err != nil || trial.Needed || trial.Protocol != node.Protocol {
		t.Errorf("trial: %+v, %v", trial, err)
	}
}

func TestNewerDataIsNotConverted(t *testing.T) {
	h := oldHost(t)
	writeFile(t, h.releaseFile(), fmt.Sprintf(`{"protocol": %d, "version": "3.0.0"}`, node.Protocol+1))
	wantStart(t, h, ErrNotSwitched)
	if err := h.Arm(Order{}); err == nil || !strings.Contains(err.Error(), "newer minictl 3.0.0") {
		t.Errorf("arm: %v", err)
	}
}

func TestHoldFindsTheClustersRelease(t *testing.T) {
	h := oldHost(t)
	writeFile(t, h.Programs+"/1/minictl", "#!/bin/sh\necho minictl version 1.5.0")
	if _, err := h.Hold(); err == nil || !strings.Contains(err.Error(), "minictl 1.0.0, whose daemon is no longer in") {
		t.Errorf("without that release: %v", err)
	}

	wanted := h.Programs + "/2/minictl"
	writeFile(t, wanted, "#!/bin/sh\necho minictl version 1.0.0")
	if program, err := h.Hold(); program != wanted {
		t.Errorf("got %q, %v", program, err)
	}

	var waiting api.SwitchStatus
	_, err := readJSON(h.waitingFile(), &waiting)
	if want := (api.SwitchStatus{State: api.SwitchWaiting, Installed: "2.0.0", Version: "1.0.0", Program: wanted}); waiting != want {
		t.Errorf("the client is told %+v, %v", waiting, err)
	}
}

func TestHoldLetsOnlyTheGroupReachTheProgram(t *testing.T) {
	group, err := user.LookupGroupId(strconv.Itoa(os.Getgid()))
	if err != nil {
		t.Skip(err)
	}

	for before, want := range map[os.FileMode]os.FileMode{0o700: 0o710, 0o711: 0o711, 0o750: 0o750} {
		h := oldHost(t)
		h.Group = group.Name
		parent := t.TempDir()
		h.Programs = parent + "/programs"
		writeFile(t, h.Programs+"/1/minictl", "#!/bin/sh\necho minictl version 1.0.0")
		if err := os.Chmod(parent, before); err != nil {
			t.Fatal(err)
		}

		if _, err := h.Hold(); err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(parent); err != nil || info.Mode().Perm() != want {
			t.Errorf("a directory with the mode %o is now %v (%v), want %o", before, info, err, want)
		}
	}
}

func TestProgramsGoOnlyWhenTheDataHasMovedOn(t *testing.T) {
	h := Host{DataRoot: t.TempDir(), Programs: t.TempDir(), Version: "1.0.0"}
	writeFile(t, h.Programs+"/1/minictl", "#!/bin/sh\necho minictl version 1.0.0")
	writeFile(t, h.Programs+"/2/minictl", "#!/bin/sh\necho minictl version 1.0.1")

	for _, start := range []struct{ version, want string }{{"1.0.0", "[d 1/ d 2/]"}, {"1.0.0", "[d 1/ d 2/]"}, {"1.0.1", "[d 2/]"}} {
		h.Version = start.version
		daemon, err := h.Start(slog.New(slog.DiscardHandler))
		db, openErr := state.Open(h.stateFile())
		if err := errors.Join(err, openErr); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(daemon.MigrateFiles(t.Context(), db, config.Config{}), db.Close()); err != nil {
			t.Fatal(err)
		}
		if entries, _ := os.ReadDir(h.Programs); fmt.Sprint(entries) != start.want {
			t.Errorf("after a start of %s: %v, want %s", start.version, entries, start.want)
		}
	}
}

func TestEarlierReleaseMayBeUpgradedAfterACancelledSwitch(t *testing.T) {
	h := oldHost(t)
	if err := errors.Join(h.Arm(Order{}), h.Cancel()); err != nil {
		t.Fatal(err)
	}
	writeFile(t, h.clusterDir()+"/cluster.json", `{"self": {"id": "n", "protocol": 7, "version": "1.1.0"}}`)
	if got := statusOf(t, h).Version; got != "1.1.0" {
		t.Errorf("the data belongs to %s", got)
	}
}

func TestProgramRunsWithoutTheRightToExecute(t *testing.T) {
	program := t.TempDir() + "/minictl"
	echo, err := os.ReadFile("/bin/echo")
	if err := errors.Join(err, os.WriteFile(program, echo, 0o600)); err != nil {
		t.Fatal(err)
	}
	if versionOf(program) == "" {
		t.Error("it has printed nothing")
	}
}

func TestTrialLeavesNothing(t *testing.T) {
	h := oldHost(t)
	trial, err := h.Try(t.Context(), config.Config{}, Order{})
	if err != nil || !trial.Needed || len(trial.HostChanges) != 1 || !strings.Contains(trial.HostChanges[0], "cannot go back") {
		t.Errorf("trial: %+v, %v", trial, err)
	}
	if entries, _ := os.ReadDir(h.DataRoot); len(entries) != 1 {
		t.Errorf("the data root has %v", entries)
	}

	writeFile(t, h.stateFile(), "damaged")
	if _, err := h.Try(t.Context(), config.Config{}, Order{}); err == nil {
		t.Error("the trial passes with a damaged state.db")
	}
}

func TestTrialNamesSettingsThatBarTheWayBack(t *testing.T) {
	h := oldHost(t)
	writeFile(t, h.Programs+"/1/minictl", "#!/bin/sh\n[ $1 = --version ] && echo minictl version 1.0.0 || ! grep new-key $4")
	cfg := config.Config{File: t.TempDir() + "/daemon.json"}
	for settings, want := range map[string]int{`{"debug": true}`: 0, `{"new-key": true}`: 1} {
		writeFile(t, cfg.File, settings)
		if trial, err := h.Try(t.Context(), cfg, Order{}); err != nil || len(trial.HostChanges) != want {
			t.Errorf("%s: %+v, %v", settings, trial, err)
		}
	}
}

func TestCheckWithout(t *testing.T) {
	h := oldHost(t)
	if err := h.CheckWithout([]string{"a"}); err != nil {
		t.Error(err)
	}
	if h.CheckWithout([]string{"a", "typo"}) == nil {
		t.Error("an unknown host can be left out")
	}
}
