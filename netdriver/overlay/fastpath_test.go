package overlay

import (
	"testing"

	"github.com/cilium/ebpf/asm"

	"github.com/minictl/minictl/netdriver/bpf"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// A program that drops every frame stands for a fast path whose table has gone stale.
func TestFastPathIsDetached(t *testing.T) {
	t.Parallel()
	a, b := nodes(t)
	w := testNetwork(0)
	two := a.join(t, w, 2, "two")
	a.join(t, w, 4, "four")
	b.join(t, w, 3, "three")
	a.peers(t, w, b, 3)
	b.peers(t, w, a, 2, 4)

	stale, err := bpf.Classifier("minictl_fast", asm.Instructions{asm.Mov.Imm(asm.R0, bpf.Drop), asm.Return()})
	if err != nil {
		t.Fatal(err)
	}
	defer stale.Close()

	c, err := nl.At(a.driver.file(w.ID))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	if err := c.EachLink(func(l nl.Link) error { return c.SetFilter(l.Index, nl.FastPathFilter, stale.FD(), "minictl fast path") }); err != nil {
		t.Fatal(err)
	}
	reach(t, two, 3, false)

	a.restart(t)
	a.peers(t, w, b, 3)

	// The unanswered ping has left an ARP lookup behind. If that has used up its tries, it takes the next packet down with it.
	netdrivertest.MustRun(t, two, "ip neigh flush dev eth0")
	for _, to := range []byte{3, 4} {
		netdrivertest.MustRun(t, two, "busybox ping -c 1 -W 60 "+addr(to).String())
	}
}
