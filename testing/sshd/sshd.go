// Package sshd runs OpenSSH's server in a lab, for the tests of its sibling directories. `make test-deps` unpacks it.
package sshd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/need"
)

// Start starts sshd on a host, on its own port, with one key for root. It returns a directory with an ssh wrapper
// that uses that key and ignores the user's configuration.
func Start(t *testing.T, l *lab.Lab, h *lab.Host, port string) (bin string) {
	t.Helper()
	program, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}

	far := t.TempDir()
	if err := os.Symlink(program, filepath.Join(far, "minictl")); err != nil {
		t.Fatal(err)
	}
	return StartAll(t, l, port, far+":"+os.Getenv("PATH"), h)
}

// StartAll is like Start for several hosts, whose sessions find only the programs on path.
func StartAll(t *testing.T, l *lab.Lab, port, path string, hosts ...*lab.Host) (bin string) {
	t.Helper()
	bin = Prepare(t, hosts[0], Config{Program: need.Program(t, "../../bin/sshd/sshd"), Dir: t.TempDir(), Port: port, Path: path})
	for _, h := range hosts {
		Restart(t, l, bin, port, h)
	}
	return bin
}

// Config describes a server and its client.
type Config struct {
	Program       string // the path of sshd
	Dir           string // gets the keys, the configuration and the log
	Port          string
	Path          string // of the sessions
	Socket        string // DOCKER_HOST of the sessions, or "" for minictl's
	ServerOptions string // further lines of sshd_config
	ClientOptions string // further lines of ssh_config
}

// Prepare is like StartAll, but starts no server, and also works outside a test. Restart starts the server on a host.
func Prepare(t lab.TB, h *lab.Host, cfg Config) (bin string) {
	t.Helper()
	server, dir := filepath.Dir(cfg.Program), cfg.Dir
	bin = filepath.Join(dir, "bin")
	write := func(name, text string, mode os.FileMode) {
		t.Helper()
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
			t.Fatalf("sshd: %v", err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), mode); err != nil {
			t.Fatalf("sshd: %v", err)
		}
	}

	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatalf("sshd: %v", err)
	}
	for _, key := range []string{"host", "user"} {
		h.MustRun("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", filepath.Join(dir, key))
	}

	config := fmt.Sprintf("Port %s\nListenAddress ::\nHostKey %s/host\nAuthorizedKeysFile %s/user.pub\n"+
		"StrictModes no\nUsePAM no\nPidFile none\nPermitRootLogin prohibit-password\nPasswordAuthentication no\n"+
		"Subsystem sftp internal-sftp\nSetEnv PATH=%s DOCKER_HOST=unix://%s\n", cfg.Port, dir, dir, cfg.Path, cmp.Or(cfg.Socket, lab.Socket))
	if session := filepath.Join(server, "sshd-session"); exists(session) { // since OpenSSH 9.8 it is of several programs
		config += "SshdSessionPath " + session + "\n"
	}

	if auth := filepath.Join(server, "sshd-auth"); exists(auth) {
		config += "SshdAuthPath " + auth + "\n"
	}

	write("sshd_config", config+cfg.ServerOptions, 0o600)
	// sshd needs its own user and directory, which this machine may lack.
	write("passwd", "root:x:0:0:root:/root:/bin/sh\nsshd:x:100:65534::/run/sshd:/usr/sbin/nologin\n", 0o644)
	script := fmt.Sprintf("mkdir -p /run/sshd && mount --bind %s/passwd /etc/passwd && "+
		"LD_LIBRARY_PATH=%s exec %s/sshd -D -E %s/log -f %s/sshd_config", dir, server, server, dir, dir)
	write("start", script+` "$@"`, 0o600)
	write("ssh_config", fmt.Sprintf("IdentityFile %s/user\nIdentitiesOnly yes\nUserKnownHostsFile %s/known\n"+
		"GlobalKnownHostsFile none\nStrictHostKeyChecking accept-new\n", dir, dir)+cfg.ClientOptions, 0o600)
	write("bin/ssh", "#!/bin/sh\nexec "+strings.TrimSpace(h.MustRun("sh", "-c", "command -v ssh"))+" -F "+dir+"/ssh_config \"$@\"\n", 0o755)
	return bin
}

// Restart starts the server for which Start returned bin on a host that has booted since.
func Restart(t lab.TB, l *lab.Lab, bin, port string, h *lab.Host) {
	t.Helper()
	p := h.Start("unshare", "-m", "sh", "-e", filepath.Join(bin, "../start"), "-o", "ListenAddress="+h.Addr().String()+":"+port)
	l.Eventually(time.Minute, func() error {
		c, err := h.Dial(context.Background(), "tcp", h.Addr().String()+":"+port)
		if err != nil {
			return fmt.Errorf("sshd: %w: %s%s", err, p.Output(), log(bin))
		}
		return c.Close()
	})
}

// Logins returns how many logins the server has accepted for which Start returned bin.
func Logins(bin string) int { return strings.Count(log(bin), "Accepted publickey") }

func log(bin string) string {
	text, _ := os.ReadFile(filepath.Join(bin, "../log")) // there is none before the first line
	return string(text)
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}
