package tcpabort

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sockets"
)

// unsentStates are the states of a closed socket whose FIN has not been acknowledged.
var unsentStates = []nl.TCPState{nl.FinWait1, nl.Closing, nl.LastAck}

// Unsent returns the closed sockets of the sandbox at path whose data the peer has not acknowledged. The kernel goes on sending
// such data after the program has exited.
func (Kernel) Unsent(path string) (unsent []nl.TCPSocket, err error) {
	err = nl.Enter(path, func() error {
		unsent, err = findUnsent()
		return err
	})
	return unsent, err
}

// ResetUnsent resets the connections that Unsent returns, so that their peers do not wait for the rest. It does nothing on a
// kernel that cannot destroy closed sockets.
func (k Kernel) ResetUnsent(path string) error {
	return nl.Enter(path, func() error {
		unsent, err := findUnsent()
		if err != nil {
			return err
		}
		if err := k.destroy(unsent); !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
		return nil
	})
}

// CanResetUnsent reports whether the kernel is recent enough for ResetUnsent. Before Linux 6.11, destroying a closed socket
// sends no reset and only empties the socket's queue. Its timers then stop, so it stays for good, and its namespace with it.
func CanResetUnsent() bool {
	var name unix.Utsname
	_ = unix.Uname(&name) // fails only for a bad address
	return isAtLeast(unix.ByteSliceToString(name.Release[:]), 6, 11)
}

func isAtLeast(release string, major, minor int) bool {
	version := make([]int, 2)
	_, err := fmt.Sscanf(release, "%d.%d", &version[0], &version[1])
	return err == nil && slices.Compare(version, []int{major, minor}) >= 0
}

// findUnsent is Unsent for the calling thread's namespace.
func findUnsent() ([]nl.TCPSocket, error) {
	if sockets.HasNoConnection(sockets.Here) {
		return nil, nil
	}

	closed, err := nl.TCPSockets(unsentStates...)
	return slices.DeleteFunc(closed, func(s nl.TCPSocket) bool {
		const fin = 1 // counts as a byte, but is no data
		return s.Queued-s.Unread <= fin || s.Remote.Addr().IsLoopback()
	}), err
}
