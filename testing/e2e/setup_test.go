package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/sshd"
	"github.com/minictl/minictl/testing/tier"
)

// servers are hosts that have only sshd, and a laptop that can log in to them.
type servers struct {
	laptop   *lab.Host
	client   string // the laptop's minictl
	ssh, dir string
}

func newServers(t *testing.T, l *lab.Lab, laptop *lab.Host, hosts ...*lab.Host) *servers {
	t.Helper()
	systemd, err := filepath.Abs("testdata/systemd")
	if err != nil {
		t.Fatal(err)
	}

	for _, h := range hosts {
		prepareServer(t, h)
	}

	ssh := sshd.StartAll(t, l, "22", systemd+":/usr/local/bin:/usr/sbin:/usr/bin", hosts...)
	return &servers{laptop: laptop, client: built(t, "minictl"), ssh: ssh, dir: t.TempDir()}
}

// prepareServer hides this machine's own directories from a host, and gives it what node add would install with apt.
func prepareServer(t *testing.T, h *lab.Host) {
	t.Helper()
	h.MustRun("sh", "-ec", "for d in /usr/local/bin /usr/local/lib /usr/local/share /var/backups; do mount -t tmpfs -o mode=755 none $d; done")
	h.MustRun("sh", "-ec", "mkdir -p /etc/pki/tls/certs; echo none >/etc/pki/tls/certs/ca-bundle.crt")
	installRestic(t, h)
}

// bareServers is newServers for hosts that must not have minictl, although this machine may have its package.
func bareServers(t *testing.T, l *lab.Lab, laptop *lab.Host, hosts ...*lab.Host) *servers {
	t.Helper()
	for _, h := range hosts {
		for _, file := range []string{"/usr/bin/minictl", "/usr/lib/systemd/system/minictl.service"} {
			h.MustRun("sh", "-ec", "[ ! -e $0 ] || mount --bind /dev/null $0", file)
		}
	}
	return newServers(t, l, laptop, hosts...)
}

func (s *servers) command(args ...string) []string {
	return slices.Concat([]string{"env", "PATH=" + s.ssh + ":" + os.Getenv("PATH"), s.client, "--config", s.dir}, args)
}

// want runs the laptop's client, and checks its exit code and all that it prints.
func (s *servers) want(t *testing.T, code int, pattern string, args ...string) string {
	t.Helper()
	out, errs, got := s.laptop.Run(t.Context(), s.command(args...)...)
	t.Logf("minictl %s\n%s%s", strings.Join(args, " "), out, errs)
	if got != code || !regexp.MustCompile("(?s)"+pattern).MatchString(out+errs) {
		t.Fatalf("exit code %d, want %d and %s", got, code, pattern)
	}
	return out + errs
}

func sshTo(h *lab.Host) string { return "ssh://root@" + h.PublicAddr().String() }

