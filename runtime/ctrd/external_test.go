package ctrd

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/minictl/minictl/runtime/logs"
	"github.com/minictl/minictl/testing/need"
)

// TestExternal runs on somebody else's containerd: our own server in another
// process and Debian's.
func TestExternal(t *testing.T) {
	t.Run("ours", func(t *testing.T) {
		h := newHost(t)
		t.Cleanup(startDaemon(t, plan{Host: h}))
		testExternal(t, h, filepath.Join(h.Base, "state", "containerd.sock"))
	})

	t.Run("system", func(t *testing.T) {
		h := newHost(t)
		sock, _ := startSystemContainerd(t, h)
		testExternal(t, h, sock)
	})
}

// An upgrade of its package restarts the system's containerd.
func TestExecOutlastsARestartOfContainerd(t *testing.T) {
	h := newHost(t)
	sock, stop := startSystemContainerd(t, h)
	r := startExternal(t, h, sock)
	defer r.Close()

	id, task := create(t, r, h, busybox(t, r), TaskOptions{}, "sleep", "1000")
	if err := task.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	e, err := task.Exec(t.Context(), newID(), proc("sh", "-c", "cat; exit 5"), ExecOptions{Stdin: true, Stdout: true})
	if err != nil {
		t.Fatal(err)
	}
	s := e.Stream()
	if err := e.Start(t.Context()); err != nil {
		t.Fatal(err)
	}

	if err := task.Kill(t.Context(), syscall.SIGCONT, false); err != nil { // runc takes long enough for the wait to reach containerd
		t.Fatal(err)
	}
	stop()
	_, err = io.WriteString(s, "still here\n")
	if err := errors.Join(err, s.CloseWrite()); err != nil {
		t.Error(err)
	}
	startSystemContainerd(t, h)
	if st := waitExit(t, e.Wait()); st.Code != 5 {
		t.Errorf("exit %+v", st)
	}
	if out, _ := demux(t, s); out != "still here\n" {
		t.Errorf("output %q", out)
	}

	if err := e.Delete(t.Context()); err != nil {
		t.Error(err)
	}
	if err := task.Kill(t.Context(), syscall.SIGKILL, false); err != nil {
		t.Error(err)
	}
	waitExit(t, task.Wait())
	if _, err := task.Delete(t.Context()); err != nil {
		t.Error(err)
	}
	if err := r.Remove(t.Context(), id); err != nil {
		t.Error(err)
	}
}

// startSystemContainerd runs Debian's containerd until stop is called or the test ends.
func startSystemContainerd(t *testing.T, h host) (sock string, stop func()) {
	bin := need.Program(t, "../../bin/debian/containerd")

	sock = filepath.Join(h.Base, "c.sock")
	cfg := filepath.Join(h.Base, "config.toml")
	text := fmt.Sprintf("version = 2\nroot = %q\nstate = %q\ndisabled_plugins = [\"io.containerd.grpc.v1.cri\", \"io.containerd.internal.v1.opt\"]\n[grpc]\naddress = %q\n",
		filepath.Join(h.Base, "croot"), filepath.Join(h.Base, "cstate"), sock)
	if err := os.WriteFile(cfg, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command(bin, "-c", cfg, "-l", "warn")
	cmd.Stderr = testWriter{t}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
	})
	t.Cleanup(stop)

	eventually(t, "containerd's socket", func() bool { // the file is there before it listens
		c, err := net.Dial("unix", sock)
		return err == nil && c.Close() == nil
	})
	return sock, stop
}

func startExternal(t *testing.T, h host, sock string) *Runtime {
	cfg := h.config(nil)
	cfg.Root, cfg.State, cfg.SocketDir = filepath.Join(h.Base, "r2"), filepath.Join(h.Base, "s2"), filepath.Join(h.Base, "k")
	cfg.External = sock
	r, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func testExternal(t *testing.T, h host, sock string) {
	r := startExternal(t, h, sock)
	defer r.Close()

	t.Log("containerd", r.Version())
	img := busybox(t, r)
	logDir := filepath.Join(h.Base, "log")
	id, task := create(t, r, h, img, TaskOptions{Log: logs.Config{Dir: logDir}}, "sh", "-c", "echo out; cat /file; exit 7")
	err := r.RootFS(t.Context(), id, func(root string) error {
		return os.WriteFile(filepath.Join(root, "file"), []byte("from outside\n"), 0o644)
	})
	if err != nil {
		t.Errorf("root of a created task: %v", err)
	}

	s, err := task.Attach(t.Context(), AttachOptions{Stdout: true})
	if err != nil {
		t.Fatal(err)
	}

	exit := task.Wait()
	if err := task.Start(t.Context()); err != nil {
		t.Fatal(err)
	}

	if out, _ := demux(t, s); out != "out\nfrom outside\n" {
		t.Errorf("attached %q", out)
	}
	if st := waitExit(t, exit); st.Code != 7 {
		t.Errorf("exit %+v", st)
	}
	if _, err := task.Delete(t.Context()); err != nil {
		t.Error(err)
	}

	if got := logText(t, logDir, logs.Stdout); got != "out\nfrom outside\n" {
		t.Errorf("log %q", got)
	}
	if err := r.Remove(t.Context(), id); err != nil {
		t.Error(err)
	}
}
