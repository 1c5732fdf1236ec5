package bridge

import (
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
)

// TestUnmanaged: the files that keep systemd-networkd and NetworkManager off our links name them all, and no one else's.
func TestUnmanaged(t *testing.T) {
	rules, err := os.ReadFile("../../cmd/packaging/90-minictl.rules")
	if want := fmt.Sprintf(`ATTR{netdev_group}=="%d"`, nl.OwnGroup); err != nil || !strings.Contains(string(rules), want) {
		t.Errorf("no rule for %s: %v", want, err)
	}

	own, err := parse(netdriver.Network{ID: netdriver.NetworkID(strings.Repeat("0f9c", 16))})
	if err != nil {
		t.Fatal(err)
	}

	for file, list := range map[string]*regexp.Regexp{"05-minictl.network": regexp.MustCompile(`(?m)^Name=(.*)$`), "90-minictl.rules": regexp.MustCompile(`KERNEL=="([^"]*)"`)} {
		b, err := os.ReadFile("../../cmd/packaging/" + file)
		if err != nil {
			t.Fatal(err)
		}

		found := list.FindSubmatch(b)
		if found == nil {
			t.Fatalf("%s names no links:\n%s", file, b)
		}

		patterns := strings.FieldsFunc(string(found[1]), func(r rune) bool { return r == ' ' || r == '|' })
		for name, want := range map[string]bool{
			own.name: true, "mini0": true, "mini_gwbridge": true, "mini_wg": true,
			"veth01234ab": true, "di-0123456789ab": true, "dm-0123456789ab": true,
			"eth0": false, "br-lan": false, "br0": false, "wlan0": false, "virbr0": false, "docker0": false, "veth0": false, "eth0.50": false,
		} {
			got := slices.ContainsFunc(patterns, func(p string) bool { ok, err := path.Match(p, name); return ok && err == nil })
			if got != want {
				t.Errorf("%s: %s is taken for ours: %v, want %v", file, name, got, want)
			}
		}
	}
}
