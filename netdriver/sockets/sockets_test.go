package sockets

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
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

const listing = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 12345 1 0 100 0 0 10 0
   1: 0000000000000000FFFF00000300000A:0050 000080FE0000000000000000060000FE:C353 01 0:0 0:0 0 0 0 99 1 0
   2: 0300000A:0050 6401A8C0:C3
`

func TestRead(t *testing.T) {
	var got []Socket
	err := read(strings.NewReader(listing), func(s Socket) { got = append(got, s) })

	at := netip.MustParseAddrPort
	want := []Socket{
		{at("127.0.0.1:8080"), at("0.0.0.0:0"), Listening, "12345", 0},
		{at("10.0.0.3:80"), at("[fe80::fe00:6]:50003"), Established, "99", 0},
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v", got, err)
	}
}

func FuzzParse(f *testing.F) {
	for line := range strings.Lines(listing) {
		f.Add(line)
	}

	f.Fuzz(func(t *testing.T, line string) {
		if s, ok := parse(line); ok && (s.Inode == "" || !s.Local.IsValid() || s.Local.Addr().Is4In6()) {
			t.Errorf("%q gives %+v", line, s)
		}
	})
}

func TestParseCounts(t *testing.T) {
	const sockstat = "sockets: used 13\nTCP: inuse 1 orphan 4 tw 0 alloc 70 mem 0\nUDP: inuse 2 mem 250\n"
	if got := parseCounts(sockstat); len(got) != 2 || got["TCP"] != 1 || got["UDP"] != 2 {
		t.Errorf("got %v", got)
	}
}

func TestIsSending(t *testing.T) {
	for stateAndQueues, want := range map[string]bool{
		"01 00000000:00000200": false,
		"08 00000001:00000000": true,
		"04 00000001:00000000": false,
		"04 000A0000:00000000": true,
		"09 00000001:00000000": false,
		"09 00000002:00000000": true,
	} {
		s, ok := parse("0: 0300000A:0050 0400000A:C350 " + stateAndQueues + " 00:00000000 00000000 0 0 0")
		if !ok || s.IsSending() != want {
			t.Errorf("%s: %+v", stateAndQueues, s)
		}
	}
}
