package firewall

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// TestRepair checks that every outside change to the table is reported and undone, and an intact table left alone.
func TestRepair(t *testing.T) {
	l := newLab(t)
	if err := l.fw.SetPorts(t.Context(), "c1", []Port{{Proto: "tcp", HostPort: 8080, Target: netip.MustParseAddrPort("172.18.0.2:80"), Bridge: "br-a"}}); err != nil {
		t.Fatal(err)
	}

	if err := l.fw.SetMembers(t.Context(), 4789, addrs("192.0.2.9", "192.0.2.10")); err != nil {
		t.Fatal(err)
	}

	whole := listing(t)
	reload := func(change func(string) string) func() string { // as nftables.service does, from a file
		return func() string {
			path := filepath.Join(t.TempDir(), "saved.nft")
			// nft 1.0.6 compiles "meta l4proto . ..." for interval sets to a one-byte byte swap, which recent kernels
			// reject. Leaving those rules out hides nothing, because Repair compares the sets first.
			saved := regexp.MustCompile(`(?m)^.*meta l4proto \. .*\n`).ReplaceAllString(l.run("nft list ruleset"), "")
			l.ok(os.WriteFile(path, []byte("flush ruleset\n"+change(saved)), 0o600))
			return "-f " + path
		}
	}

	do := func(text string) func() string { return func() string { return text } }
	for _, c := range []struct {
		do   func() string
		want string
	}{
		{do("flush ruleset"), "the table was gone"},
		{do("delete table inet minictl"), "the table was gone"},
		{do("add table inet minictl { flags dormant ; }"), "the table was dormant"},
		{do("flush chain inet minictl forward"), "chain forward had 0 rules"},
		{do("flush set inet minictl members4"), "set members4 lacked an element"},
		{do("delete element inet minictl members4 { 192.0.2.10 }"), "set members4 lacked an element"},
		{do("add rule inet minictl forward accept"), "chain forward had"},
		{do("flush chain inet minictl input ; delete chain inet minictl input"), "chain input was gone"},
		{func() string {
			return "replace rule inet minictl input handle " + l.handle("input", "@members4") + " accept"
		}, "chain input had another rule"},
		{do("add element inet minictl members4 { 192.0.2.66 }"), "set members4 had an extra element"},
		{do("delete element inet minictl ports4 { tcp . 8080 } ; add element inet minictl ports4 { tcp . 8080 : 172.18.0.3 . 80 }"), "map ports4 had a wrong value"},
		{do("delete element inet minictl ports4 { tcp . 8080 } ; add element inet minictl ports4 { tcp . 8080 : 172.18.0.2 . 81 }"), "map ports4 had a wrong value"},
		{do("delete element inet minictl masquerade4 { 172.18.0.0/16 } ; add element inet minictl masquerade4 { 172.18.0.0/17 }"), "set masquerade4 lacked an element"},
		{do("chain inet minictl input { policy drop ; }"), "chain input was at another hook, or of another policy"},
		{do("add chain inet minictl extra { type filter hook input priority 0 ; policy drop ; }"), "chain extra was unexpected"},
		{do("add set inet minictl extra { type ipv4_addr ; }"), "set extra was unexpected"},
		{reload(func(s string) string {
			return strings.Replace(s, "set bridges {\n\t\ttype ifname\n", "set bridges {\n\t\ttype ifname\n\t\tflags timeout\n", 1)
		}), "set bridges was of another kind"},
	} {
		if diff, err := l.fw.Repair(t.Context()); diff != "" || err != nil {
			t.Fatalf("before %s: %q, %v", c.want, diff, err)
		}
		text := c.do()
		l.run("nft " + text)
		if diff, err := l.fw.Repair(t.Context()); !strings.HasPrefix(diff, c.want) || err != nil {
			t.Errorf("%s: %q, %v", text, diff, err)
		}
		if now := listing(t); !slices.Equal(blocks(now), blocks(whole)) {
			t.Errorf("after %s:\n%s", text, now)
		}
	}
}

// handle is the number of the first rule of a chain that has the text.
func (l *lab) handle(chain, text string) string {
	l.t.Helper()
	for line := range strings.Lines(l.run("nft -a list chain inet minictl " + chain)) {
		if _, handle, ok := strings.Cut(strings.TrimSpace(line), "# handle "); ok && strings.Contains(line, text) {
			return handle
		}
	}
	l.t.Fatalf("no rule of %s has %s", chain, text)
	return ""
}

// TestAdopts checks that a second daemon with the same spec writes nothing, so all handles stay. A different spec is
// written.
func TestAdopts(t *testing.T) {
	netdrivertest.NewNS(t)
	bridges, ports, members := fullSpec()
	state := func(f *Firewall, members []netip.Addr) string {
		t.Helper()
		f.Hold()
		err := f.SetMembers(t.Context(), 4789, members)
		for _, b := range bridges {
			err = errors.Join(err, f.SetBridge(t.Context(), b))
		}

		for owner, p := range ports {
			err = errors.Join(err, f.SetPorts(t.Context(), owner, p))
		}

		if err = errors.Join(err, f.Sync(t.Context())); err != nil {
			t.Fatal(err)
		}
		if diff, err := f.Repair(t.Context()); diff != "" || err != nil {
			t.Errorf("found %q, %v", diff, err)
		}
		return netdrivertest.MustRun(t, "", "nft -a list ruleset")
	}

	first := state(newFirewall(t), members)
	next := newFirewall(t)
	if second := state(next, members); second != first {
		t.Errorf("written again:\n%s", second)
	}

	if third := state(newFirewall(t), members[:1]); third == first {
		t.Error("a spec that differs is not written")
	}

	// The one that has written nothing repairs all the same.
	if diff, err := next.Repair(t.Context()); diff != "set members4 lacked an element" || err != nil {
		t.Errorf("found %q, %v", diff, err)
	}
}

// BenchmarkRepair is what a look costs that finds a thousand ports as they should be.
func BenchmarkRepair(b *testing.B) {
	netdrivertest.NewNS(b)
	f := New(netdrivertest.Quiet())
	defer f.Close()

	if err := f.SetBridge(b.Context(), bridgeA); err != nil {
		b.Fatal(err)
	}

	var ports []Port
	for i := range 1000 {
		ports = append(ports, port("tcp", "", uint16(10000+i*2), "172.18.0.2:80", "br-a")) // not a range
	}

	if err := f.SetPorts(b.Context(), "web", ports); err != nil {
		b.Fatal(err)
	}

	for b.Loop() {
		if diff, err := f.Repair(b.Context()); diff != "" || err != nil {
			b.Fatal(diff, err)
		}
	}
}

// TestWatch hears of others' changes.
func TestWatch(t *testing.T) {
	l := newLab(t)
	ctx, stop := context.WithCancel(t.Context())
	heard, ended := make(chan struct{}, 100), make(chan error, 1)
	ready := make(chan struct{})
	go func() {
		err := nl.Enter(l.host, func() error {
			close(ready)
			return Watch(ctx, func() { heard <- struct{}{} })
		})
		ended <- err
	}()

	<-ready
	for tries, got := 0, false; !got; tries++ { // it may not listen yet
		l.run("nft add table ip theirs")
		l.run("nft flush ruleset")
		select {
		case <-heard:
			got = true
		case <-time.After(time.Second):
			if tries > 60 {
				t.Fatal("heard nothing")
			}
		}
	}

	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
