package webui

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/runtime/diskspace"
	storage "github.com/minictl/minictl/runtime/volume"
)

// cluster is a fake source for an Overview.
type cluster struct {
	status   api.ClusterStatus
	networks []network.Summary
	services []servicestatus.Service
	storages []*object.Storage
	bindings []api.Binding
	copies   []api.VolumeCopyStatus
	stacks   []*object.Stack
	facts    map[string]overview.Report
	found    []api.Finding
	noDaemon string
	tasks    int
}

func (c *cluster) ClusterStatus(context.Context) (api.ClusterStatus, error) { return c.status, nil }
func (c *cluster) BriefStatus(context.Context) api.ClusterStatus            { return c.status }
func (c *cluster) NetworkList(context.Context, api.Filters) ([]network.Summary, error) {
	return c.networks, nil
}
func (c *cluster) Tally(context.Context) ([]servicestatus.Service, error) { return c.services, nil }
func (c *cluster) Storages(context.Context) ([]*object.Storage, error)    { return c.storages, nil }
func (c *cluster) BindingList(context.Context, []string) ([]api.Binding, error) {
	return c.bindings, nil
}

func (c *cluster) overview() *overview.Overview {
	return overview.New(overview.Config{
		Cluster: c, Services: c, Found: func(context.Context) []api.Finding { return c.found },
		Copies:     func(context.Context) ([]api.VolumeCopyStatus, error) { return c.copies, nil },
		Stacks:     func(context.Context) ([]*object.Stack, error) { return c.stacks, nil },
		DaemonDown: func(id string) bool { return id == c.noDaemon },
		Ask: func(_ context.Context, node string, _ overview.Request) (overview.Report, error) {
			f := c.facts[node]
			f.StackDisks = &overview.StackDisks{ByStack: map[string]overview.StackDisk{}}
			for _, x := range f.Containers {
				f.StackDisks.ByStack[x.Stack] = overview.StackDisk{Size: 2 << 30}
			}
			return f, nil
		},
	})
}

