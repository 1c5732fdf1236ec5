package transport

import (
	"context"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster/data/fence"
)

// Nothing reads the stream, as in a busy daemon. Then the socket drops every packet, as if its host were off.
func TestAcknowledges(t *testing.T) {
	ca, peers, epoch := authority(t), book{}, fence.Fence{Cluster: "c", Epoch: "1.a"}
	a, idA := member(t, ca, epoch, peers)
	b, idB := member(t, ca, epoch, peers)
	if a.Acknowledges(idB) {
		t.Error("without a connection")
	}

	stream, err := a.Open(t.Context(), idB, RPC)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()

	await := func(what string, ok func() bool) {
		t.Helper()
		for end := time.Now().Add(time.Minute); !ok(); <-time.After(10 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("not within a minute: %s", what)
			}
		}
	}
	await("b acknowledges", func() bool { return a.Acknowledges(idB) && b.sharedWith(idA) != nil })

	control(b.sharedWith(idA).conn.below, func(fd int) {
		dropAll := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}
		err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &dropAll})
	})
	if err != nil {
		t.Fatal(err)
	}

	below := a.sharedWith(idB).conn.below
	await("b is silent", func() bool {
		probe, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		return a.Ping(probe, idB) != nil && !a.Acknowledges(idB)
	})

	open := false
	if control(below, func(int) { open = true }); !open {
		t.Error("only the end of the connection has shown that")
	}
}
