// Package sockets lists the TCP and UDP sockets of a network namespace. It needs only /proc (proc_net(5)), and no kernel module.
package sockets

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/prometheus/procfs"

	"github.com/minictl/minictl/netdriver/nl"
)

// State is one of linux/tcp_states.h, which UDP uses too.
type State uint64

// The states that are of interest.
const (
	Established State = 1
	Accepting   State = 3 // SYN_RECV
	Flushing    State = 4 // FIN_WAIT1: closed here, and the peer may lack data
	Bound       State = 7 // of UDP, without a peer
	Listening   State = 10

	lastAck State = 9
	closing State = 11
)

// Socket is one socket. Its IPv4 addresses are never mapped to IPv6.
type Socket struct {
	Local, Remote netip.AddrPort
	State         State
	Inode         uint64
	Queued        uint64 // the bytes that the peer has not acknowledged; a FIN counts as one
}

// IsSending reports whether a TCP socket has data that its peer has not acknowledged.
func (s Socket) IsSending() bool {
	if s.State == Flushing || s.State == lastAck || s.State == closing {
		return s.Queued > 1
	}
	return s.State != Listening && s.Queued > 0
}

// Here is the pid that stands for the calling thread.
const Here = -1

// Each calls visit for each socket of proto, "tcp" or "udp", in a process's network namespace. If there is no such process, the
// error is os.ErrNotExist.
func Each(pid int, proto string, visit func(Socket)) error {
	proc, err := open(pid)
	if err != nil {
		return err
	}

	var list4, list6 []Socket
	var err4, err6 error
	switch proto {
	case "tcp":
		list4, err4 = convert(proc.NetTCP())  //nolint:staticcheck // netlink would have to enter the namespace
		list6, err6 = convert(proc.NetTCP6()) //nolint:staticcheck // likewise
	case "udp":
		list4, err4 = convert(proc.NetUDP())
		list6, err6 = convert(proc.NetUDP6())
	default:
		return fmt.Errorf("list the sockets of %s: %w", proto, errors.ErrUnsupported)
	}
	if errors.Is(err6, fs.ErrNotExist) {
		err6 = nil // a kernel without IPv6
	}

	for _, s := range append(list4, list6...) {
		visit(s)
	}
	return errors.Join(err4, err6)
}

func convert[List procfs.NetTCP | procfs.NetUDP](list List, err error) (all []Socket, _ error) {
	for _, line := range list {
		all = append(all, Socket{
			Local:  addrPort(line.LocalAddr, line.LocalPort),
			Remote: addrPort(line.RemAddr, line.RemPort),
			State:  State(line.St),
			Inode:  line.Inode,
			Queued: line.TxQueue,
		})
	}
	return all, err
}

func addrPort(ip net.IP, port uint64) netip.AddrPort {
	addr, _ := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(addr.Unmap(), uint16(port)) //nolint:gosec // a port has 16 bits
}

// Counts returns the numbers of sockets in a process's network namespace, by protocols such as "TCP" and "TCP6". Those in
// TIME_WAIT do not count. Unlike Each, it does not search the sockets of the whole host. The result is empty if it cannot tell.
func Counts(pid int) map[string]int {
	proc, err := open(pid)
	if err != nil {
		return nil
	}

	counts := map[string]int{}
	for _, read := range []func() (*procfs.NetSockstat, error){proc.NetSockstat, proc.NetSockstat6} {
		stat, err := read()
		if err != nil {
			continue // a kernel without IPv6 lacks the second
		}
		for _, protocol := range stat.Protocols {
			counts[protocol.Protocol] = protocol.InUse // the other fields count the whole host
		}
	}
	return counts
}

// HasNeverConnected reports whether a process's network namespace is known to have neither opened nor accepted a TCP connection.
// Like Counts, it does not search the sockets of the whole host.
func HasNeverConnected(pid int) bool {
	counters, err := os.ReadFile(filepath.Join(dirOf(pid), "net/snmp"))
	if err != nil {
		return false
	}

	// The counters, which include IPv6, are a line of names and a line of values.
	var lines [][]string
	for line := range strings.Lines(string(counters)) {
		if strings.HasPrefix(line, "Tcp:") {
			lines = append(lines, strings.Fields(line))
		}
	}
	if len(lines) != 2 || len(lines[0]) != len(lines[1]) {
		return false
	}
	isZero := func(name string) bool {
		i := slices.Index(lines[0], name)
		return i >= 0 && lines[1][i] == "0"
	}
	return isZero("ActiveOpens") && isZero("PassiveOpens")
}

// HasNoConnection reports whether a process's network namespace is known to have no TCP socket but listeners and those in TIME_WAIT or
// SYN_RECV. Like Counts, it does not search the connections of the whole host.
func HasNoConnection(pid int) bool {
	if HasNeverConnected(pid) {
		return true
	}
	counts := Counts(pid)
	if len(counts) == 0 {
		return false
	}

	listeners, err := Listeners(pid)
	return err == nil && len(listeners) >= counts["TCP"]+counts["TCP6"]
}

// Listeners returns the listening TCP sockets in a process's network namespace.
func Listeners(pid int) (all []netip.AddrPort, err error) {
	if pid == Here {
		all, err = nl.Listeners()
	} else {
		err = nl.Enter(filepath.Join(dirOf(pid), "ns/net"), func() (err error) {
			all, err = nl.Listeners()
			return err
		})
	}
	if err == nil {
		return all, nil
	}

	all = nil
	err = Each(pid, "tcp", func(s Socket) { // slower, but needs no kernel module
		if s.State == Listening {
			all = append(all, s.Local)
		}
	})
	return all, err
}

// open returns a process's directory as if it were /proc, because procfs reads sockets only from the root's net directory.
func open(pid int) (procfs.FS, error) { return procfs.NewFS(dirOf(pid)) }

func dirOf(pid int) string {
	if pid == Here {
		return "/proc/thread-self"
	}
	return fmt.Sprintf("/proc/%d", pid)
}
