// Package sockets lists the TCP and UDP sockets of a network namespace from /proc (proc_net(5)), which needs no kernel module.
package sockets

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

// State is one of linux/tcp_states.h, which UDP uses too.
type State uint8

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
	Inode         string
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
	for _, file := range []string{proto, proto + "6"} {
		f, err := os.Open(netDir(pid) + file)
		if os.IsNotExist(err) && file != proto {
			continue // a kernel without IPv6
		}
		if err != nil {
			return err
		}

		err = read(f, visit)
		f.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// Counts returns the numbers of sockets in a process's network namespace, by protocols such as "TCP" and "TCP6". Those in
// TIME_WAIT do not count. Unlike Each, it does not search the sockets of the whole host. The result is empty if it cannot tell.
func Counts(pid int) map[string]int {
	counts := map[string]int{}
	for _, file := range []string{"sockstat", "sockstat6"} {
		text, _ := os.ReadFile(netDir(pid) + file) // a kernel without IPv6 lacks the second
		maps.Copy(counts, parseCounts(string(text)))
	}
	return counts
}

// parseCounts returns the part of a sockstat file that is about one namespace. The other fields count the whole host.
func parseCounts(sockstat string) map[string]int {
	counts := map[string]int{}
	for line := range strings.Lines(sockstat) {
		if f := strings.Fields(line); len(f) > 2 && f[1] == "inuse" {
			counts[strings.TrimSuffix(f[0], ":")], _ = strconv.Atoi(f[2]) // the kernel prints a number
		}
	}
	return counts
}

func netDir(pid int) string {
	if pid == Here {
		return "/proc/thread-self/net/"
	}
	return fmt.Sprintf("/proc/%d/net/", pid)
}

func read(r io.Reader, visit func(Socket)) error {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		if s, ok := parse(lines.Text()); ok { // not the heading
			visit(s)
		}
	}
	return lines.Err()
}

// parse parses "sl local_address rem_address st tx_queue:rx_queue … uid timeout inode".
func parse(line string) (_ Socket, ok bool) {
	f := strings.Fields(line)
	const localAt, remoteAt, stateAt, queuesAt, inodeAt = 1, 2, 3, 4, 9
	if len(f) <= inodeAt {
		return Socket{}, false
	}

	s := Socket{Local: parseAddr(f[localAt]), Remote: parseAddr(f[remoteAt]), Inode: f[inodeAt]}
	state, err := strconv.ParseUint(f[stateAt], 16, 8)
	s.State = State(state)
	queued, _, _ := strings.Cut(f[queuesAt], ":")
	s.Queued, _ = strconv.ParseUint(queued, 16, 32) // 0 if it is no number

	return s, err == nil && s.Local.IsValid() && s.Remote.IsValid()
}

// parseAddr parses 32-bit words in host byte order, a colon and a port. All are hexadecimal.
func parseAddr(text string) netip.AddrPort {
	words, number, _ := strings.Cut(text, ":")
	b, err := hex.DecodeString(words)
	port, err2 := strconv.ParseUint(number, 16, 16)
	if err != nil || err2 != nil {
		return netip.AddrPort{}
	}

	for i := 0; i+4 <= len(b); i += 4 {
		binary.NativeEndian.PutUint32(b[i:], binary.BigEndian.Uint32(b[i:]))
	}

	addr, _ := netip.AddrFromSlice(b)
	return netip.AddrPortFrom(addr.Unmap(), uint16(port))
}
