package e2e

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// phrase runs a command of minictl that takes a passphrase.
func phrase(t *testing.T, h *lab.Host, text string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	bin, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}
	return h.RunInput(t.Context(), text+"\n", append([]string{bin}, args...)...)
}

// TestBackup destroys a host's cluster state and restores it, including services and secrets. Its containers start
// again, and the other host rejoins on command while its containers keep running.
func TestBackup(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	h1.MustMinictl("network", "create", "-d", "overlay", "ov_net1")
	h1.MustMinictl("run", "-d", "--name", "bbox1", "--network", "ov_net1", "busybox", "sleep", "600")
	h2.MustMinictl("run", "-d", "--name", "bbox2", "--network", "ov_net1", "busybox", "sleep", "600")
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("s3cret"), 0o600); err != nil {
		t.Fatal(err)
	}

	h1.MustDocker("secret", "create", "password", secret)
	h1.MustDocker("service", "create", "--quiet", "--name", "web", "--replicas", "2", "--secret", "password", "busybox", "sleep", "600")
	file := filepath.Join(h1.Dir(), "cluster.age")
	if _, errOut, code := phrase(t, h1, "correct horse", "cluster", "backup", file); code != 0 {
		t.Fatalf("backup: %s", errOut)
	}

	h2.MustMinictl("run", "-d", "--name", "later2", "--network", "ov_net1", "busybox", "sleep", "600")
	h1.MustMinictl("network", "create", "-d", "overlay", "ov_net2")
	wantMatch(t, "backup of a fresh host", refusedBackup(t, h1, file), `minictl cluster leave`)

	h1.Halt()
	if err := os.RemoveAll(filepath.Join(h1.Dir(), "data", "cluster")); err != nil {
		t.Fatal(err)
	}

	h1.Boot()
	h1.RestartDaemon()
	if _, errOut, code := phrase(t, h1, "wrong horse", "cluster", "restore", file); code != 1 || !strings.Contains(errOut, "the passphrase is wrong") {
		t.Errorf("wrong passphrase: code %d, %s", code, errOut)
	}

	// The real restore would be refused if the dry run had made this host a member.
	plan, _, _ := phrase(t, h1, "correct horse", "cluster", "restore", "--dry-run", file)
	wantMatch(t, "the dry run", plan, `(?s)becomes node host1 .* ago.*rejoin: host2.*nothing was changed`)

	out, errOut, code := phrase(t, h1, "correct horse", "cluster", "restore", file)
	if code != 0 {
		t.Fatalf("restore: %s", errOut)
	}

	wantMatch(t, "restore", out, `(?s)This host is node host1 .*Missing: host2\. .*minictl cluster accept host2.*minictl cluster rejoin.*minictl cluster ca rotate`)
	h1.MustMinictl("start", "bbox1")

	// Addresses that host2 has allocated since are not known here yet.
	wantMatch(t, "an address from the middle", addressOf(h1, "bbox1"), inTheMiddle)
	says(t, l, h2, "minictl cluster rejoin")

	// It may have been removed after the backup was made.
	if _, errOut, code := h2.Minictl("cluster", "rejoin", "-f"); code != 1 || !strings.Contains(errOut, "run `minictl cluster accept host2` on host1") {
		t.Errorf("rejoin of a host that nobody has accepted: %d, %s", code, errOut)
	}

	h1.MustMinictl("cluster", "accept", "host2")
	h2.MustMinictl("cluster", "rejoin", "-f")
	oneCluster(t, l, h1, h2)
	reaches(t, l, h1, "bbox1", "bbox2", "later2")
	reaches(t, l, h2, "later2", "bbox1", "bbox2")
	wantUniqueAddresses(t, l, 3, h1, h2)
	whole(t, l, 8, 3, h1, h2)

	l.Eventually(soon, func() error {
		for _, h := range []*lab.Host{h1, h2} {
			ids := replicas(h)
			if len(ids) != 1 {
				return errf("%s runs %d replicas: %s", h.Name(), len(ids), h1.MustDocker("service", "ps", "web"))
			}
			if got, errOut, _ := h.Minictl("exec", ids[0], "cat", "/run/secrets/password"); got != "s3cret" {
				return errf("%s: the secret is %q: %s", h.Name(), got, errOut)
			}
		}
		return nil
	})

	l.Eventually(soon, func() error { // made after the backup, and known to h2 alone
		if out := h1.MustMinictl("network", "ls", "-q", "--filter", "name=ov_net2"); strings.TrimSpace(out) == "" {
			return errf("ov_net2 is lost")
		}
		return nil
	})
}

// refusedBackup tries to restore a member.
func refusedBackup(t *testing.T, h *lab.Host, file string) string {
	t.Helper()
	_, errOut, code := phrase(t, h, "correct horse", "cluster", "restore", file)
	if code != 1 {
		t.Errorf("restore of a member: code %d", code)
	}
	return errOut
}

