package sockets_test

import (
	"net"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/sockets"
)

func TestHasNeverConnected(t *testing.T) {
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
	if sockets.HasNeverConnected(sockets.Here) {
		t.Error("a connection does not count")
	}
}
