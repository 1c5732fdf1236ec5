package doctor

import "testing"

func TestUndo(t *testing.T) {
	for _, c := range []struct{ cure, want string }{
		{"iptables -I FORWARD -i mini0 -j ACCEPT", "iptables -D FORWARD -i mini0 -j ACCEPT"},
		{"ufw route allow in on mini0", "ufw route delete allow in on mini0"},
		{
			"firewall-cmd --permanent --zone=trusted --add-interface=mini0 && firewall-cmd --reload",
			"firewall-cmd --permanent --zone=trusted --remove-interface=mini0 && firewall-cmd --reload",
		},
		{
			"nft insert rule inet own through iifname mini0 accept",
			`nft delete rule inet own through handle $(nft -a list chain inet own through | sed -n 's/.*iifname "mini0" accept # handle //p' | head -n 1)`,
		},
		{"minictl doctor", ""},
	} {
		if got := undo(c.cure); got != c.want {
			t.Errorf("%s: got %q, want %q", c.cure, got, c.want)
		}
	}
}
