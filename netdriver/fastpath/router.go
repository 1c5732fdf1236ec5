package fastpath

import (
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// BPF cannot clear the kernel's tunnel flags on a decapsulated packet. A TCP socket ignores the flags, but a network
// card that segments the packet does not. So containers that forward packets, such as a VPN, receive by the usual path.

// excludeRouters looks for containers that have begun to forward. Large networks are checked less often. h.mu must be held.
func (h *Host) excludeRouters(nw *network) error {
	const perPort = 20 * time.Millisecond
	if time.Since(nw.routersChecked) < time.Second+time.Duration(len(nw.isRouter))*perPort {
		return nil
	}
	nw.routersChecked = time.Now()

	hasChanged := false
	for port, isRouter := range nw.isRouter {
		if !isRouter && hasForwarded(port.Sandbox) {
			nw.isRouter[port] = true
			hasChanged = true
		}
	}
	if !hasChanged {
		return nil
	}
	return h.writeEntries(nw)
}

// hasForwarded reports whether a namespace has ever forwarded an IPv4 packet, or cannot be asked.
func hasForwarded(namespace string) bool {
	var counters procfs.ProcSnmp
	err := nl.Enter(namespace, func() error {
		thread, err := procfs.NewProc(unix.Gettid())
		if err == nil {
			counters, err = thread.Snmp()
		}
		return err
	})
	return err != nil || counters.ForwDatagrams == nil || *counters.ForwDatagrams != 0
}
