package cli_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

// startWithLostHost returns a daemon whose host2 is down with the volume pg. host1 is up, and has the login other.
func startWithLostHost(t *testing.T, other string) *clitest.Daemon {
	t.Helper()
	node := func(name, state, login string) string {
		return `{"ID":"` + name + `","Description":{"Hostname":"` + name + `"},"Status":{"State":"` + state + `"},` +
			`"Spec":{"Role":"manager","Availability":"active","Labels":{"io.minictl.ssh":"` + login + `"}}}`
	}
	lost := node("host2", "down", "ssh://root@host2.invalid")
	const plan = `{"Copy":{"Volume":"pg","ID":"111122223333","Host":"host1"},"To":"host1","Home":"host2","HomeDown":true}`

	d := clitest.Start(t)
	d.Handle("GET /nodes", clitest.JSON(200, "["+lost+","+node("host1", "ready", other)+"]"))
	d.Handle("GET /nodes/host2", clitest.JSON(200, lost))
	d.Handle("GET /cluster/status", clitest.JSON(200, `{"Self":"host1"}`))
	d.Handle("POST /copies/restore/plan", clitest.JSON(200, plan))
	d.Handle("POST /backups/restore/plan", clitest.JSON(200, `{"Volume":`+plan+`}`))
	return d
}

func TestRestoreWhileTheLostHostAnswers(t *testing.T) {
	const (
		loggedIn = "exit 0"
		denied   = "echo 'root@host2.invalid: Permission denied (publickey).' >&2; exit 255"
		unknown  = "echo 'Host key verification failed.' >&2; exit 255"
		off      = "echo 'ssh: connect to host host2.invalid port 22: Connection timed out' >&2; exit 255"
	)
	for _, c := range []struct {
		ssh, command, otherLogin string
		isRefused                bool
	}{
		{ssh: loggedIn, command: "volume restore pg --yes", isRefused: true},
		{ssh: loggedIn, command: "backup restore pg --yes", isRefused: true},
		{ssh: denied, command: "volume restore pg --yes", isRefused: true},
		{ssh: unknown, command: "volume restore pg --yes", isRefused: true},
		{ssh: off, command: "volume restore pg --yes"},
		{ssh: loggedIn, command: "volume restore pg --force"},
		{ssh: loggedIn, command: "volume restore pg --yes", otherLogin: "ssh://root@host2.invalid"},
	} {
		bin := t.TempDir()
		if err := os.WriteFile(bin+"/ssh", []byte("#!/bin/sh\n"+c.ssh), 0o700); err != nil {
			t.Fatal(err)
		}
		t.Setenv("PATH", bin)

		d := startWithLostHost(t, c.otherLogin)
		r := clitest.Run(t, d, strings.Fields(c.command)...)
		hasRestored := slices.ContainsFunc(d.Requests(), func(request string) bool { return strings.HasSuffix(request, "/restore") })
		if strings.Contains(r.Err, "still answers at ssh://root@host2.invalid") != c.isRefused || hasRestored == c.isRefused {
			t.Errorf("%+v: %+v after %q", c, r, d.Requests())
		}
	}
}

func TestRestoreOfEverythingWhileAnOldHostAnswers(t *testing.T) {
	for _, c := range []struct {
		ssh, flag, id, login, ip string
		isRehearsal, isRefused   bool
	}{
		{ssh: "exit 0", flag: "--yes", isRefused: true},
		{ssh: "exit 0", flag: "--yes", login: "ssh://root@192.0.2.1:2222", isRefused: true},
		{ssh: "exit 255", flag: "--yes"},
		{ssh: "exit 0", flag: "--force"},
		{ssh: "exit 0", flag: "--yes", isRehearsal: true},
		{ssh: "exit 0", flag: "--yes", login: "ssh://admin@192.0.2.1:22"},
		{ssh: "exit 0", flag: "--yes", ip: "192.0.2.1"},
		{ssh: "exit 0", flag: "--yes", id: "old"},
	} {
		bin := t.TempDir()
		if err := os.WriteFile(bin+"/ssh", []byte("#!/bin/sh\n"+c.ssh), 0o700); err != nil {
			t.Fatal(err)
		}
		t.Setenv("PATH", bin)

		d := clitest.Start(t)
		d.Handle("GET /nodes", clitest.JSON(200, fmt.Sprintf(
			`[{"ID":%q,"Status":{"State":"ready","Addr":%q},"Spec":{"Labels":{"io.minictl.ssh":%q}}}]`, c.id, c.ip, c.login)))
		d.Handle("POST /backups/restore/plan", clitest.JSON(200, fmt.Sprintf(
			`{"Rehearsal":%t,"Lost":[{"ID":"old","Name":"host1","Login":"ssh://root@192.0.2.1"}]}`, c.isRehearsal)))

		r := clitest.Run(t, d, "backup", "restore", c.flag)
		hasRestored := slices.ContainsFunc(d.Requests(), func(request string) bool { return strings.HasSuffix(request, "/restore") })
		if strings.Contains(r.Err, "still answers at ssh://root@192.0.2.1") != c.isRefused || hasRestored == c.isRefused {
			t.Errorf("%+v: %+v after %q", c, r, d.Requests())
		}
	}
}