// TestRevoke removes a running host by force, rotates the keys that it knew, and admits it again as a new node.
func TestRevoke(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	h3 := start(t, l, "host3")
	token := joinArgs(t, h1)
	h3.MustMinictl(append(token, "192.168.66.11")...)
	h1.MustMinictl("network", "create", "-d", "overlay", "ov_net1")

	for h, name := range map[*lab.Host]string{h1: "bbox1", h2: "bbox2", h3: "bbox3"} {
		h.MustMinictl("run", "-d", "--name", name, "--network", "ov_net1", "busybox", "sleep", "600")
	}

	reaches(t, l, h3, "bbox3", "bbox1", "bbox2")
	target := addressOf(h1, "bbox1")
	h2.MustMinictl("node", "rm", "--force", "host3")
	h1.MustMinictl("cluster", "ca", "rotate")
	oneCluster(t, l, h1, h2)
	reaches(t, l, h1, "bbox1", "bbox2")
	reaches(t, l, h2, "bbox2", "bbox1")
	if out, _, code := h3.Minictl("exec", "bbox3", "ping", "-c", "1", "-W", "1", target); code == 0 {
		t.Errorf("a packet of the removed host got in: %s", out)
	}

	says(t, l, h3, "not a member of this cluster, or no longer: run `minictl cluster leave --force`")
	h3.MustMinictl("cluster", "leave", "--force")
	h3.MustMinictl("rm", "-f", "bbox3")
	fails(t, h3, 1, `minictl cluster token`, append(token, "192.168.66.11")...)
	h3.MustMinictl(append(joinArgs(t, h2), "192.168.66.12")...)
	oneCluster(t, l, h1, h2, h3)
	h3.MustMinictl("run", "-d", "--name", "again3", "--network", "ov_net1", "busybox", "sleep", "600")
	reaches(t, l, h3, "again3", "bbox1", "bbox2")
}

// TestAddressChanges changes host addresses, with and without running daemons. Names, packets and raft follow. A clone
// of a host's disk is refused until it gets its own identity.
func TestAddressChanges(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	h1.MustMinictl("network", "create", "-d", "overlay", "ov_net1")

	for i, h := range []*lab.Host{h1, h2} {
		h.MustMinictl("run", "-d", "--name", "bbox"+itoa(i+1), "--network", "ov_net1", "busybox", "sleep", "3600")
	}

	// The interfaces are noted a moment after the addresses are taken.
	noted := func(h *lab.Host) {
		l.Eventually(soon, func() error {
			b, err := os.ReadFile(filepath.Join(h.Dir(), "data", "cluster", "cluster.json"))
			if err != nil || !strings.Contains(string(b), `"eth0"`) {
				return errf("%s has not noted its interface: %v", h.Name(), err)
			}
			return nil
		})
	}

	follows := func(h *lab.Host, addr string) {
		t.Helper()
		for _, x := range []*lab.Host{h1, h2} {
			l.Eventually(soon, func() error {
				if out := x.MustMinictl("cluster", "status"); !strings.Contains(out, addr+":7946") {
					return errf("%s: %s", x.Name(), out)
				}
				return nil
			})
		}
		oneCluster(t, l, h1, h2) // any earlier, the hosts may not have noticed the change
		reaches(t, l, h1, "bbox1", "bbox2")
		reaches(t, l, h2, "bbox2", "bbox1")
		// The status may name the leader from before the change, which raft is only about to give up and find again.
		l.Eventually(soon, func() error { return acceptsChanges(h) })
		h.MustMinictl("network", "create", "-d", "overlay", "n-"+addr)
	}

	noted(h1)
	noted(h2)
	h2.Renumber(netip.MustParseAddr("192.168.66.52"))
	follows(h2, "192.168.66.52")
	h1.Renumber(netip.MustParseAddr("192.168.66.51"))
	follows(h1, "192.168.66.51")
	noted(h2)
	h2.StopDaemon()
	h2.Renumber(netip.MustParseAddr("192.168.66.12"))
	h2.RestartDaemon()
	follows(h2, "192.168.66.12")

	copied := l.Host("host3")
	noted(h2)
	// The daemon stands still meanwhile, as for a snapshot of its disk: it would rename files, and write to those being read.
	if err := errors.Join(
		h2.Running().Signal(syscall.SIGSTOP),
		os.CopyFS(filepath.Join(copied.Dir(), "data", "cluster"), os.DirFS(filepath.Join(h2.Dir(), "data", "cluster"))),
		h2.Running().Signal(syscall.SIGCONT),
	); err != nil {
		t.Fatal(err)
	}
	copied.Daemon()
	says(t, l, copied, "This machine is a copy of host2")
	oneCluster(t, l, h1, h2)
	reaches(t, l, h1, "bbox1", "bbox2")
	diagnosis, _, _ := copied.Minictl("doctor")
	wantMatch(t, "doctor on the copy", diagnosis, `(?s)is a copy of host2.*cluster leave\n$`)
	copied.MustMinictl("cluster", "leave")
	copied.MustMinictl(append(joinArgs(t, h1), "192.168.66.51")...)
	oneCluster(t, l, h1, h2, copied)
}
