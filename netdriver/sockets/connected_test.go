package sockets_test

import (
	"errors"
	"net"
	"syscall"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/sockets"
)

func TestQuickLooksForConnections(t *testing.T) {
	const address = "127.0.0.1:80"
	netdrivertest.NewNS(t)
	netdrivertest.MustRun(t, "", "ip link set lo up")
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if !sockets.HasNeverConnected(sockets.Here) {
		t.Error("a listener counts as a connection")
	}

	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if sockets.HasNeverConnected(sockets.Here) || sockets.HasNoConnection(sockets.Here) {
		t.Error("a connection does not count")
	}

	// A reset ends both sockets at once.
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	if err := errors.Join(conn.(*net.TCPConn).SetLinger(0), conn.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := accepted.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Fatalf("read: %v, want a reset", err)
	}
	_ = accepted.Close()
	if sockets.HasNeverConnected(sockets.Here) {
		t.Error("a past connection is forgotten")
	}
	if !sockets.HasNoConnection(sockets.Here) {
		t.Error("a past connection counts as a present one")
	}
}
