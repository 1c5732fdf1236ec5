package plugin

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
)

// Real plugins that Options.As can imitate where they deviate from libnetwork's documentation.
const (
	// Weave uses one pool for all networks, returns its base address as the gateway, and reports its links' MACs.
	Weave = "weave"
	// Calico has no subnets: its pool is 0.0.0.0/0 unless one is asked for, its addresses are /32s and its gateway is link-local.
	// It queries the engine for each endpoint's network and rejects enabled options.
	Calico = "calico"
)

// CalicoCNI is a script that imitates Calico's CNI plugin.
//
//go:embed calico.sh
var CalicoCNI []byte

// calicoHop is the gateway of Calico's containers. The host answers for it by proxy ARP.
const calicoHop = "169.254.1.1"

// knownAnswer handles a call as the imitated plugin would. It returns errUnknown where the default behaviour applies.
func (p *Plugin) knownAnswer(method string, r request) (any, error) {
	ok := struct{}{}
	switch p.opts.As + " " + method {
	case "weave IpamDriver.RequestPool":
		return p.sharedPool("10.32.0.0/12", "10.32.0.0/12")
	case "calico IpamDriver.RequestPool":
		return p.sharedPool(cmp.Or(r.Pool, "0.0.0.0/0"), "0.0.0.0/0")
	case "weave IpamDriver.ReleasePool", "calico IpamDriver.ReleasePool":
		p.pools[r.PoolID].users--
		if p.pools[r.PoolID].users == 0 {
			delete(p.pools, r.PoolID)
		}
		return ok, nil
	case "calico IpamDriver.RequestAddress":
		return p.calicoAddress(r)
	case "weave NetworkDriver.CreateEndpoint":
		if err := p.createEndpoint(r); err != nil {
			return nil, err
		}
		_, inside := ends(r.EndpointID)
		mac, err := os.ReadFile("/sys/class/net/" + inside + "/address")
		return endpointMAC(strings.TrimSpace(string(mac))), err
	case "calico NetworkDriver.AllocateNetwork", "calico NetworkDriver.FreeNetwork":
		return map[string]any{"Options": nil}, nil
	case "calico NetworkDriver.CreateNetwork":
		return ok, p.calicoNetwork(r)
	case "calico NetworkDriver.DeleteNetwork":
		delete(p.networks, r.NetworkID)
		return ok, nil
	case "calico NetworkDriver.CreateEndpoint":
		p.endpoints[r.EndpointID] = endpoint{network: r.NetworkID, address: r.Interface.Address}
		return endpointMAC("ee:ee:ee:ee:ee:ee"), p.askEngine(r.NetworkID)
	case "calico NetworkDriver.EndpointOperInfo":
		return ok, nil
	case "calico NetworkDriver.Join":
		return p.calicoJoin(r)
	}
	return nil, errUnknown
}

func endpointMAC(mac string) any {
	return map[string]any{"Interface": map[string]string{"MacAddress": mac}}
}

// sharedPool returns the same pool for every request.
func (p *Plugin) sharedPool(prefix, gateway string) (any, error) {
	id := p.opts.As + "-" + prefix
	if p.pools[id] == nil {
		all := netip.MustParsePrefix(prefix)
		p.pools[id] = &pool{prefix: all, sub: all, given: map[netip.Addr]bool{}}
	}
	p.pools[id].users++
	return map[string]any{"PoolID": id, "Pool": prefix, "Data": map[string]string{"com.docker.network.gateway": gateway}}, nil
}

// calicoAddress allocates from the pool's very first address on, or from Calico's default pool, 192.168.0.0/16.
func (p *Plugin) calicoAddress(r request) (any, error) {
	if r.Options["RequestAddressType"] != nil {
		return nil, errors.New("Calico IPAM does not support specifying a gateway.")
	}
	if r.Address == "" {
		a := netip.MustParseAddr("192.168.7.0")
		if asked := p.pools[r.PoolID].prefix; asked.Bits() > 0 {
			a = asked.Addr()
		}
		for p.pools[r.PoolID].given[a] {
			a = a.Next()
		}
		r.Address = a.String()
	}
	a, err := p.requestAddress(r)
	return map[string]string{"Address": a.Addr().String() + "/32"}, err
}

func (p *Plugin) calicoNetwork(r request) error {
	for name, v := range r.Options {
		if v == true && name != "com.docker.network.enable_ipv6" {
			return fmt.Errorf("Calico driver does not support the flag --%s.", strings.TrimPrefix(name, "com.docker.network."))
		}
	}
	for _, d := range r.IPv4Data {
		if d.Gateway != "0.0.0.0/0" {
			return fmt.Errorf("Non-Calico IPAM driver is used: gateway %q", d.Gateway)
		}
	}
	p.networks[r.NetworkID] = network{}
	return nil
}

// calicoJoin creates the veth pair and, like Calico's agent, a host route to the container.
func (p *Plugin) calicoJoin(r request) (any, error) {
	if err := p.change(r, func(e *endpoint) bool { was := e.joined; e.joined = true; return !was }); err != nil {
		return nil, err
	}
	port, inside := ends(r.EndpointID)
	err := errors.Join(p.ip("link", "add", port, "type", "veth", "peer", "name", inside), p.ip("link", "set", port, "up"),
		p.run("sh", "-ec", "cd /proc/sys/net/ipv4; echo 1 > conf/"+port+"/proxy_arp; echo 0 > neigh/"+port+"/proxy_delay; echo 1 > conf/"+port+"/forwarding"),
		p.ip("route", "add", strings.TrimSuffix(p.endpoints[r.EndpointID].address, "/32"), "dev", port))
	return map[string]any{
		"InterfaceName": map[string]string{"SrcName": inside, "DstPrefix": "cali"},
		"Gateway":       calicoHop, "GatewayIPv6": "fe80::1",
		"StaticRoutes": []Route{{Destination: calicoHop + "/32", RouteType: 1}, {Destination: "fe80::1/128", RouteType: 1}},
	}, err
}

// askEngine asks the engine for a network, as docker's client does.
func (p *Plugin) askEngine(id string) error {
	client := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", p.opts.Engine)
		},
	}}
	resp, err := client.Get("http://engine/networks/" + id)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("Network %s inspection error: %s", id, resp.Status)
	}
	return nil
}
