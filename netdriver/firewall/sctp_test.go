//go:build sctp

package firewall

import (
	"errors"
	"net"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// Published SCTP ports lead to containers as the others do. Few kernels of build machines have SCTP; that of the emulated machine
// has it (testing/machine).
func TestSCTP(t *testing.T) {
	l := newLab(t)
	probe, err := sctp()
	l.ok(err)
	l.ok(probe.Close())

	l.ok(nl.Enter(l.path("c1"), func() error {
		f, err := sctp()
		if err != nil {
			return err
		}
		defer f.Close()
		if err := errors.Join(unix.Bind(int(f.Fd()), &unix.SockaddrInet4{Port: 9000}), unix.Listen(int(f.Fd()), 1)); err != nil {
			return err
		}
		ln, err := net.FileListener(f)
		if err == nil {
			t.Cleanup(func() { _ = ln.Close() })
			go echoTCP(ln, "c1")
		}
		return err
	}))
	l.ok(l.fw.SetPorts(t.Context(), "c1", []Port{port("sctp", "", 9001, "172.18.0.2:9000", "br-a")}))

	for _, c := range []struct {
		from, want string
		to         [4]byte
	}{
		{"client", "c1 saw 192.0.2.9", [4]byte{192, 0, 2, 1}},
		{"host", "c1 saw 172.18.0.1", [4]byte{127, 0, 0, 1}},
		{"c2", "c1 saw 172.18.0.1", [4]byte{192, 0, 2, 1}},
	} {
		l.expect(t, c.want, func() string {
			var got string
			err := nl.Enter(l.path(c.from), func() (err error) {
				got, err = askSCTP(&unix.SockaddrInet4{Addr: c.to, Port: 9001})
				return err
			})
			return outcome(got, err)
		})
	}
}

func sctp() (*os.File, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, unix.IPPROTO_SCTP)
	return os.NewFile(uintptr(fd), "sctp"), err
}

func askSCTP(to unix.Sockaddr) (string, error) {
	f, err := sctp()
	if err != nil {
		return "", err
	}
	defer f.Close()

	wait := unix.NsecToTimeval(patience.Nanoseconds())
	if err := unix.SetsockoptTimeval(int(f.Fd()), unix.SOL_SOCKET, unix.SO_SNDTIMEO, &wait); err != nil { // connect keeps to it
		return "", err
	}

	if err := unix.Connect(int(f.Fd()), to); err != nil {
		return "", err
	}

	c, err := net.FileConn(f)
	if err != nil {
		return "", err
	}
	defer c.Close()
	return exchange(c, "sctp")
}
