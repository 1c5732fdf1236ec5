package tcpabort

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// disconnect ends connections on a kernel that cannot destroy sockets through netlink (SOCK_DESTROY). sandbox is the
// path of a container's network namespace. disconnect duplicates the sockets' descriptors from the processes in that
// namespace with pidfd_getfd(2).
func disconnect(sandbox string, sockets []nl.TCPSocket) error {
	namespace, err := os.Stat(sandbox)
	if err != nil {
		return err
	}
	processes, err := os.ReadDir("/proc")
	if err != nil {
		return err
	}

	byLink := map[string]nl.TCPSocket{}
	for _, s := range sockets {
		byLink[fmt.Sprintf("socket:[%d]", s.Inode)] = s
	}

	var errs []error
	for _, process := range processes {
		pid, err := strconv.Atoi(process.Name())
		if err != nil {
			continue
		}
		if own, err := os.Stat(fmt.Sprintf("/proc/%d/ns/net", pid)); err == nil && os.SameFile(own, namespace) {
			errs = append(errs, disconnectProcess(pid, byLink))
		}
	}
	return errors.Join(errs...)
}

// disconnectProcess ends one process's connections. The keys of byLink are the targets of the links in /proc/PID/fd.
func disconnectProcess(pid int, byLink map[string]nl.TCPSocket) error {
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
	for _, path := range descriptors {
		link, _ := os.Readlink(path) // the process may have closed it
		socket, isStale := byLink[link]
		number, err := strconv.Atoi(filepath.Base(path))
		if !isStale || err != nil {
			continue
		}

		err = disconnectDescriptor(pid, number, socket)
		hasEnded := errors.Is(err, unix.ESRCH) || errors.Is(err, unix.EBADF) || errors.Is(err, unix.ENOTCONN)
		if err != nil && !hasEnded {
			return fmt.Errorf("end the connection of process %d to %s: %w", pid, socket.Remote, err)
		}
	}
	return nil
}

func disconnectDescriptor(pid, number int, socket nl.TCPSocket) error {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return err
	}
	defer unix.Close(process)

	fd, err := unix.PidfdGetfd(process, number, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	var stat unix.Stat_t
	if err := unix.Fstat(fd, &stat); err != nil || stat.Ino != uint64(socket.Inode) { // the number may have been reused
		return err
	}

	// Prefer a reset: after a shutdown a reader sees EOF, which is correct only if the peer has sent a FIN. Shutdown is
	// also the fallback, because some kernels refuse a reset while a thread waits on the socket.
	if socket.State != nl.CloseWait && reset(fd) {
		return nil
	}
	return unix.Shutdown(fd, unix.SHUT_RDWR)
}

// reset aborts a socket's connection by connecting the socket to AF_UNSPEC; see connect(2).
func reset(fd int) (ok bool) {
	address := unix.RawSockaddr{Family: unix.AF_UNSPEC}
	_, _, errno := unix.Syscall(unix.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(&address)), unsafe.Sizeof(address))
	return errno == 0
}
