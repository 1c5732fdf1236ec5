package webui

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/tally"
)

// cluster is a fake source for an Overview.
type cluster struct {
	status   api.ClusterStatus
	networks []network.Summary
	services []tally.Service
	facts    map[string]overview.Report
	found    []api.Finding
}

func (c *cluster) ClusterStatus(context.Context) (api.ClusterStatus, error) { return c.status, nil }
func (c *cluster) NetworkList(context.Context, api.Filters) ([]network.Summary, error) {
	return c.networks, nil
}
func (c *cluster) Tally(context.Context) ([]tally.Service, error) { return c.services, nil }

func (c *cluster) overview() *overview.Overview {
	return overview.New(overview.Config{
		Cluster: c, Services: c, Found: func(context.Context) []api.Finding { return c.found },
		Ask: func(_ context.Context, node string) (overview.Report, error) { return c.facts[node], nil },
	})
}

func (c *cluster) host(name string, f overview.Report) {
	id := "id-" + name
	c.status.Nodes = append(c.status.Nodes, api.ClusterNodeStatus{
		ID: id, Name: name, Addr: fmt.Sprintf("192.168.66.%d:7946", 11+len(c.status.Nodes)), Role: "voter", Status: "Ready", Version: "1.0",
	})
	if len(c.status.Nodes) == 1 {
		c.status.Self, c.status.Leader, c.status.Nodes[0].Leader = id, id, true
	}
	c.facts[id] = f
}

func (c *cluster) network(name, subnet string) {
	c.networks = append(c.networks, network.Summary{Network: network.Network{
		ID: "id-" + name, Name: name, Driver: "overlay", IPAM: network.IPAM{Config: []network.IPAMConfig{{Subnet: netip.MustParsePrefix(subnet)}}},
	}})
}

// connect has each host report its paths to the others.
func (c *cluster) connect(path func(from, to int) api.Path) {
	for from, a := range c.status.Nodes {
		f := c.facts[a.ID]
		f.Paths = map[string]api.Path{}
		for to, b := range c.status.Nodes {
			f.Paths[b.ID] = path(from, to)
		}
		c.facts[a.ID] = f
	}
}

// service adds a service with replicas on the given nodes.
func (c *cluster) service(name, image string, port uint32, replicas ...[2]string) {
	s := tally.Service{Service: &object.Service{ID: "id-" + name}, Count: tally.Count{Wanted: uint64(len(replicas))}}
	s.Spec.Name, s.Spec.TaskTemplate.ContainerSpec = name, &swarm.ContainerSpec{Image: image}
	if port != 0 {
		s.Endpoint.Ports = []swarm.PortConfig{{Protocol: "tcp", TargetPort: 80, PublishedPort: port}}
	}

	for i, r := range replicas {
		replica := tally.Replica{Name: fmt.Sprintf("%s.%d", name, i+1), Host: r[0], State: tally.Waiting, Why: r[1]}
		if replica.Why == "" {
			replica.State = tally.Serving
			s.Serving++
		}
		s.Replicas = append(s.Replicas, replica)
	}
	c.services = append(c.services, s)
}

// at returns an endpoint on the named network.
func at(name, address string) overview.Endpoint {
	return overview.Endpoint{Network: "id-" + name, Name: name, Address: netip.MustParseAddr(address)}
}

func running(name, image string, since time.Time, nets ...overview.Endpoint) overview.Container {
	return overview.Container{ID: "id-" + name, Name: name, Image: image, State: "running", Since: since, Networks: nets}
}

func free(disk, memory uint64) (overview.Capacity, overview.Capacity) {
	return overview.Capacity{Free: disk << 30, Size: 100 << 30}, overview.Capacity{Free: memory << 30, Size: 8 << 30}
}

// look returns the view of a fake cluster, optionally some time after a change.
func look(t *testing.T, made func(now time.Time) *cluster, wait time.Duration, later func(*cluster)) (v overview.View) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := made(time.Now())
		o := c.overview()
		v = o.Look(t.Context())
		if later != nil {
			later(c)
			time.Sleep(10 * time.Second) //nolint:forbidigo // virtual time
			o.Look(t.Context())
			time.Sleep(wait) //nolint:forbidigo // virtual time
			v = o.Look(t.Context())
		}
	})
	return v
}

