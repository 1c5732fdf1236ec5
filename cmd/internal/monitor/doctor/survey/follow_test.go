package survey

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
	runtimecontainer "github.com/minictl/minictl/runtime/container"
)

// alone is a cluster of one host, which asks itself.
type alone struct {
	Cluster
	Peers
	s *Survey
}

func (a alone) Self() cluster.Node                         { return cluster.Node{ID: "id1", Name: "host1"} }
func (a alone) Status() cluster.Status                     { return cluster.Status{} }
func (a alone) ScaleTimeout(d time.Duration) time.Duration { return d }
func (a alone) Members() []cluster.Member {
	return []cluster.Member{{Node: a.Self(), State: cluster.Up}}
}
func (a alone) Send(ctx context.Context, to cluster.NodeID, r rpc.Request) (io.ReadCloser, error) {
	return a.s.Handlers().Send(ctx, to, r)
}

// fakeContainers holds containers by name, all on one network.
type fakeContainers map[string]*container.InspectResponse

func (b fakeContainers) ContainerInspect(_ context.Context, ref string, _ bool) (container.InspectResponse, error) {
	if c, ok := b[ref]; ok {
		return *c, nil
	}
	return container.InspectResponse{}, errdefs.ErrNotFound
}

func (b fakeContainers) NetworkInspect(context.Context, string, string, bool) (api.NetworkInspect, error) {
	var n api.NetworkInspect
	n.Name, n.Scope = "net1", "local"
	n.IPAM.Config = []network.IPAMConfig{{Subnet: netip.MustParsePrefix("10.9.0.0/24")}}
	return n, nil
}

func (b fakeContainers) NetworkList(context.Context, api.Filters) ([]network.Summary, error) {
	return nil, nil
}

func (fakeContainers) Records(string) []cluster.Owned { return nil }

func (fakeContainers) Carrier(_ context.Context, id string) (plugin, key string) { return "", id }

func (fakeContainers) PluginFaults(context.Context) map[string]string { return nil }

func (fakeContainers) RefusedAtMetadata() ([]runtimecontainer.Spec, bool, error) {
	return nil, false, nil
}

// noRules is a host without a firewall.
type noRules struct{ Rules }

func (noRules) BridgedBlocks(context.Context, netip.Addr) ([]firewall.Block, error) { return nil, nil }

// TestFollow traces packets between two namespaces, to ports that are open, bound to loopback, closed and filtered.
func TestFollow(t *testing.T) {
	dir := netdrivertest.Dir(t)
	wire := netdrivertest.NewSandbox(t, filepath.Join(dir, "boxes"), "wire")
	netdrivertest.MustRun(t, wire.Path, "ip link add wire type bridge")
	netdrivertest.MustRun(t, wire.Path, "ip link set wire up")
	all := fakeContainers{}
	for i, name := range []string{"bbox1", "bbox2"} {
		addr := netip.AddrFrom4([4]byte{10, 9, 0, byte(2 + i)})
		sandbox := netdrivertest.NewSandbox(t, filepath.Join(dir, "boxes"), name)
		c, err := nl.At(wire.Path)
		if err != nil {
			t.Fatal(err)
		}

		err = c.AddVeth(nl.Veth{Name: name, MTU: 1500, PeerName: "eth0", PeerNS: sandbox.Path})
		c.Close()
		if err != nil {
			t.Fatal(err)
		}

		netdrivertest.MustRun(t, wire.Path, "ip link set "+name+" master wire up")
		netdrivertest.MustRun(t, sandbox.Path, fmt.Sprintf("ip addr add %s/24 dev eth0", addr))
		netdrivertest.MustRun(t, sandbox.Path, "ip link set eth0 up")
		all[name] = &container.InspectResponse{
			Name: "/" + name, State: &container.State{Running: true},
			NetworkSettings: &container.NetworkSettings{SandboxKey: sandbox.Path, Networks: map[string]*network.EndpointSettings{
				"net1": {NetworkID: "n1", IPAddress: addr, DNSNames: []string{name}},
			}},
		}
	}

	all["bbox1"].State.Pid = run(t, all["bbox1"].NetworkSettings.SandboxKey, "busybox", "httpd", "-f", "-p", "80")
	run(t, all["bbox1"].NetworkSettings.SandboxKey, "busybox", "httpd", "-f", "-p", "127.0.0.1:5432")
	resolve(t, all["bbox2"].NetworkSettings.SandboxKey, dnsd.Host{Names: []string{"bbox1"}, Addrs: []netip.Addr{netip.MustParseAddr("10.9.0.2")}})

	netdrivertest.MustRun(t, all["bbox1"].NetworkSettings.SandboxKey, "iptables -A INPUT -p tcp --dport 82 -j DROP")

	host := &alone{}
	s := New(slog.New(slog.DiscardHandler), noRules{}, host, host, nil, all, nil)
	host.s = s
	for _, c := range []struct{ from, to, want string }{
		{"bbox2", "bbox1", ""},
		{"bbox2", "bbox1:80", ""},
		{"bbox2", "bbox1:5432", "listens-on-loopback"},
		{"bbox2", "bbox1:81", "no-listener"},
		{"bbox2", "bbox1:82", "firewall-inside"},
		{"bbox2", "bbox3", "no-container"},
		{"bbox1", "bbox2", "no-name"},
	} {
		t.Run(c.from+" "+c.to, func(t *testing.T) {
			// A program that has just been started listens a little later.
			var r api.DoctorReport
			got, deadline := "?", time.Now().Add(10*time.Second)
			for got != c.want && time.Now().Before(deadline) {
				var err error
				r, err = s.Examine(t.Context(), api.DoctorRequest{From: c.from, To: c.to})
				if err != nil {
					t.Fatal(err)
				}
				got = ""
				for _, f := range r.Findings {
					got += f.Code
				}
			}

			if got != c.want {
				t.Errorf("%q, want %q: %s", got, c.want, text(r))
			}
		})
	}
}

// run starts a program in a namespace until the test ends.
func run(t *testing.T, ns string, args ...string) (pid int) {
	t.Helper()
	cmd := exec.Command(args[0], args[1:]...)
	if err := nl.Enter(ns, cmd.Start); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return cmd.Process.Pid
}

// resolve answers names in a namespace as in a container's.
func resolve(t *testing.T, ns string, hosts ...dnsd.Host) {
	t.Helper()
	var udp net.PacketConn
	err := nl.Enter(ns, func() (err error) {
		udp, err = net.ListenPacket("udp", "127.0.0.11:53")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	server := dnsd.NewServer(slog.New(slog.DiscardHandler))
	t.Cleanup(server.Close)
	zone := dnsd.NewZone("net1", hosts)
	server.Add("box", udp, nil, func() dnsd.View { return dnsd.View{Zones: []*dnsd.Zone{zone}, Internal: true, Ndots: -1} })
}
