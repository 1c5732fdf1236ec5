package daemon

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// This file has the sockets that systemd passes to the daemon (sd_listen_fds(3)). Their descriptors stay open as long as the process
// lives, because a host that goes back after a failed switch executes the previous release's daemon, which needs them too.

const firstPassedSocket = 3

func socketVariables() []string { return []string{"LISTEN_PID", "LISTEN_FDS", "LISTEN_FDNAMES"} }

// countPassedSockets returns how many sockets the environment announces to this process.
func countPassedSockets() int {
	if os.Getenv("LISTEN_PID") != strconv.Itoa(os.Getpid()) {
		return 0
	}
	count, _ := strconv.Atoi(os.Getenv("LISTEN_FDS")) // anything but a number announces none
	return count
}

// takePassedSockets returns the stream sockets by name, and hides all sockets from the daemon's children.
func takePassedSockets() (map[string][]net.Listener, error) {
	count := countPassedSockets()
	names := strings.Split(os.Getenv("LISTEN_FDNAMES"), ":")
	for _, variable := range socketVariables() {
		_ = os.Unsetenv(variable) // it cannot fail on Linux
	}

	byName := map[string][]net.Listener{}
	for i := range count {
		unix.CloseOnExec(firstPassedSocket + i)
		fd, err := unix.FcntlInt(uintptr(firstPassedSocket+i), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return nil, fmt.Errorf("take over socket %d from systemd: %w", firstPassedSocket+i, err)
		}

		var name string
		if i < len(names) {
			name = names[i]
		}
		file := os.NewFile(uintptr(fd), name)
		if l, err := net.FileListener(file); err == nil { // or it is no stream socket
			byName[name] = append(byName[name], l)
		}
		_ = file.Close()
	}
	return byName, nil
}

// passSocketsOn undoes takePassedSockets for the program that this process executes next.
func passSocketsOn() {
	atStart, _ := os.ReadFile("/proc/self/environ") // without it that program fails, and systemd starts it again
	for entry := range strings.SplitSeq(string(atStart), "\x00") {
		if name, value, _ := strings.Cut(entry, "="); slices.Contains(socketVariables(), name) {
			_ = os.Setenv(name, value)
		}
	}

	for i := range countPassedSockets() {
		_, _ = unix.FcntlInt(uintptr(firstPassedSocket+i), unix.F_SETFD, 0)
	}
}
