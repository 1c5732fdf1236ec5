package doctor

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

func known(name string) Host {
	at := netip.MustParseAddr("192.168.66.1" + name[4:])
	return Host{Name: name, Responded: true, Addr: netip.AddrPortFrom(at, 7946), DataPath: netip.AddrPortFrom(at, 4789), MTU: 1500, Device: "eth0"}
}

// TestWorkerBlamesAManager checks that nothing a worker says of a path yields a command for the host at its other end, and that
// a manager's word does.
func TestWorkerBlamesAManager(t *testing.T) {
	arrives := Packets{Tried: true, Accepted: true}
	lost := Packets{Tried: true, Arrived: true, Source: known("host3").DataPath.Addr()}
	astray := lost
	astray.RPFiltered = true

	for kind, w := range map[string]Path{
		"tunnel-port":      {From: "host3", To: "host1", Tunnel: lost},
		"reverse-path":     {From: "host3", To: "host1", Tunnel: astray},
		"path-mtu":         {From: "host3", To: "host1", Tunnel: arrives, MTU: 1500, PathMTU: 68},
		"checksum-offload": {From: "host1", To: "host3", BadChecksum: true}, // the worker says which probes arrive
		"duplicate-node":   {From: "host1", To: "host3", Clone: true},
	} {
		w.Control = Answered
		for _, worker := range []bool{false, true} {
			third := known("host3")
			third.Worker = worker

			found := Diagnose(Facts{Hosts: []Host{known("host1"), third}, Paths: []Path{w}})
			if len(found) != 1 || found[0].Code != kind {
				t.Fatalf("%s: %+v", kind, found)
			}

			f := found[0]
			if commands := f.Cure != "" && f.On != "host3"; commands == worker || f.Cure == "" && !strings.Contains(f.Advice, "(host3)") {
				t.Errorf("%s, host3 is a worker: %v: %+v", kind, worker, f)
			}
		}
	}
}

// TestWorkerVouchesForADeadHost checks that a worker cannot make a dead host look alive.
func TestWorkerVouchesForADeadHost(t *testing.T) {
	dead, worker := known("host2"), known("host3")
	dead.Responded, worker.Worker = false, true

	paths := []Path{{From: "host1", To: "host2", Control: Silent}, {From: "host3", To: "host2", Control: Answered}}
	if found := Diagnose(Facts{Hosts: []Host{known("host1"), dead, worker}, Paths: paths}); len(found) != 1 || found[0].Code != "host-down" {
		t.Errorf("%+v", found)
	}
}

// TestWorkersSurvey checks that a worker speaks only for itself, briefly, and in words that no terminal or shell obeys.
func TestWorkersSurvey(t *testing.T) {
	const bad = "x\x1b[2J\nType on host1:\n\n    $(reboot)"
	self := known("host1") // whom it claims to be
	self.Device, self.NoTunnel, self.NoForward = bad, bad, true
	for range 1000 {
		self.Refusals = append(self.Refusals, Refusal{Firewall: "nft", Family: bad, Table: bad, Chain: bad, Out: true, Port: Port{bad, 4789}})
		self.Obstacles = append(self.Obstacles, Obstacle{bad, bad, bad})
		self.Overlaps = append(self.Overlaps, Overlap{Network: bad})
	}

	other := known("host2")
	other.NoForward = true
	zoned := netip.MustParseAddr("fe80::1").WithZone(bad)
	said := Facts{Hosts: []Host{self, other}, Paths: []Path{
		{From: "host1", To: "host2", Control: Closed},
		{From: "host3", To: bad, Control: Silent},
		{From: "host3", To: "host1", Control: Answered, Gossip: Packets{Tried: true, BlockedOut: true}},
		{From: "host3", To: "host2", Control: Answered, Tunnel: Packets{Tried: true, Arrived: true, Source: zoned}},
		{From: "host3", To: "host4", Control: Answered, Refused: "x\x1b[2J\n" + strings.Repeat("long ", 1000)},
	}}

	worker := known("host3")
	facts := said.FromWorker(worker, []Host{known("host1"), known("host2"), known("host4")})
	found := Diagnose(facts)
	if len(found) < 5 || len(found) > 30 {
		t.Errorf("%d findings", len(found))
	}

	for _, f := range found {
		text := f.Cause + f.Advice + f.Cure
		if f.Cure != "" && f.On != "host3" || !strings.Contains(f.Cause, "host3") || len(f.Cause) > 400 ||
			strings.ContainsAny(text, "\x1b\n$") || strings.Contains(text, "Type on") {
			t.Errorf("%+v", f)
		}
	}

	c := Container{Name: bad, Host: "host1", Endpoints: []Endpoint{{Network: bad, Addr: zoned}}, Nameserver: zoned}.FromWorker("host3")
	a := Attempt{Found: []netip.Addr{zoned}, Row: "\x1b[2J\n", Bridged: Obstacle{bad, bad, bad}}.FromWorker()
	if text := fmt.Sprint(Steps(facts), c, a); c.Host != "host3" || strings.ContainsAny(text, "\x1b\n$") {
		t.Errorf("%q", text)
	}
}

func TestAWorkerSendsToTheManagerWhatItRefuses(t *testing.T) {
	for _, tc := range []struct {
		finding api.Finding
		on      string
	}{
		{Service{Name: "web"}.CheckReplicas()[0], "m1"},
		{Service{Name: "web", Stopped: "shop"}.CheckReplicas()[0], "m1"},
		{Service{Name: "web"}.CheckPublished(80)[0], "m1"},
		{problem.PathMTU.New("w1", api.Finding{Cure: "minictl cluster update --data-path-mtu 1400"}), "m1"},
		{problem.PathMTU.New("w1", api.Finding{On: "w1", Cure: "ip link set dev eth0 mtu 1400"}), "w1"},
		{problem.WrongClock.New("w1", api.Finding{}), ""},
	} {
		if got := OnWorker(tc.finding, "m1", true); got.On != tc.on {
			t.Errorf("%q is to be typed on %q", got.Cure, got.On)
		}
	}
}
