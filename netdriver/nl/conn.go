package nl

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Conn is an rtnetlink socket bound to one network namespace. It is safe for concurrent use from any thread.
type Conn struct {
	h    *netlink.Handle
	path string // of the namespace; empty if opened by Here
}

// Here opens a Conn to the calling thread's namespace.
func Here() (*Conn, error) {
	h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("open rtnetlink socket: %w", err)
	}
	return &Conn{h: h}, nil
}

// At opens a Conn to the namespace at path. It returns ErrNotFound if there is none.
func At(path string) (*Conn, error) {
	var c *Conn
	err := Enter(path, func() (err error) {
		c, err = Here()
		return err
	})
	if err != nil {
		return nil, err
	}
	c.path = path
	return c, nil
}

// With calls fn with a Conn to the calling thread's namespace, and closes the Conn afterwards.
func With(fn func(*Conn) error) error {
	c, err := Here()
	if err != nil {
		return err
	}
	defer c.Close()
	return fn(c)
}

// Close closes the socket.
func (c *Conn) Close() { c.h.Close() }

// Do runs fn on a thread inside the Conn's namespace. If the Conn was opened by Here, fn runs on the calling thread,
// which must be in that namespace.
func (c *Conn) Do(fn func() error) error {
	if c.path == "" {
		return fn()
	}
	return Enter(c.path, fn)
}

// NSID returns the ID that the namespace at path has in the Conn's namespace, or -1. See Link.PeerNS.
func (c *Conn) NSID(path string) (int, error) {
	f, err := openNS(path)
	if err != nil {
		return -1, err
	}
	defer f.Close()
	id, err := c.h.GetNetNsIdByFd(int(f.Fd()))
	if err != nil {
		return -1, fmt.Errorf("look up the id of network namespace %s: %w", path, err)
	}
	return id, nil
}

// dumpTries limits the retries of an interrupted dump, so that constant changes cannot block the caller forever.
const dumpTries = 20

// dump retries list until the kernel completes it without interruption.
func dump[T any](list func() (T, error)) (T, error) {
	for range dumpTries - 1 {
		got, err := list()
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			return got, err
		}
	}
	return list()
}
