package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOwnUnit(t *testing.T) {
	for lines, want := range map[string]string{
		"0::/system.slice/minictl.service\n":                                       "minictl.service",
		"0::/user.slice/user-0.slice/session-3.scope\n":                            "session-3.scope",
		"0::/user.slice/user-1000.slice/user@1000.service/app.slice/vte-1.scope\n": "user@1000.service",
		"12:pids:/x.service\n1:name=systemd:/system.slice/minictl.service\n0::/\n": "minictl.service",
		"0::/\n": "", "": "", "4:memory:/system.slice/x.service\n": "", "0::/lxc/c1": "",
	} {
		if got := ownUnit(lines); got != want {
			t.Errorf("%q: %q, want %q", lines, got, want)
		}
	}
}

// TestHaltUnit has a program in systemd-run's place write down what it is asked for.
func TestHaltUnit(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	asked := filepath.Join(dir, "asked")
	script := "#!/bin/sh\nprintf '%s\\n' \"$@\" >" + asked + "\n"
	if err := os.WriteFile(filepath.Join(dir, "systemd-run"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}

	args := os.Args
	os.Args = []string{"/usr/bin/minictl", "daemon", "--data-root", `/srv/my "$data"`}
	defer func() { os.Args = args }()
	if err := startHaltUnit(t.Context(), haltUnit("/run/my-minictl"), "/srv/my"); err == nil {
		t.Fatal("no program, no error")
	}
	os.Args[0] = filepath.Join(dir, "systemd-run")
	if err := startHaltUnit(t.Context(), haltUnit("/run/my-minictl"), "/srv/my"); err != nil {
		t.Fatal(err)
	}

	got, err := os.ReadFile(asked)
	if err != nil {
		t.Fatal(err)
	}

	for _, want := range []string{
		`--unit=minictl-containers-run-my\x2dminictl.service`,
		`--property=RequiresMountsFor=/srv/my`,
		`--property=TimeoutStopSec=90`,
		`--property=NotifyAccess=exec`,
		`--property=ExecStop="` + os.Args[0] + `" "daemon" "--data-root" "/srv/my \"$$data\"" --halt`,
	} {
		if !strings.Contains("\n"+string(got), "\n"+want+"\n") {
			t.Errorf("no %s in\n%s", want, got)
		}
	}

	if got := haltUnit(defaultExecRoot); got != "minictl-containers.service" {
		t.Errorf("by default: %s", got)
	}
}