func (c *cluster) host(name string, f overview.Report) {
	id := "id-" + name
	c.status.Nodes = append(c.status.Nodes, api.ClusterNodeStatus{
		ID: id, Name: name, Addr: fmt.Sprintf("192.168.66.%d:7946", 11+len(c.status.Nodes)), Role: "voter", Status: "Ready", Version: "0.2.0",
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

// digits is an image's digest.
const digits = "sha256:4c0ffee5ba11ad0123456789abcdef0123456789abcdef0123456789abcdef01"

// service adds a service whose replicas serve on the given hosts. A name such as shop_web puts it in a stack.
func (c *cluster) service(name, image string, since time.Time, networks []string, hosts ...string) *servicestatus.Service {
	s := servicestatus.Service{Service: &object.Service{ID: "id-" + name}}
	s.Spec.Name, s.Spec.TaskTemplate.ContainerSpec = name, &swarm.ContainerSpec{Image: image + "@" + digits}
	if stack, _, ok := strings.Cut(name, "_"); ok {
		s.Spec.Labels = map[string]string{api.LabelStack: stack}
	}

	for i, host := range hosts {
		r := servicestatus.Replica{Name: fmt.Sprintf("%s.%d", name, i+1), Host: host, State: servicestatus.Serving}
		s.Replicas, s.Serving, s.Wanted = append(s.Replicas, r), s.Serving+1, s.Wanted+1
		c.replica(host, r.Name, image, since, networks)
	}

	c.services = append(c.services, s)
	return &c.services[len(c.services)-1]
}

// replica adds a running container of a service.
func (c *cluster) replica(host, name, image string, since time.Time, networks []string) *overview.Container {
	c.tasks++
	x := running(fmt.Sprintf("%s.%025d", name, c.tasks), image+"@"+digits, since)
	x.Task = x.Name
	if stack, _, ok := strings.Cut(name, "_"); ok {
		x.Stack = stack
	}
	for _, n := range networks {
		i := slices.IndexFunc(c.networks, func(s network.Summary) bool { return s.Name == n })
		address := c.networks[i].IPAM.Config[0].Subnet.Addr().As4()
		address[3] = byte(10 + c.tasks)
		x.Networks = append(x.Networks, overview.Endpoint{Network: "id-" + n, Name: n, Address: netip.AddrFrom4(address)})
	}

	f := c.facts["id-"+host]
	f.Containers = append(f.Containers, x)
	c.facts["id-"+host] = f
	return &f.Containers[len(f.Containers)-1]
}

// containers changes the containers whose names begin with prefix.
func (c *cluster) containers(prefix string, change func(*overview.Container)) {
	for id, f := range c.facts {
		f.Containers = slices.Clone(f.Containers) // an earlier view may hold them
		for i := range f.Containers {
			if strings.HasPrefix(f.Containers[i].Name, prefix) {
				change(&f.Containers[i])
			}
		}
		c.facts[id] = f
	}
}

func exited(x *overview.Container) { x.State = "exited" }

// use gives each container of a service a Usage.
func (c *cluster) use(service string, cores float64, mebibytes uint64) {
	for id, f := range c.facts {
		if f.Usage == nil {
			f.Usage = map[string]overview.Usage{}
		}
		for _, x := range f.Containers {
			if of, _ := x.Replica(); of == service {
				f.Usage[x.ID] = overview.Usage{Cores: cores, Memory: mebibytes << 20}
			}
		}
		c.facts[id] = f
	}
}

func (c *cluster) release(stack string, r api.Release) {
	c.stacks = append(c.stacks, &object.Stack{Stack: api.Stack{Name: stack, Releases: []api.Release{r}}})
}

// lose takes a replica out of service.
func (c *cluster) lose(name string, state servicestatus.State, why string) {
	for i, s := range c.services {
		if j := slices.IndexFunc(s.Replicas, func(r servicestatus.Replica) bool { return r.Name == name }); j >= 0 {
			s.Replicas, s.Serving = slices.Clone(s.Replicas), s.Serving-1
			s.Replicas[j].State, s.Replicas[j].Reason = state, why
			switch state {
			case servicestatus.Waiting:
				s.Replicas[j].Host = ""
			case servicestatus.Completed:
				s.Completed++
			}
			c.services[i] = s
		}
	}
}

// volume adds a volume. The replica, if any, is tied to it.
func (c *cluster) volume(name, host, replica string) {
	c.storages = append(c.storages, &object.Storage{Node: "id-" + host, Instances: []storage.Instance{{Name: name, ID: "data"}}})
	if service, _, ok := strings.Cut(replica, "."); ok {
		c.bindings = append(c.bindings, api.Binding{
			Service: service, Replica: replica, Volume: name, VolumeID: "data", Node: host, NodeID: "id-" + host, Status: "bound",
		})
		c.containers(replica, func(x *overview.Container) { x.Volumes = []string{name} })
	}
}

func bindPorts(s *servicestatus.Service, bindings string) {
	s.Spec.TaskTemplate.ContainerSpec.Labels = map[string]string{api.LabelRunOptions: `{"HostConfig": {"PortBindings": {` + bindings + `}}}`}
	s.SetSpec(s.Spec)
}

func publish(s *servicestatus.Service, from, to uint32) {
	s.Endpoint.Ports = append(s.Endpoint.Ports, api.ServicePortOf(swarm.PortConfig{Protocol: "tcp", PublishedPort: from, TargetPort: to}))
}

// at returns an endpoint on the named network.
func at(name, address string) overview.Endpoint {
	return overview.Endpoint{Network: "id-" + name, Name: name, Address: netip.MustParseAddr(address)}
}

func running(name, image string, since time.Time, nets ...overview.Endpoint) overview.Container {
	return overview.Container{ID: "id-" + name, Name: name, Image: image, State: "running", Since: since, Networks: nets}
}

// free returns the report of a host on which some GiB are free.
func free(disk, memory uint64) overview.Report {
	return overview.Report{
		Disk:       overview.Capacity{Free: disk << 30, Size: 100 << 30},
		DiskHealth: overview.DiskHealth{Usage: diskspace.Usage{UsedBytes: (100 - disk) << 30, FreeBytes: disk << 30}, Threshold: 95},
		Memory:     overview.Capacity{Free: memory << 30, Size: 8 << 30},
	}
}

// look returns the view of a fake cluster, optionally some time after a change.
func look(t *testing.T, made func(now time.Time) *cluster, wait time.Duration, later func(*cluster)) (v overview.View) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := made(time.Now())
		o := c.overview()
		v = o.Watch(t.Context())
		if later != nil {
			later(c)
			time.Sleep(10 * time.Second) //nolint:forbidigo // virtual time
			o.Watch(t.Context())
			time.Sleep(wait) //nolint:forbidigo // virtual time
			v = o.Watch(t.Context())
		}
	})
	return v
}

// threeHosts is a cluster that runs nothing yet.
func threeHosts() *cluster {
	c := &cluster{facts: map[string]overview.Report{}}
	c.status.State = "cluster"
	c.status.Summary = []string{"3 hosts; the quorum needs 2 of host1, host2, host3."}
	c.networks = append(c.networks, network.Summary{Network: network.Network{ID: "id-bridge", Name: "bridge", Driver: "bridge"}})

	for i, left := range [][2]uint64{{61, 5}, {24, 2}, {70, 6}} {
		report := free(left[0], left[1])
		report.CPU = overview.CPU{Count: 4, Used: 12 + 9*i}
		c.host(fmt.Sprint("host", i+1), report)
	}

	c.connect(func(from, to int) api.Path {
		return api.Path{Encrypted: true, RoundTrip: time.Duration(from+to) * 12 * time.Millisecond}
	})
	return c
}