// TestSetup makes a cluster of bare hosts from a laptop, and upgrades it.
func TestSetup(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	cloud, second, worker := l.CloudHost("cloud"), l.PublicHost("second"), l.PublicHost("third")
	worker.MustRun("hostname", "second")
	s := bareServers(t, l, l.Client("laptop"), cloud, second, worker)

	s.want(t, 0, `install minictl .* below /usr/local.*encrypted cluster, at `+cloud.PublicAddr().String()+`.*dry run`,
		"node", "add", "--dry-run", sshTo(cloud))
	if left := cloud.MustRun("find", "/usr/local/bin", "/var/lib/minictl", "-type", "f", "!", "-name", "restic"); left != "" {
		t.Errorf("a dry run has left %s", left)
	}

	logins := sshd.Logins(s.ssh)
	s.want(t, 0, `cloud started a new, encrypted cluster.*current context is now cloud.*Nothing is wrong.*With one host`, "node", "add", sshTo(cloud))
	if n := sshd.Logins(s.ssh) - logins; n != 1 {
		t.Errorf("the first host took %d logins, want 1", n)
	}
	cloud.MustRun("test", "-e", "/run/minictl.enabled")
	cloud.MustRun("grep", "-q", "complete .*minictl", "/usr/local/share/bash-completion/completions/minictl")
	cloud.MustRun("grep", "-q", "^github.com/miekg/dns@.*/LICENSE", "/usr/local/share/doc/minictl/THIRD_PARTY_NOTICES")

	// A firewall that doctor can read stops the join, until the user lets it be opened.
	second.MustRun("nft", "table inet own { chain in { type filter hook input priority 0; tcp dport 7946 drop; }; }")
	s.want(t, 1, `minictl is installed there, and in no cluster`, "node", "add", sshTo(second))
	s.want(t, 0, `^cloud\n$`, "node", "ls", "--format", "{{.Hostname}}")
	s.want(t, 0, `Opening the firewall: nft insert.*second joined the cluster as a manager.*Nothing is wrong.*A third manager`,
		"node", "add", "--open-firewall", sshTo(second))
	s.want(t, 0, `second is a member already`, "node", "add", sshTo(second))

	s.want(t, 1, `the cluster has a host named second: .* --name`, "node", "add", "--role", "worker", sshTo(worker))

	// It has the bare program, and a firewall whose cure no manager knows.
	worker.MustRun("cp", s.client, "/usr/local/bin/minictl")
	worker.MustRun("nft", "table inet own { chain through { type filter hook forward priority 0; iifname mini0 drop; }; }")
	s.want(t, 0, `third joined the cluster as a worker.*Opening the firewall: nft insert rule inet own through .*Nothing is wrong`,
		"node", "add", "--role", "worker", "--name", "third", "--open-firewall", sshTo(worker))
	s.want(t, 0, `^cloud voter \(leader\)\nsecond learner\nthird worker\n$`, "--context", "second", "node", "ls", "--format", "{{.Hostname}} {{.Role}}")

	s.want(t, 0, `^[^P]*All 3 hosts run`, "cluster", "upgrade")
	s.upgradeFails(t, l, second)
	s.upgrade(t, cloud, second, worker)
}

// upgradeFails installs a release whose daemon does not start, and takes the way back that it is told.
func (s *servers) upgradeFails(t *testing.T, l *lab.Lab, first *lab.Host) {
	t.Helper()
	release := t.TempDir()
	s.laptop.MustRun("sh", "-ec", `cd "$1" && mkdir -p bin lib/systemd/system
		printf '#!/bin/sh\n[ "$3" != try ] || exec echo {}\n[ "$1" != daemon ] && echo minictl version 99.0.0\n' >bin/minictl && chmod +x bin/minictl
		echo ExecStart=/usr/local/bin/minictl daemon >lib/systemd/system/minictl.service
		tar -czf minictl_99.0.0_linux_$2.tar.gz bin lib && sha256sum minictl_* >SHA256SUMS`, "sh", release, runtime.GOARCH)

	out := s.want(t, 1, `stopped at second: .*Job for minictl.service failed.*To go back`, "cluster", "upgrade", "--from", release)
	if strings.Contains(out, "Upgrading third") {
		t.Error("the upgrade has gone on after a failure")
	}

	back := regexp.MustCompile(`(?m)^    (install .*)$`).FindStringSubmatch(out)[1]
	s.laptop.MustRun(filepath.Join(s.ssh, "ssh"), "root@"+first.PublicAddr().String(), back)
	l.Eventually(patient, func() error {
		if states := s.laptop.MustRun(s.command("node", "ls", "--format", "{{.Status}}")...); states != "Ready\nReady\nReady\n" {
			return errf("after the way back: %s", states)
		}
		return nil
	})
}

// upgrade gives all hosts another build, under running containers.
func (s *servers) upgrade(t *testing.T, hosts ...*lab.Host) {
	t.Helper()
	const state = "{{.State.Running}} {{.State.StartedAt}}"
	var before []string
	for _, h := range hosts {
		h.MustMinictl("load", "-q", "-i", filepath.Join(imageDir(t), "busybox.tar"))
		h.MustMinictl("run", "-d", "--name", "box", "busybox", "sleep", "36000")
		before = append(before, h.MustMinictl("inspect", "-f", state, "box"))
	}

	out := s.nextBuild(t, `Upgrading second.*Upgrading third.*Upgrading cloud.*All 3 hosts run`, hosts...)
	for i, h := range hosts {
		if now := h.MustMinictl("inspect", "-f", state, "box"); now != before[i] {
			t.Errorf("%s: the container was %s and is %s", h.Name(), before[i], now)
		}
	}

	// The backup is one that restore opens. That it then refuses is because the host is a member.
	backup := regexp.MustCompile(`(/var/backups/\S+)\.age on cloud`).FindStringSubmatch(out)[1]
	fails(t, hosts[0], 1, `Error response from daemon: .*cluster`, "cluster", "restore", "--passphrase-file", backup+".passphrase", backup+".age")
}

