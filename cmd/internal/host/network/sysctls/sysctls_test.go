package sysctls

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRecord(t *testing.T) {
	netdrivertest.NewNS(t)
	const key = nl.Forwarding6
	if asksForForwarding("/", key) {
		t.Skip("this machine is configured as an IPv6 router")
	}
	record := Record{ExecRoot: t.TempDir()}
	want := func(when string, r Record, isOurs bool) {
		t.Helper()
		if got, err := r.IsForwardingOnlyOurs(key); got != isOurs || err != nil {
			t.Errorf("%s: %v, %v", when, got, err)
		}
	}

	check(t, nl.SetSysctl(key, "0"))
	check(t, record.Begin())
	check(t, nl.SetSysctl(key, "1"))
	want("turned on by the user while the daemon runs", record, false)
	check(t, record.Restore(false))
	if !IsOn(key) {
		t.Error("the cleanup has turned off the user's forwarding")
	}

	check(t, record.AddForwarding(key))
	check(t, record.Begin())
	want("turned on by an earlier daemon", record, true)
	want("with ip-forward-no-drop", Record{ExecRoot: record.ExecRoot, ForwardsAll: true}, false)

	check(t, record.Restore(true))
	if !IsOn(key) {
		t.Error("forwarding was not kept")
	}
	check(t, record.Restore(false))
	if IsOn(key) {
		t.Error("forwarding is still on")
	}

	check(t, record.Begin())
	want("off at the daemon's start", record, false)
}

func TestAsksForForwarding(t *testing.T) {
	type files = map[string]string
	const on, off = "net.ipv4.ip_forward = 1\n", "net.ipv4.ip_forward=0"
	for name, c := range map[string]struct {
		files      files
		ipv4, ipv6 bool
	}{
		"no files":          {},
		"comments":          {files: files{"etc/sysctl.conf": "#" + on + "; " + on + "net.ipv4.ip_forward\n"}},
		"a VPN's guide":     {files{"etc/sysctl.d/99-vpn.conf": on + "net.ipv6.conf.all.forwarding = 1\n"}, true, true},
		"only IPv6":         {files{"run/sysctl.d/a.conf": "-net.ipv6.conf.all.forwarding=1\r\n"}, false, true},
		"ufw":               {files{"etc/ufw/sysctl.conf": "net/ipv4/ip_forward=1"}, true, false},
		"the other name":    {files{"etc/sysctl.conf": "net.ipv4.conf.all.forwarding=1"}, true, false},
		"a pattern":         {files{"etc/sysctl.conf": "net.*.conf.all.forwarding=1"}, true, true},
		"a later line":      {files: files{"etc/sysctl.conf": on + off + " # no router"}},
		"a later file":      {files: files{"etc/sysctl.d/10-a.conf": on, "usr/lib/sysctl.d/20-b.conf": off}},
		"a hidden file":     {files: files{"usr/lib/sysctl.d/a.conf": on, "etc/sysctl.d/a.conf": ""}},
		"a disabled file":   {files: files{"etc/sysctl.d/a.conf.bak": on}},
		"a similar setting": {files: files{"etc/sysctl.conf": "net.ipv4.ip_forward_use_pmtu=1"}},
	} {
		root := t.TempDir()
		for file, text := range c.files {
			check(t, os.MkdirAll(filepath.Dir(filepath.Join(root, file)), 0o700))
			check(t, os.WriteFile(filepath.Join(root, file), []byte(text), 0o600))
		}
		if ipv4, ipv6 := asksForForwarding(root, nl.Forwarding), asksForForwarding(root, nl.Forwarding6); ipv4 != c.ipv4 || ipv6 != c.ipv6 {
			t.Errorf("%s: IPv4 %v, IPv6 %v", name, ipv4, ipv6)
		}
	}
}

func FuzzLastValue(f *testing.F) {
	f.Add("# a = b\n-net.ipv4.ip_forward = 1\nnet/[/x=\n")
	f.Fuzz(func(t *testing.T, text string) {
		keys := []string{nl.Forwarding}
		if value, isSet := lastValue(text, keys); isSet != (value != "") || !strings.Contains(text, value) {
			t.Errorf("%q, %v", value, isSet)
		}
		if value, _ := lastValue(text+"\nnet.ipv4.ip_forward=7", keys); value != "7" {
			t.Errorf("the last line did not count: %q", value)
		}
	})
}
