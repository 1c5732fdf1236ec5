package userspace

import (
	"fmt"
	"net"
	"os"
	"runtime/debug"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/device"
)

// memoryLimit is where the garbage collector starts to work harder.
const memoryLimit = 192 << 20

// Main is the entry point of the wireguard-go process. If os.Args[0] is Program, the program must call Main and exit
// with its result.
func Main() int {
	if err := serve(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// serve runs the device until its link is deleted. The fd constants are descriptors inherited from the daemon: a lock
// file, the control socket, the TUN device, and a socket in the TUN device's network namespace.
func serve() error {
	// The daemon finds this process's PID by asking who holds the lock.
	if err := unix.FcntlFlock(fdLock, unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err != nil {
		return fmt.Errorf("take the lock: %w", err)
	}

	_ = os.WriteFile("/proc/self/comm", []byte(Program), 0) // top would show "exe"
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)        // a core file would hold the key
	debug.SetMemoryLimit(memoryLimit)

	listener, err := net.FileListener(os.NewFile(fdListener, socketFile))
	if err != nil {
		return err
	}

	link, err := openLink(fdTun, fdInside)
	if err != nil {
		return err
	}

	// The link and the sockets share the counts of queued packets, so each stops reading when the other falls behind.
	udp := &sockets{sending: &link.sending, receiving: &link.receiving}
	dev := device.NewDevice(link, udp, device.NewLogger(device.LogLevelSilent, ""))
	if err := dev.Up(); err != nil {
		return err
	}

	failed := make(chan error, 1)
	go func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				failed <- err
				return
			}
			// The link is not monitored, so check for a new MTU whenever the daemon connects.
			link.checkMTU()
			go dev.IpcHandle(c)
		}
	}()

	select {
	case <-dev.Wait():
		return nil
	case err := <-failed:
		return err
	}
}
