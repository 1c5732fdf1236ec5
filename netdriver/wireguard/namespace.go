package wireguard

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// namespace is the device's network namespace. It is mounted twice, so that it can be restored after `ip netns delete`.
// With one mount, open sockets would keep the deleted namespace alive, and its device would hold the UDP port.
type namespace struct {
	path   string // the mount that other packages and tools use
	anchor string // the backup mount, in a private directory
}

// ensure mounts the namespace in both places. It reports whether it made the namespace, or restored one mount from the
// other. sandbox.Exists is true only if a namespace is mounted at the path.
func (n namespace) ensure(ctx context.Context) (made, restored bool, err error) {
	if sandbox.Exists(n.anchor) && sameFile(n.anchor, n.path) {
		return false, false, nil
	}

	if err := os.MkdirAll(filepath.Dir(n.anchor), 0o700); err != nil {
		return false, false, err
	}
	if err := os.MkdirAll(filepath.Dir(n.path), 0o755); err != nil {
		return false, false, err
	}

	switch {
	case sandbox.Exists(n.anchor):
		return false, true, mount(n.anchor, n.path)
	case sandbox.Exists(n.path):
		return false, true, mount(n.path, n.anchor)
	}

	if _, err := sandbox.Create(ctx, n.anchor); err != nil {
		return false, false, err
	}
	return true, false, mount(n.anchor, n.path)
}

func sameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// mount bind-mounts a namespace at another path, replacing any file or mount there.
func mount(from, to string) error {
	if err := sandbox.Remove(to); err != nil {
		return err
	}
	if err := os.WriteFile(to, nil, 0o444); err != nil {
		return err
	}
	if err := unix.Mount(from, to, "", unix.MS_BIND, ""); err != nil {
		return errors.Join(fmt.Errorf("mount the network namespace at %s: %w", to, err), os.Remove(to))
	}
	return nil
}

// remove removes the namespace. It deletes the device first, which frees the port even if a socket keeps the namespace alive.
func (n namespace) remove() error {
	for _, path := range []string{n.anchor, n.path} {
		if sandbox.Exists(path) {
			if err := deleteDevice(path); err != nil {
				return err
			}
		}
		if err := sandbox.Remove(path); err != nil {
			return err
		}
	}
	return nil
}

func deleteDevice(path string) error {
	in, err := nl.At(path)
	if err != nil {
		return err
	}
	defer in.Close()
	return in.DeleteMatching(isTunnel)
}
