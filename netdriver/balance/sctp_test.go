//go:build sctp

package balance

import (
	"fmt"
	"testing"

	"golang.org/x/sys/unix"
)

// Few kernels of build machines have SCTP; that of the emulated machine has it (testing/machine).
func TestSCTP(t *testing.T) {
	l := newLab(t)
	client, r1 := l.hosts[0], l.replicas[0]
	var server int
	r1.Do(t, func() (err error) {
		if server, err = unix.Socket(unix.AF_INET, unix.SOCK_STREAM, unix.IPPROTO_SCTP); err != nil {
			return fmt.Errorf("socket: %w", err)
		}
		if err := unix.Bind(server, &unix.SockaddrInet4{Port: 81}); err != nil {
			return err
		}
		return unix.Listen(server, 1)
	})
	defer unix.Close(server)

	l.lead(client, r1)
	client.Do(t, func() error {
		s, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, unix.IPPROTO_SCTP)
		if err != nil {
			return err
		}
		defer unix.Close(s)
		if err := unix.SetsockoptTimeval(s, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &unix.Timeval{Sec: 5}); err != nil {
			return err
		}
		return unix.Connect(s, &unix.SockaddrInet4{Port: 81, Addr: l.v4.As4()})
	})
}
