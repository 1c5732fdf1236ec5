package daemon

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/minictl/minictl/cmd/internal/host/config"
)

// lockName is the file in each directory that is locked, and holds the pid of its owner.
const lockName = "daemon.lock"

// dirLock keeps a second daemon out of the same directories. The kernel releases it when the process ends.
type dirLock struct{ files []*os.File }

func acquire(cfg config.Config) (*dirLock, error) {
	ballastOf(cfg).ReleaseIfFull() // even the lock's file needs a block

	l := &dirLock{}
	for _, dir := range []string{cfg.DataRoot, cfg.ExecRoot} {
		if err := notDockers(dir); err != nil {
			return nil, errors.Join(err, l.release())
		}
		if err := os.MkdirAll(dir, 0o711); err != nil {
			return nil, errors.Join(fmt.Errorf("make the daemon's folder: %w", err), l.release())
		}
		f, err := lockFile(filepath.Join(dir, lockName))
		if err != nil {
			return nil, errors.Join(err, l.release())
		}
		l.files = append(l.files, f)
	}
	return l, nil
}

// notDockers refuses docker's own directories, which a copied daemon.json may name. The sweep would remove docker's
// containers.
func notDockers(dir string) error {
	for _, mark := range []string{"engine-id", "network/files", "libnetwork", "runtime-runc"} {
		if _, err := os.Stat(filepath.Join(dir, mark)); err == nil {
			return fmt.Errorf("%s is a folder of docker's daemon (it holds %s), whose containers live there: "+
				"leave data-root and exec-root out, or give folders of minictl's own", dir, mark)
		}
	}
	return nil
}

func lockFile(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}

	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		text, _ := os.ReadFile(path)
		_ = f.Close()
		pid, _ := strconv.Atoi(strings.TrimSpace(string(text))) // 0: it is about to be written
		return nil, &ownedError{pid, filepath.Dir(path)}
	}
	if err == nil {
		err = f.Truncate(0)
	}
	if err == nil {
		_, err = f.WriteAt(fmt.Appendf(nil, "%d\n", os.Getpid()), 0)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
	}
	return f, nil
}

// ownedError names the daemon that holds the lock.
type ownedError struct {
	pid int
	dir string
}

func (e *ownedError) Error() string {
	return fmt.Sprintf("another minictl daemon, pid %d, owns %s: stop it, or give this one its own --data-root and --exec-root", e.pid, e.dir)
}

func (l *dirLock) release() error {
	var errs []error
	for _, f := range l.files {
		errs = append(errs, f.Close())
	}
	return errors.Join(errs...)
}
