package firewall

import (
	"testing"

	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
)

// TestPortMatches has the rules of an iptables before 1.8.8. Newer ones write none like them.
func TestPortMatches(t *testing.T) {
	all, control := [2]uint16{0, 65535}, [2]uint16{7946, 7946}
	for name, c := range map[string]struct {
		info        xt.InfoAny
		same, known bool
	}{
		"the port":       {&xt.Udp{SrcPorts: all, DstPorts: control}, true, true},
		"DHCP":           {&xt.Udp{SrcPorts: [2]uint16{67, 67}, DstPorts: [2]uint16{68, 68}}, false, true},
		"all but it":     {&xt.Udp{SrcPorts: all, DstPorts: control, InvFlags: xt.UdpInvDestPorts}, false, true},
		"a range":        {&xt.Tcp{SrcPorts: all, DstPorts: [2]uint16{7000, 8000}}, true, true},
		"ssh with flags": {&xt.Tcp{SrcPorts: all, DstPorts: [2]uint16{22, 22}, FlagsMask: 2}, false, true},
		"only flags":     {&xt.Tcp{SrcPorts: all, DstPorts: all, FlagsMask: 0x17, FlagsCmp: 2}, true, true},
		"all but SYN":    {&xt.Tcp{SrcPorts: all, DstPorts: all, FlagsMask: 0x17, FlagsCmp: 2, InvFlags: xt.TcpInvFlags}, false, true},
	} {
		if same, known := (packet{port: 7946}).matches(&expr.Match{Info: c.info}); same != c.same || known != c.known {
			t.Errorf("%s: same %v, known %v", name, same, known)
		}
	}
}

func FuzzAmongPorts(f *testing.F) {
	f.Add(uint16(80), append([]byte{1, 15}, make([]byte, 46)...))
	f.Add(uint16(80), append([]byte{1, 16}, make([]byte, 46)...))
	f.Fuzz(func(t *testing.T, port uint16, info []byte) {
		if same, known := amongPorts(port, info); same && !known {
			t.Error("what is not understood matches")
		}
	})
}
