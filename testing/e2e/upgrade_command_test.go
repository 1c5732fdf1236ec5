package e2e

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/sshd"
)

// newPackagedUpgrade returns three managers with encryption, which have the older release's package and have joined by hand.
func newPackagedUpgrade(t *testing.T) *upgrade {
	t.Helper()
	w := newReleases(t)
	w.hosts = []*lab.Host{w.l.Host("host1"), w.l.Host("host2"), w.l.Host("host3")}
	w.laptop = w.l.Client("laptop")
	w.installOlderPackage()
	for _, h := range w.hosts {
		w.startService(h, userSettings)
	}

	w.joinManagers("--encrypt")
	return w
}

// userSettings is a daemon.json that differs from the package's.
const userSettings = `{"log-format": "text"}`

// installOlderPackage gives all members the older release and sshd. It starts no daemon.
func (w *upgrade) installOlderPackage() {
	w.t.Helper()
	for _, h := range w.members() {
		h.MustRun(w.absolute("testdata/install-deb.sh"), w.old, w.absolute("../../cmd/packaging"))
	}
	w.servers = newServers(w.t, w.l, w.laptop, w.members()...)

	w.t.Cleanup(func() {
		if !w.t.Failed() {
			return
		}
		for _, h := range w.members() {
			text, _ := os.ReadFile(h.Path("/run/minictl.log")) // a halted host has none
			log := lines(string(text))
			w.t.Logf("the daemon of %s:\n%s", h.Name(), strings.Join(log[max(0, len(log)-100):], "\n"))
		}
	})
}

func (w *upgrade) absolute(file string) string {
	w.t.Helper()
	path, err := filepath.Abs(file)
	if err != nil {
		w.t.Fatal(err)
	}
	return path
}

// withSystemd returns a command line that finds the lab's systemctl.
func (w *upgrade) withSystemd(args ...string) []string {
	return append([]string{"env", "PATH=" + w.absolute("testdata/systemd") + ":" + os.Getenv("PATH")}, args...)
}

// startService starts the installed daemon with a daemon.json, and loads the images.
func (w *upgrade) startService(h *lab.Host, settings string) {
	w.t.Helper()
	h.MustRun("sh", "-c", `echo "$0" >/etc/minictl/daemon.json`, settings)
	h.MustRun(w.withSystemd("systemctl", "restart", "minictl")...)
	loadImages(w.t, h)
}

// packageDir returns a directory with the package that make deb has built, and its checksum.
func (w *upgrade) packageDir() (dir, deb string) {
	w.t.Helper()
	dir, name := w.t.TempDir(), "minictl_"+w.version(w.next)+"_linux_"+runtime.GOARCH+".deb"
	w.laptop.MustRun("env", "-C", dir, "sh", "-ec", `cp "$0" . && sha256sum *.deb >SHA256SUMS`, built(w.t, name))
	return dir, filepath.Join(dir, name)
}

// installByHand installs this release's package. The lab's hosts lack the systemd that its script would ask for the restart.
func (w *upgrade) installByHand(h *lab.Host) {
	w.t.Helper()
	_, deb := w.packageDir()
	h.MustRun("dpkg", "--force-confold", "--install", deb)
	h.MustRun(w.withSystemd("systemctl", "restart", "minictl")...)
}

// boot starts a halted host whose package has the given program. Only its data root has outlived the halt.
func (w *upgrade) boot(h *lab.Host, program string) {
	w.t.Helper()
	h.Boot()
	h.MustRun(w.absolute("testdata/install-deb.sh"), program, w.absolute("../../cmd/packaging"))
	prepareServer(w.t, h)
	sshd.Restart(w.t, w.l, w.servers.ssh, "22", h)
	h.MustRun(w.withSystemd("systemctl", "restart", "minictl")...)
}

// upgradeArgs returns the laptop's arguments for cluster upgrade.
func (w *upgrade) upgradeArgs(more ...string) []string {
	return slices.Concat([]string{"-H", sshTo(w.hosts[0]), "cluster", "upgrade", "--yes"}, more)
}

// clusterUpgrade runs that command on the laptop, and checks its exit code and all that it prints.
func (w *upgrade) clusterUpgrade(code int, pattern string, args ...string) string {
	w.t.Helper()
	return w.servers.want(w.t, code, pattern, w.upgradeArgs(args...)...)
}