// shop is a cluster of three hosts that runs a web shop.
func shop(now time.Time) *cluster {
	c := &cluster{facts: map[string]overview.Report{}}
	c.status.State = "cluster"
	c.status.Summary = []string{"3 hosts; host1, host2, host3 are the voters: 2 of them must be up."}
	c.network("front", "10.0.1.0/24")
	c.network("back", "10.0.2.0/24")
	c.network("metrics", "10.0.3.0/24")
	c.networks = append(c.networks, network.Summary{Network: network.Network{ID: "id-bridge", Name: "bridge", Driver: "bridge"}})
	day := now.Add(-26 * time.Hour)

	proxy := running("proxy", "traefik:3.5", day, at("front", "10.0.1.2"))
	proxy.Ports = []string{"80→80", "443→443"}
	db := running("db", "postgres:17", day, at("back", "10.0.2.3"))
	db.Health = "healthy"
	disk, memory := free(61, 5)
	c.host("host1", overview.Report{Disk: disk, Memory: memory, Containers: []overview.Container{
		proxy, db, running("shop.1", "shop:2.4", now.Add(-3*time.Hour), at("front", "10.0.1.3"), at("back", "10.0.2.4")),
	}})

	search := running("search", "opensearch:3", day, at("back", "10.0.2.5"))
	search.Health, search.Since, search.Why = "unhealthy", now.Add(-8*time.Minute), "curl: (7) Failed to connect to localhost port 9200"
	backup := overview.Container{ID: "b", Name: "backup", Image: "restic:0.18", State: "exited", Since: now.Add(-7 * time.Hour)}
	disk, memory = free(24, 2)
	c.host("host2", overview.Report{Disk: disk, Memory: memory, Containers: []overview.Container{
		running("shop.2", "shop:2.4", now.Add(-3*time.Hour), at("front", "10.0.1.4"), at("back", "10.0.2.6")), search, backup,
		running("prometheus", "prometheus:3", day, at("metrics", "10.0.3.2")),
	}})

	disk, memory = free(70, 6)
	c.host("host3", overview.Report{Disk: disk, Memory: memory, Containers: []overview.Container{
		running("shop.3", "shop:2.4", now.Add(-3*time.Hour), at("front", "10.0.1.5"), at("back", "10.0.2.7")),
		running("cache", "valkey:9", day, at("back", "10.0.2.8")),
	}})
	c.service("shop", "shop:2.4", 8080, [2]string{"host1", ""}, [2]string{"host2", ""}, [2]string{"host3", ""})
	c.connect(func(from, to int) api.Path {
		return api.Path{Encrypted: true, RoundTrip: time.Duration(from+to) * 12 * time.Millisecond}
	})
	return c
}

// host3Dies is what happens to the shop.
func host3Dies(c *cluster) {
	c.status.Nodes[2].Status = "Down"
	c.status.Summary = append(c.status.Summary, "Only 2 of them are up: none of these may die now.")
	c.services = nil
	c.service("shop", "shop:2.4", 8080, [2]string{"host1", ""}, [2]string{"host2", ""}, [2]string{"", "no suitable node (1 node is down; max replicas per node limit exceed on 2 nodes)"})
}

// nasty has names that are too long, or not meant as names.
func nasty(now time.Time) *cluster {
	const evil = `"><script>document.title="owned"</script><img src=x onerror=document.title="owned">`
	long := strings.Repeat("a-very-long-name-", 14)
	c := &cluster{facts: map[string]overview.Report{}}
	c.network(evil, "10.0.1.0/24")
	c.network(long, "10.0.2.0/24")
	c.network("网络网络网络网络网络网络网络网络网络网络", "10.0.4.0/24")
	bad := running(evil, evil, now, at(evil, "10.0.1.2"), at(long, "10.0.2.2"))
	bad.Health, bad.Why = "unhealthy", evil

	c.host(strings.Repeat("h", 63), overview.Report{Warnings: []string{evil}, Containers: []overview.Container{
		bad, running(long, "registry.example.org/"+long+"/"+long+":latest", now, at(long, "fd00::1234:5678:9abc:def0")),
		running("容器容器容器容器容器容器容器容器容器容器容器", "x", now, at("网络网络网络网络网络网络网络网络网络网络", "10.0.4.2")),
	}})

	c.host(strings.Repeat("g", 63), overview.Report{})
	c.connect(func(int, int) api.Path { return api.Path{Relay: evil, RoundTrip: time.Second, Loss: 0.5} })

	c.service(evil, evil, 80, [2]string{"", evil + long})
	c.found = []api.Finding{{Severity: api.SeverityError, Cause: evil, Cure: "iptables -I " + long}}
	return c
}

// crowded is as large as a cluster gets.
func crowded(now time.Time) *cluster {
	c := &cluster{facts: map[string]overview.Report{}}
	c.network("apps", "10.0.0.0/20")
	c.network("data", "10.1.0.0/20")
	for h := range 50 {
		disk, memory := free(50, 4)
		f := overview.Report{Disk: disk, Memory: memory}
		for i := range 10 {
			name := fmt.Sprintf("app-%02d-%d", h, i)
			f.Containers = append(f.Containers, running(name, "app:1", now.Add(-time.Hour), at("apps", fmt.Sprintf("10.0.%d.%d", h/10, h%10*10+i+2))))
		}
		f.Containers[0].Networks = append(f.Containers[0].Networks, at("data", fmt.Sprintf("10.1.0.%d", h+2)))
		c.host(fmt.Sprintf("host%02d", h+1), f)
	}

	c.connect(func(from, to int) api.Path {
		p := api.Path{Encrypted: true, RoundTrip: time.Duration(from+to) * time.Millisecond}
		switch {
		case min(from, to) >= 47:
			p.Relay = "host01"
		case from == 20 && to == 10:
			p.Loss = 0.03
		}
		return p
	})
	return c
}

func empty(time.Time) *cluster {
	c := &cluster{facts: map[string]overview.Report{}}
	disk, memory := free(90, 7)
	c.host("host1", overview.Report{Disk: disk, Memory: memory})
	c.status.State = "single"
	c.status.Summary = []string{"host1 is a cluster of its own: overlay networks work, no other host can join yet. minictl cluster init opens it."}
	return c
}
