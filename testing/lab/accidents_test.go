package lab

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestRevertAndClone(t *testing.T) {
	for _, image := range []bool{false, true} {
		l := New(t)
		h := l.Host("host1")
		if image {
			h.UseDisk()
		}
		marks := func(h *Host) []string {
			return strings.Fields(h.MustRun("cat", "/sys/class/net/eth0/address", "/sys/class/dmi/id/product_uuid"))
		}
		differ := func(a, b []string) bool { return a[0] != b[0] && a[1] != b[1] }

		const file = DataRoot + "/file"
		h.MustRun("sh", "-c", "echo old > "+file)
		saved, first := h.SaveDisk(), marks(h)
		h.MustRun("sh", "-c", "echo new > "+file+"; touch "+file+"2; sync "+file)

		clone := l.Clone("copy", saved)
		h.Revert(saved)
		for _, h := range []*Host{h, clone} {
			if got := h.MustRun("sh", "-c", "hostname; cat "+file+"; ls "+file+"*"); got != "host1\nold\n"+file+"\n" {
				t.Errorf("image %t: %s has %q", image, h.Name(), got)
			}
		}
		if now := marks(h); now[0] != first[0] || now[1] != first[1] || !differ(first, marks(clone)) {
			t.Errorf("the machine was %v and is %v; its clone is %v", first, now, marks(clone))
		}

		h.ReplaceMachine()
		h.Halt()
		h.Boot()
		if !differ(first, marks(h)) {
			t.Errorf("the machine was %v, and its replacement is %v", first, marks(h))
		}
	}
}

func TestNASHangsAndResumes(t *testing.T) {
	h := New(t).Host("host1")
	nas := h.MountNAS("/run/nas")
	const use = "cd /run/nas; mkdir d; echo long > d/f; echo a > d/f; echo b >> d/f; touch g; rm g; df . > /dev/null; ls . d; cat d/f"
	if got := h.MustRun("sh", "-ec", use); got != ".:\nd\n\nd:\nf\na\nb\n" {
		t.Errorf("the files: %q", got)
	}
	if b, err := os.ReadFile(filepath.Join(nas.Dir(), "d/f")); string(b) != "a\nb\n" {
		t.Errorf("from outside: %q, %v", b, err)
	}

	nas.HangKillable()
	p := h.Start("stat", "/run/nas")
	nas.AwaitCaller()
	if err := p.Kill(); err != nil {
		t.Error(err)
	}

	for _, hang := range []func(){nas.HangKillable, nas.Hang} {
		hang()
		p = h.Start("cat", "/run/nas/d/f")
		nas.AwaitCaller()
		nas.Resume()
		if code, err := p.Wait(waitLimit); code != 0 || err != nil || !strings.HasSuffix(p.Output(), "a\nb\n") {
			t.Errorf("after Resume: exit %d, %v, %q", code, err, p.Output())
		}
	}

	// Only the end of the host frees this one.
	nas.Hang()
	p = h.Start("stat", "/run/nas")
	nas.AwaitCaller()
	if err := p.Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	h.Halt()

	h.Boot()
	h.MountNAS("/run/nas")
	h.MustRun("test", "-s", "/run/nas/d/f")
}
