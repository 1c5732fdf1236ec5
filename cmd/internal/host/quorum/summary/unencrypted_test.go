package summary

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster"
)

func TestUnencrypted(t *testing.T) {
	for _, c := range []struct {
		what   string
		change func(a, b *cluster.Node)
		want   string
	}{
		{"a public host in a private cluster", func(a, b *cluster.Node) {}, "b"},
		{"two", func(a, b *cluster.Node) { a.DataPath = netip.MustParseAddr("2001:db8::1") }, "a b"},
		{"a private data path", func(a, b *cluster.Node) { b.DataPath = netip.MustParseAddr("100.64.0.2") }, ""},
		{"a witness", func(a, b *cluster.Node) { b.Witness = true }, ""},
		{"encrypted", func(a, b *cluster.Node) { a.Tunnel.Encrypted = true }, ""},
		{"by a worker's word", func(a, b *cluster.Node) { a.Tunnel.Encrypted, a.Role = true, cluster.Worker }, "b"},
	} {
		a, b := cluster.Node{Name: "a", DataPath: netip.MustParseAddr("10.0.0.1")}, cluster.Node{Name: "b", DataPath: netip.MustParseAddr("203.0.113.2")}
		c.change(&a, &b)
		if note, found := Unencrypted([]cluster.Member{{Node: b}, {Node: a}}); found != (c.want != "") || strings.Join(note.Hosts, " ") != c.want {
			t.Errorf("%s: %v, %+v", c.what, found, note)
		}
	}
}
