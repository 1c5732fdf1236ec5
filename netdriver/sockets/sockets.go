// Package sockets lists the TCP and UDP sockets of a network namespace from /proc (proc_net(5)), which needs no kernel module.
package sockets

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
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
)

// Socket is one socket. Its IPv4 addresses are never mapped to IPv6.
type Socket struct {
	Local, Remote netip.AddrPort
	State         State
	Inode         string
}

// Here is the pid that stands for the calling thread.
const Here = -1

// Each calls visit for each socket of proto, "tcp" or "udp", in a process's network namespace. If there is no such process, the
// error is os.ErrNotExist.
func Each(pid int, proto string, visit func(Socket)) error {
	dir := fmt.Sprintf("/proc/%d/net/", pid)
	if pid == Here {
		dir = "/proc/thread-self/net/"
	}

	for _, file := range []string{proto, proto + "6"} {
		f, err := os.Open(dir + file)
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

func read(r io.Reader, visit func(Socket)) error {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		if s, ok := parse(lines.Text()); ok { // not the heading
			visit(s)
		}
	}
	return lines.Err()
}

// parse parses "sl local_address rem_address st … uid timeout inode".
func parse(line string) (_ Socket, ok bool) {
	f := strings.Fields(line)
	const localAt, remoteAt, stateAt, inodeAt = 1, 2, 3, 9
	if len(f) <= inodeAt {
		return Socket{}, false
	}

	s := Socket{Local: parseAddr(f[localAt]), Remote: parseAddr(f[remoteAt]), Inode: f[inodeAt]}
	state, err := strconv.ParseUint(f[stateAt], 16, 8)
	s.State = State(state)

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