// shop is a cluster of three hosts that runs a web shop.
func shop(now time.Time) *cluster {
	c := threeHosts()
	c.network("shop_front", "10.0.1.0/24")
	c.network("shop_back", "10.0.2.0/24")
	c.network("watch_default", "10.0.3.0/24")
	back, both := []string{"shop_back"}, []string{"shop_back", "shop_front"}
	day, hours := now.Add(-26*time.Hour), now.Add(-3*time.Hour)

	publish(c.service("shop_web", "shop:2.4", hours, both, "host1", "host2", "host3"), 8080, 80)
	for i := range 3 {
		exited(c.replica(fmt.Sprint("host", i+1), fmt.Sprint("shop_web.", i+1), "shop:2.3", hours, both))
	}

	bindPorts(c.service("shop_db", "postgres:17", day, back, "host1"), `"5432/tcp": [{"HostIp": "127.0.0.1", "HostPort": "5432"}]`)
	c.volume("shop_pgdata", "host1", "shop_db.1")
	c.copies = []api.VolumeCopyStatus{{Volume: "shop_pgdata", Host: "host1", Newest: &api.VolumeCopy{Host: "host2", Time: now.Add(-5 * time.Minute)}}}

	c.service("shop_migrate", "shop:2.4", hours, back, "host2")
	c.lose("shop_migrate.1", servicestatus.Completed, "")
	c.containers("shop_migrate", exited)

	c.service("shop_search", "opensearch:3", day, back, "host3")
	c.volume("shop_index", "host3", "shop_search.1")

	publish(c.service("watch_grafana", "grafana/grafana:12", day, []string{"watch_default"}, "host1"), 3000, 3000)
	c.service("watch_prometheus", "prom/prometheus:3", day, []string{"watch_default"}, "host2")
	c.volume("watch_data", "host2", "watch_prometheus.1")
	c.volume("scratch", "host2", "")

	c.use("shop_web", 0.21, 140)
	c.use("shop_db", 0.34, 1300)
	c.use("shop_search", 0.052, 820)
	c.use("watch_grafana", 0.004, 96)
	c.use("watch_prometheus", 0.03, 410)
	c.release("shop", api.Release{Number: 12, State: api.ReleaseDeployed, Time: hours, Author: "ana@laptop", Revision: api.Revision{Commit: "5e1f0c2a9b7d4e33"}})
	c.release("watch", api.Release{Number: 3, State: api.ReleaseDeployed, Time: day, Author: "root@host1"})

	proxy := running("proxy", "traefik:3.5", day, at("shop_front", "10.0.1.2"))
	proxy.Ports = []string{"80→80", "443→443"}
	backup := overview.Container{ID: "b", Name: "backup", Image: digits, State: "exited", Since: now.Add(-7 * time.Hour)}
	backup.Volumes = []string{"shop_pgdata"}

	f := c.facts["id-host1"]
	f.Containers = append(f.Containers, proxy, backup)
	c.facts["id-host1"] = f
	return c
}

// host3Dies is what happens to the shop. One replica moves, and one waits for its data.
func host3Dies(c *cluster) {
	c.status.Nodes[2].Status = "Down"
	c.status.Summary = append(c.status.Summary, "Only 2 of them are up. If another fails, nothing is deployed, replaced or scheduled.")
	c.lose("shop_search.1", servicestatus.Waiting, "volume shop_index is on host3, which is down")

	c.services[0].Replicas[2].Host = "host2"
	c.replica("host2", "shop_web.3", "shop:2.4", time.Now(), []string{"shop_back", "shop_front"})
	c.use("shop_web", 0.21, 140)
}

// daemonStops leaves host3's containers running.
func daemonStops(c *cluster) {
	c.status.Nodes[2].Status, c.noDaemon = "Down", "id-host3"
	c.found = []api.Finding{problem.DaemonStopped.New("host3", api.Finding{Hosts: []string{"host3"}})}
}

// drained takes the database's host out of service.
func drained(c *cluster) {
	c.status.Nodes[0].Availability = "drain"
	c.lose("shop_db.1", servicestatus.Waiting, "volume shop_pgdata is on host1, which is drained")
	c.containers("shop_db", exited)
}