// nextBuild upgrades the cluster to another build of the client. Each host must then have that, and a new daemon.
func (s *servers) nextBuild(t *testing.T, pattern string, hosts ...*lab.Host) (printed string) {
	t.Helper()
	// If this process wrote the file, a child of it might inherit that and keep it busy.
	next := filepath.Join(t.TempDir(), "minictl")
	s.laptop.MustRun("sh", "-ec", `cp "$0" "$1"; printf '\0' >>"$1"`, s.client, next)
	s.client = next

	var daemons []string
	for _, h := range hosts {
		daemons = append(daemons, h.MustRun("cat", "/var/lib/minictl/daemon.lock"))
	}

	printed = s.want(t, 0, pattern, "cluster", "upgrade")
	for i, h := range hosts {
		h.MustRun("cmp", next, "/usr/local/bin/minictl")
		if h.MustRun("cat", "/var/lib/minictl/daemon.lock") == daemons[i] {
			t.Errorf("%s's daemon was not restarted", h.Name())
		}
	}
	return printed
}

// TestSetupAtHome adds a host that only dials out, from its LAN, and upgrades it with a cloud's host and a witness.
func TestSetupAtHome(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	router := l.Router("router")
	cloud, home, witness := l.PublicHost("cloud"), router.Host("home"), l.PublicHost("witness")
	s := bareServers(t, l, router.Host("laptop"), cloud, home, witness)

	s.want(t, 0, `cloud started`, "node", "add", sshTo(cloud))
	s.want(t, 0, `home joined the cluster as a manager.*only dials out.*Nothing is wrong`, "node", "add", "ssh://root@"+home.Addr().String())

	const byHand = `install "$0" /usr/local/bin
		mkdir -p /usr/local/lib/systemd/system /etc/default
		sed s,@BINDIR@,/usr/local/bin, ../../cmd/packaging/minictl-witness.service >/usr/local/lib/systemd/system/minictl-witness.service
		echo "MINICTL_WITNESS='--join $1 --token $2'" >/etc/default/minictl-witness
		testdata/systemd/systemctl restart minictl-witness`
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}

	token := strings.TrimSpace(s.laptop.MustRun(s.command("cluster", "token", "-q")...))
	witness.MustRun("env", "-C", here, "sh", "-ec", byHand, s.client, cloud.Addr().String(), token)

	const roles = `^cloud voter.*\nhome voter.*\nwitness witness( \(leader\))?\n$`
	voting := func() error {
		if got := s.laptop.MustRun(s.command("node", "ls", "--format", "{{.Hostname}} {{.Role}}")...); !regexp.MustCompile(roles).MatchString(got) {
			return errf("the roles are %s", got)
		}
		return nil
	}
	l.Eventually(patient, voting)

	s.nextBuild(t, `The backup is \S+ on (cloud|home),.*All 3 hosts run`, cloud, home, witness)
	l.Eventually(patient, voting)
}

// TestSetupWithExternalStore adds a worker to a manager whose daemon.json names a store, and upgrades both.
func TestSetupWithExternalStore(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	keys := serve(t, l, "etcd")
	manager, worker := l.Host("manager"), l.Host("worker")
	s := bareServers(t, l, l.Client("laptop"), manager, worker)

	settings := fmt.Sprintf(`{"cluster-store": %q, "cluster-advertise": "eth0"}`, keys.url())
	manager.MustRun("sh", "-ec", `mkdir -p /etc/minictl; echo "$0" >/etc/minictl/daemon.json`, settings)

	s.want(t, 0, `manager is a member already.*current context is now manager`, "node", "add", sshTo(manager))
	s.want(t, 1, `join by its external store`, "node", "add", sshTo(worker))
	s.want(t, 0, `worker joined the cluster as a worker.*Nothing is wrong`, "node", "add", "--role", "worker", sshTo(worker))
	s.nextBuild(t, `All 2 hosts run.*no backup is taken`, manager, worker)
}
