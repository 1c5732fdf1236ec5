package sockets

import (
	"errors"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/need"
)

func TestEachListsWhatTheKernelHas(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	server := l.Addr().(*net.TCPAddr).AddrPort()
	conn, err := net.DialTCP("tcp", nil, net.TCPAddrFromAddrPort(server))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	// Clients of an earlier server at that port may still be listed, in TIME_WAIT.
	client := conn.LocalAddr().(*net.TCPAddr).AddrPort()

	for _, pid := range []int{Here, os.Getpid()} {
		var states []State
		err := Each(pid, "tcp", func(s Socket) {
			if s.Local == server && !s.Remote.Addr().IsLoopback() || s.Local == client && s.Remote == server {
				states = append(states, s.State)
			}
		})

		if slices.Sort(states); err != nil || !slices.Equal(slices.Compact(states), []State{Established, Listening}) {
			t.Errorf("pid %d: %v, %v", pid, states, err)
		}
	}

	if err := Each(0, "tcp", func(Socket) {}); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no such process: %v", err)
	}
}

// A socket for both families is in the list for IPv6, where its IPv4 peer has a mapped address.
func TestIPv4PeerOfIPv6Socket(t *testing.T) {
	fd, err := syscall.Socket(syscall.AF_INET6, syscall.SOCK_DGRAM, 0)
	if err != nil {
		need.Missing(t, "a kernel with IPv6: "+err.Error())
	}
	defer syscall.Close(fd)

	server, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	peer := server.LocalAddr().(*net.UDPAddr).AddrPort()
	if err := syscall.Connect(fd, &syscall.SockaddrInet6{Addr: peer.Addr().As16(), Port: int(peer.Port())}); err != nil {
		t.Fatal(err)
	}

	found := false
	err = Each(Here, "udp", func(s Socket) { found = found || s.Remote == peer && s.Local.Addr().Is4() && s.Inode != 0 })
	if err != nil || !found {
		t.Errorf("found: %t, %v", found, err)
	}
	if counts := Counts(Here); counts["UDP"] == 0 || counts["UDP6"] == 0 {
		t.Errorf("counts: %v", counts)
	}
}

func TestIsSending(t *testing.T) {
	const closeWait = 8
	for s, want := range map[Socket]bool{
		{State: Established}:          false,
		{State: closeWait, Queued: 1}: true,
		{State: Flushing, Queued: 1}:  false,
		{State: Flushing, Queued: 99}: true,
		{State: lastAck, Queued: 1}:   false,
		{State: lastAck, Queued: 2}:   true,
	} {
		if s.IsSending() != want {
			t.Errorf("%+v: want %t", s, want)
		}
	}
}
