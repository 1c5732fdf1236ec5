package wireguard

import (
	"encoding/hex"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// TestPublic uses the example of RFC 7748, section 6.1, whose private key is not clamped.
func TestPublic(t *testing.T) {
	private, _ := hex.DecodeString("77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a")
	public := Key(private).Public()
	if got := hex.EncodeToString(public[:]); got != "8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a" {
		t.Error(got)
	}
}

// TestAdmit: what a peer says of itself cannot displace another.
func TestAdmit(t *testing.T) {
	own, address := Key{1: 1}, netip.MustParsePrefix("248.0.0.0/8")
	spec := Spec{PrivateKey: own, Peers: []Peer{
		{ID: "copies a known key", Key: Key{2}},
		{ID: "known", Key: Key{2}, Allowed: []netip.Prefix{netip.MustParsePrefix("248.1.2.3/8"), {}}},
		{ID: "copies ours", Key: own.Public()},
		{ID: "has none"},
		{ID: "new", Key: Key{3}, Endpoint: netip.MustParseAddrPort("[::ffff:192.0.2.1]:7947"), Allowed: []netip.Prefix{address}},
		{ID: "copies a new key", Key: Key{3}},
		{ID: "no port", Key: Key{4}, Endpoint: netip.MustParseAddrPort("192.0.2.1:0")},
	}}

	want := []Peer{
		{ID: "known", Key: Key{2}, Allowed: []netip.Prefix{address}},
		{ID: "new", Key: Key{3}, Endpoint: netip.MustParseAddrPort("192.0.2.1:7947")},
		{ID: "no port", Key: Key{4}},
	}
	if got := admit(spec, map[string]record{"known": {Key: Key{2}}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
}

// TestSilence: a peer is silent once its counter has stood still for a while, and only a peer that was heard teaches an endpoint.
func TestSilence(t *testing.T) {
	m := memory{peers: map[string]record{"p": {Key: Key{1}}}}
	now := time.Now()
	for i, step := range []struct {
		after         time.Duration
		received      int64
		port, learned uint16
		silent        bool
	}{
		{0, 0, 1, 0, true},
		{time.Second, 100, 2, 2, false},
		{time.Second, 100, 3, 2, false},
		{silence, 100, 3, 2, true},
		{time.Hour, 200, 4, 4, false},
	} {
		now = now.Add(step.after)
		endpoint := &net.UDPAddr{IP: net.IPv4(192, 0, 2, 1), Port: int(step.port)}
		m.observe(&wgtypes.Device{Peers: []wgtypes.Peer{{PublicKey: wgtypes.Key{1}, Endpoint: endpoint, ReceiveBytes: step.received}}}, now)

		if silent, learned := m.silent(Key{1}, now), m.peers["p"].Learned; silent != step.silent || learned.Port() != step.learned {
			t.Errorf("step %d: silent %v, learned %s", i, silent, learned)
		}
	}
}

// TestDamagedFile: the memory starts empty, and writes a good file.
func TestDamagedFile(t *testing.T) {
	for _, text := range []string{"", "null", `{"p":{"key":[1]},"q":{"learned":"x"}}`} {
		file := filepath.Join(t.TempDir(), "peers.json")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}

		first, second := memory{log: netdrivertest.Quiet(), file: file}, memory{log: netdrivertest.Quiet(), file: file}
		if first.load(); len(first.peers) > 0 {
			t.Errorf("%q gives %v", text, first.peers)
		}
		first.keep([]Peer{{ID: "p", Key: Key{2}}})
		if second.load(); second.peers["p"].Key != (Key{2}) {
			t.Errorf("after %q: %v", text, second.peers)
		}
	}
}