// degraded has a replica that crashes, an update that hangs, a sick container and a warning.
func degraded(c *cluster) {
	c.lose("shop_web.1", servicestatus.Failing, "task: non-zero exit (3)")
	c.lose("shop_web.2", servicestatus.Failing, "task: non-zero exit (3)")

	grafana := &c.services[4]
	grafana.Update = &swarm.UpdateStatus{State: swarm.UpdateStatePaused, Message: "update paused due to failure or early termination of task"}
	grafana.Replicas[0].Reason = "No such image: grafana/grafana:13@" + digits
	c.services[5].Update = &swarm.UpdateStatus{State: swarm.UpdateStateRollbackCompleted}

	c.release("watch", api.Release{
		Number: 4, State: api.ReleaseRolledBack, Time: time.Now(), Author: "bo@desk", Revision: api.Revision{Commit: "0badc0de0123-dirty"},
		Error: "watch_prometheus is not ready: see `minictl service ps watch_prometheus`",
	})

	c.containers("proxy", func(x *overview.Container) {
		x.Health, x.Since, x.Why = "unhealthy", time.Now(), "curl: (7) Failed to connect to localhost port 8080"
	})
	warned(c)
}

// warned is what an old runc does to a healthy cluster.
func warned(c *cluster) {
	for id, f := range c.facts {
		f.UnsafeRunc = "1.1.5"
		c.facts[id] = f
	}
}

// busy runs twenty stacks behind one proxy.
func busy(now time.Time) *cluster {
	c := threeHosts()
	c.network("proxy", "10.0.0.0/24")
	host := func(i int) string { return fmt.Sprint("host", 1+i%3) }
	publish(c.service("traefik", "traefik:3.5", now, []string{"proxy"}, "host1", "host2"), 443, 443)

	const names = "auth billing blog chat ci crm docs forum git mail media notes photos search shop stats status tickets vault wiki"
	for i, stack := range strings.Fields(names) {
		own := stack + "_default"
		c.network(own, fmt.Sprintf("10.0.%d.0/24", i+1))
		publish(c.service(stack+"_app", "registry.example.org/team/"+stack+":1.2", now, []string{own, "proxy"}, host(i), host(i+1)), 8000+uint32(i), 80)
		c.service(stack+"_cache", "valkey:9", now, []string{own}, host(i))
		c.service(stack+"_db", "postgres:17", now, []string{own}, host(i%7))
		c.volume(stack+"_data", host(i%7), stack+"_db.1")
	}
	return c
}

// databasesDie takes host3 from the busy cluster.
func databasesDie(c *cluster) {
	c.status.Nodes[2].Status = "Down"
	for _, b := range c.bindings {
		if b.Node == "host3" {
			c.lose(b.Replica, servicestatus.Waiting, "volume "+b.Volume+" is on host3, which is down")
		}
	}

	for _, s := range c.services {
		for i, r := range s.Replicas {
			if r.Host == "host3" {
				s.Replicas[i].Host = "host1"
			}
		}
	}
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

	c.host(strings.Repeat("h", 63), overview.Report{Warnings: []api.HostWarning{{Text: evil}}, Containers: []overview.Container{
		bad, running(long, "registry.example.org/"+long+"/"+long+":latest", now, at(long, "fd00::1234:5678:9abc:def0")),
		running("容器容器容器容器容器容器容器容器容器容器容器", "x", now, at("网络网络网络网络网络网络网络网络网络网络", "10.0.4.2")),
	}})

	c.host(strings.Repeat("g", 63), overview.Report{})
	c.connect(func(int, int) api.Path { return api.Path{Relay: evil, RoundTrip: time.Second, Loss: 0.5} })

	host := c.status.Nodes[0].Name
	publish(c.service(evil+"_"+long, evil, now, nil, host), 80, 80)
	c.lose(evil+"_"+long+".1", servicestatus.Waiting, evil+long)
	bindPorts(c.service(long+"_"+long, long, now, []string{long}, host),
		`"80/tcp": [{"HostIp": "fd00:1111:2222:3333:4444:5555:6666:7777", "HostPort": "<img>"}]`)
	c.volume(evil+long, host, long+"_"+long+".1")
	c.found = []api.Finding{{Severity: api.SeverityError, Cause: evil, Cure: "iptables -I " + long, Advice: "`" + evil + "`"}}
	c.release(evil, api.Release{State: api.ReleaseFailed, Time: now, Author: evil + long, Revision: api.Revision{Commit: evil + long}, Error: evil})
	return c
}

// crowded is as large as a cluster gets.
func crowded(now time.Time) *cluster {
	c := &cluster{facts: map[string]overview.Report{}}
	c.network("apps", "10.0.0.0/20")
	c.network("data", "10.1.0.0/20")
	for h := range 50 {
		f := free(50, 4)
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
	c.host("host1", free(90, 7))
	c.status.State = "single"
	c.status.Summary = []string{"host1 is a cluster of its own: overlay networks work, no other host can join yet. minictl cluster init opens it."}
	return c
}
