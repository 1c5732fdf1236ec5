package lab

import (
	"slices"
	"testing"
)

// The daemon here is a shell that does a known amount of work once a pipe tells it to.
func TestSyscalls(t *testing.T) {
	h := New(t).Host("host1")
	h.MustRun("mkfifo", "/run/go")
	h.daemon = h.Start("sh", "-ec", `read go < /run/go; sync /run; bridge mdb show; ip link set lo up
		nft 'add table ip a; add table ip b'; nft add table ip c`)

	got := h.Syscalls(func() {
		h.MustRun("sh", "-c", "echo > /run/go")
		if code, err := h.daemon.Wait(waitLimit); code != 0 || err != nil {
			t.Fatal(code, err, h.daemon.Output())
		}
	})
	h.daemon = nil

	if !slices.Equal(got.Fsyncs, []string{"/run"}) || len(got.Dumps) == 0 || got.NetlinkBytes < 1000 || got.Transactions != 2 {
		t.Errorf("%+v", got)
	}
}
