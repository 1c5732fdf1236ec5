package e2e

import (
	"path/filepath"
	"runtime"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestArchives sets up and upgrades servers with nothing but one unpacked archive of make release.
func TestArchives(t *testing.T) {
	tier.Release(t, "test-archives")
	release, err := filepath.Abs("../../bin/release")
	if err != nil {
		t.Fatal(err)
	}
	l := lab.New(t)
	l.UseDisks()
	first, other := l.PublicHost("first"), l.PublicHost("other")
	s := bareServers(t, l, l.Client("laptop"), first, other)

	unpack := func(script string) (dir string) {
		dir = t.TempDir()
		s.laptop.MustRun("env", "-C", dir, "RELEASE="+release, "sh", "-ec", script)
		return dir
	}
	s.laptop.MustRun("env", "-C", release, "sha256sum", "--check", "--quiet", "SHA256SUMS")
	linux := filepath.Join(unpack(`tar -xf "$RELEASE"/minictl_*_linux_`+runtime.GOARCH+`.tar.gz`), "bin/minictl")

	s.client = linux
	s.want(t, 0, `first started a new, encrypted cluster.*Nothing is wrong`, "node", "add", sshTo(first))
	s.nextBuild(t, `Upgrading first`, first)
	s.client = linux
	s.want(t, 0, `Upgrading first`, "cluster", "upgrade")
	first.MustRun("cmp", linux, "/usr/local/bin/minictl")

	// A client is its own program for its own processor. So only a server with the other one shows what an archive carries.
	machine := map[string]string{"amd64": "aarch64", "arm64": "x86_64"}[runtime.GOARCH]
	other.MustRun("sh", "-ec", `printf '#!/bin/sh\n/usr/bin/uname "$@" | sed s/%s/%s/\n' "$(uname -m)" "$0" >/usr/local/bin/uname
		chmod +x /usr/local/bin/uname`, machine)
	wantProgram := func(code int, pattern, client string) {
		t.Helper()
		s.client = client
		s.want(t, code, pattern, "node", "add", "--dry-run", sshTo(other))
	}
	wantProgram(0, `install minictl`, linux)
	wantProgram(1, `has no program for Linux on`, filepath.Join(unpack("cp "+linux+" ."), "minictl"))

	// The clients for other systems cannot run here, so the one for Linux takes their place.
	for _, script := range []string{
		`tar -xf "$RELEASE"/minictl_*_darwin_amd64.tar.gz`,
		`tar -xf "$RELEASE"/minictl_*_darwin_arm64.tar.gz`,
		`unzip -q "$RELEASE"/minictl_*_windows_amd64.zip`,
	} {
		dir := unpack(script + " && cmp linux_" + runtime.GOARCH + "/minictl " + linux + " && cp " + linux + " minictl")
		wantProgram(0, `install minictl`, filepath.Join(dir, "minictl"))
	}
}
