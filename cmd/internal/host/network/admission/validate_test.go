package admission

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/certs"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/ipam"
)

var addr = netip.MustParseAddr

// world is a store's content.
type world map[string][]byte

func put[T any](w world, key string, value T) { w[key], _ = json.Marshal(value) }

func (w world) facts() *facts { return newFacts(w.pairs(), nil) }

// factsOnWorker returns the facts of a worker that has no task, from the part of the store that it may read.
func (w world) factsOnWorker() *facts {
	policy := slices.Concat(kinds.Base(), control.Kinds(nil), certs.Kinds()).Policy()
	return newFacts(policy.NewView("self", nil).ReadablePairs(w.pairs()), nil)
}

func (w world) pairs() []store.Pair {
	var pairs []store.Pair
	for key, value := range w {
		pairs = append(pairs, store.Pair{Key: key, Value: value})
	}

	slices.SortFunc(pairs, func(a, b store.Pair) int { return compareKey(a, b.Key) })
	return pairs
}

func overlay(id string, vni uint32, labels map[string]string) catalog.Network {
	return catalog.Network{ID: id, Name: id + "-net", Driver: netdriver.TypeOverlay, VNI: vni, Labels: labels, Subnets: []netdriver.Subnet{
		{Prefix: netip.MustParsePrefix("10.0.0.0/16"), Gateway: addr("10.0.0.1")}, {Prefix: netip.MustParsePrefix("fd00::/64")},
	}}
}

// newWorld has the networks "open", "closed" and "apart". On the first two, .10 to .19 are leased to the worker w1, .20 to .29 to
// the worker w2 and .30 to .39 to the manager m. The service web is on both, db on "closed" and mail on "apart".
func newWorld() world {
	w := world{}
	put(w, keyspace.NetworkPrefix+"open", overlay("open", 1, nil))
	put(w, keyspace.NetworkPrefix+"closed", overlay("closed", 2, map[string]string{catalog.LabelWorkers: "false"}))
	put(w, keyspace.NetworkPrefix+"apart", overlay("apart", 3, nil))

	for _, network := range []string{"open", "closed"} {
		for i := range 30 {
			holder := lease{Node: []cluster.NodeID{"w1", "w2", "m"}[i/10]}
			put(w, fmt.Sprintf("%s%s/10.0.0.%d", keyspace.AddressPrefix, network, 10+i), holder)
			put(w, fmt.Sprintf("%s%s/fd00::%d", keyspace.AddressPrefix, network, 10+i), holder)
		}
	}

	for _, a := range []string{"10.0.0.1", "8.8.8.8", "fd00::a00:1e", "fd00::1:0:0:20"} { // the store lets a worker claim any free one
		put(w, keyspace.AddressPrefix+"open/"+a, lease{Node: "w1"})
	}
	put(w, keyspace.AddressPrefix+"open/10.0.0.2", lease{})

	on := map[string][]swarm.NetworkAttachmentConfig{
		"web": {{Target: "open", Aliases: []string{"www"}}, {Target: "closed"}}, "db": {{Target: "closed"}}, "mail": {{Target: "apart"}},
	}
	for name, networks := range on {
		s := object.Service{ID: name + "-id"}
		s.Spec.Name, s.Spec.TaskTemplate.Networks = name, networks
		put(w, object.KeyService+s.ID, s)
	}

	for id, t := range map[string]struct {
		service, node  string
		desired, state swarm.TaskState
	}{
		"runs":     {"web", "w1", "running", "running"},
		"stopping": {"web", "w1", "shutdown", "running"},
		"ended":    {"web", "w1", "running", "failed"},
		"other":    {"web", "m", "running", "running"},
		"mails":    {"mail", "w2", "running", "running"},
	} {
		task := object.Task{ID: id, Service: t.service + "-id", Name: t.service, Slot: 1, Node: t.node, Desired: t.desired}
		task.Spec.Networks = on[t.service]
		if t.service == "web" {
			task.Endpoint.VirtualIPs = []swarm.EndpointVirtualIP{{NetworkID: "open", Addr: netip.MustParsePrefix("10.0.0.2/16")}}
			task.Endpoint.Ports = []api.ServicePort{{PortConfig: swarm.PortConfig{PublishedPort: 80}}, {PortConfig: swarm.PortConfig{PublishedPort: 81, PublishMode: swarm.PortConfigPublishModeHost}}}
		}
		put(w, object.KeyTask+id, task)
		put(w, object.KeyStatus+id, object.Status{Node: t.node, State: t.state})
	}
	return w
}

type edit func(*cluster.Owned)

// record returns what an honest host says of a container.
func record(owner cluster.NodeID, name, address string, edits ...edit) cluster.Owned {
	r := cluster.Owned{Owner: owner, Alive: true, Worker: owner != "m", Record: cluster.Record{
		ID: "e" + address, Container: "c" + address, Name: name, Names: []string{name}, MAC: ipam.MAC(addr(address)).String(),
	}}
	if r.Address = addr(address); r.Address.Is6() {
		r.Address, r.Address6 = netip.Addr{}, r.Address
	}

	for _, e := range edits {
		e(&r)
	}
	return r
}

func mac(text string) edit { return func(r *cluster.Owned) { r.MAC = text } }
func six(text string) edit { return func(r *cluster.Owned) { r.Address6 = addr(text) } }

func aliases(names ...string) edit {
	return func(r *cluster.Owned) { r.Names = append(r.Names, names...) }
}

func ports(number uint16, count int) edit {
	return func(r *cluster.Owned) {
		r.Ports = append(r.Ports, cluster.Port{Proto: "tcp", Port: number, Four: count, Six: count})
	}
}

func serves(r *cluster.Owned) {
	r.Service = &cluster.Service{ID: "web-id", Names: []string{"web", "www"}, VIP: addr("10.0.0.2")}
}

func describe(records []cluster.Owned) string {
	var out []string
	for _, r := range records {
		text := strings.Join(r.Names, " ")
		if len(r.Names) == 0 || r.Name != r.Names[0] {
			text = strings.TrimSpace("(" + r.Name + ") " + text)
		}
		if r.Service != nil {
			text += " serves"
		}
		for _, p := range r.Ports {
			text += fmt.Sprintf(" %d:%d/%d", p.Port, p.Four, p.Six)
		}
		out = append(out, text)
	}
	return strings.Join(out, ", ")
}

type validationCase struct {
	what, network string
	records       []cluster.Owned
	want, why     string
}

func of(records ...cluster.Owned) []cluster.Owned { return records }

// check expects the same verdicts from a manager and from a worker.
func check(t *testing.T, w world, cases []validationCase) {
	t.Helper()
	t.Run("on a manager", func(t *testing.T) { checkFacts(t, w.facts(), cases) })
	t.Run("on a worker", func(t *testing.T) { checkFacts(t, w.factsOnWorker(), cases) })
}

func checkFacts(t *testing.T, f *facts, cases []validationCase) {
	t.Helper()
	for _, c := range cases {
		published := describe(c.records)
		accepted, verdicts := f.validate(c.network, "self", c.records)

		why := ""
		for _, v := range verdicts {
			why += v.why
		}
		if got := describe(accepted); got != c.want || !strings.Contains(why, c.why) || (why == "") != (c.why == "") {
			t.Errorf("%s: believed %q because %q, want %q because %q", c.what, got, why, c.want, c.why)
		}
		if describe(c.records) != published {
			t.Errorf("%s: the stored records were changed", c.what)
		}
	}
}

func TestAddresses(t *testing.T) {
	check(t, newWorld(), []validationCase{
		{"leased", "open", of(record("w1", "a", "10.0.0.10", six("fd00::10"))), "a", ""},
		{"a manager's word", "open", of(record("m", "web", "10.0.0.99", serves)), "web serves", ""},
		{"this host's word", "closed", of(record("self", "a", "10.0.0.99")), "a", ""},
		{"another worker's", "open", of(record("w1", "a", "10.0.0.20")), "", "not leased"},
		{"a manager's IPv6", "open", of(record("w1", "a", "10.0.0.10", six("fd00::30"))), "", "not leased"},
		{"a service's", "open", of(record("w1", "a", "10.0.0.2")), "", "not leased"},
		{"nobody's", "open", of(record("w1", "a", "10.0.0.99")), "", "not leased"},
		{"leased on another network", "apart", of(record("w1", "a", "10.0.0.10")), "", "not leased"},
		{"the gateway", "open", of(record("w1", "a", "10.0.0.1")), "", "not an address for"},
		{"outside the pools", "open", of(record("w1", "a", "8.8.8.8")), "", "not an address for"},
		{"IPv4 as IPv6", "open", of(record("w1", "a", "10.0.0.10", six("::ffff:10.0.0.30"))), "", "malformed"},
		{"no network", "gone", of(record("w1", "a", "10.0.0.10")), "", "no such network"},
		{"a manager's container", "open", of(
			record("w1", "a", "10.0.0.10", func(r *cluster.Owned) { r.Container = "c10.0.0.30" }), record("m", "b", "10.0.0.30"),
		), "b", "another host's"},
	})
}

func TestAddressesAfterATakeover(t *testing.T) {
	f := newWorld().facts()
	f.recovering = true
	checkFacts(t, f, []validationCase{
		{"nobody's", "open", of(record("w1", "a", "10.0.0.99")), "a", ""},
		{"another's", "open", of(record("w1", "a", "10.0.0.20")), "", "not leased"},
		{"used by a manager", "open", of(
			record("w1", "a", "10.0.0.99", func(r *cluster.Owned) { r.ID, r.Container = "x", "y" }), record("m", "b", "10.0.0.99"),
		), "b", "not leased"},
	})
}

func TestMACs(t *testing.T) {
	const chosen = "02:00:00:00:00:07"
	check(t, newWorld(), []validationCase{
		{"chosen", "open", of(record("w1", "a", "10.0.0.10", mac(chosen))), "a", ""},
		{"of its other address", "open", of(record("w1", "a", "10.0.0.10", mac("02:42:0a:00:00:0b"))), "a", ""},
		{"of another's address", "open", of(record("w1", "a", "10.0.0.10", mac("02:42:0a:00:00:1e"))), "", "MAC"},
		{"of a free address", "open", of(record("w1", "a", "10.0.0.10", mac("02:42:0a:00:00:63"))), "", "MAC"},
		{"of another's address, through IPv6", "open", of(record("w1", "a", "fd00::a00:1e")), "", "MAC"},
		{"the default row", "open", of(record("w1", "a", "10.0.0.10", mac("00:00:00:00:00:00"))), "", "MAC"},
		{"broadcast", "open", of(record("w1", "a", "10.0.0.10", mac("ff:ff:ff:ff:ff:ff"))), "", "MAC"},
		{"a manager's, spelled otherwise", "open", of(
			record("w1", "a", "10.0.0.10", mac("0200.0000.0007")), record("m", "b", "10.0.0.30", mac(chosen)),
		), "b", "MAC"},
		{"a dead host's", "open", of(
			record("w1", "a", "10.0.0.10", mac(chosen)), record("m", "b", "10.0.0.30", mac(chosen), func(r *cluster.Owned) { r.Alive = false }),
		), "a, b", ""},
		{"chosen by two workers", "open", of(record("w1", "a", "10.0.0.10", mac(chosen)), record("w2", "b", "10.0.0.20", mac(chosen))), "", "MAC"},
		{"a worker's derived one", "open", of(record("w1", "a", "10.0.0.10", mac("02:42:0a:00:00:14")), record("w2", "b", "10.0.0.20")), "b", "MAC"},
		{"a worker's derived one, of IPv6", "open", of(
			record("w1", "a", "fd00::10", mac("02:42:00:00:00:20")), record("w2", "b", "fd00::20"),
		), "b", "MAC"},
		{"derived by two workers", "open", of(record("w2", "b", "fd00::20"), record("w1", "a", "fd00::1:0:0:20")), "b", "MAC"},
	})
}

func TestReplicas(t *testing.T) {
	task := func(name string, edits ...edit) []cluster.Owned { return of(record("w1", name, "10.0.0.10", edits...)) }
	check(t, newWorld(), []validationCase{
		{"its task", "open", task("web.1.runs", serves), "web.1.runs serves", ""},
		{"told to stop", "open", task("web.1.stopping", serves), "web.1.stopping", ""},
		{"ended", "open", task("web.1.ended", serves), "web.1.ended", "no such task"},
		{"no task", "open", task("a", serves), "a", "no such task"},
		{"another host's task", "open", task("web.1.other", serves), "(c10.0.0.10)", "no such task"},
		{"a task on another network", "open", of(record("w2", "mail.1.mails", "10.0.0.20", serves)), "mail.1.mails", "no such task"},
		{"another service", "open", task("web.1.runs", serves, func(r *cluster.Owned) { r.Service.ID = "db-id" }), "web.1.runs", "no such task"},
		{"another VIP", "open", task("web.1.runs", serves, func(r *cluster.Owned) { r.Service.VIP = addr("10.0.0.30") }), "web.1.runs", "not those"},
		{"other names", "open", task("web.1.runs", serves, func(r *cluster.Owned) { r.Service.Names[1] = "db" }), "web.1.runs", "not those"},
		{"one task twice", "open", append(task("web.1.runs", serves), record("w1", "web.1.runs", "10.0.0.11", serves)),
			"web.1.runs serves, web.1.runs", "no such task"},
		{"without leases", "macvlan/eth0/lan", of(record("w1", "web.1.runs", "192.0.2.1", serves)), "web.1.runs", "no such task"},
	})
}

// A container with a name that its service has chosen is known by its ID.
func TestReplicaWithAChosenName(t *testing.T) {
	w := newWorld()
	spec := swarm.TaskSpec{
		ContainerSpec: &swarm.ContainerSpec{Labels: map[string]string{api.LabelRunOptions: `{"Name": "front"}`}},
		Networks:      []swarm.NetworkAttachmentConfig{{Target: "open", Aliases: []string{"www"}}},
	}
	vips := object.Endpoint{VirtualIPs: []swarm.EndpointVirtualIP{{NetworkID: "open", Addr: netip.MustParsePrefix("10.0.0.2/16")}}}
	put(w, object.KeyService+"web-id", object.Service{Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web"}, TaskTemplate: spec}})
	put(w, object.KeyTask+"runs", object.Task{ID: "runs", Service: "web-id", Name: "web", Node: "w1", Desired: "running", Spec: spec, Endpoint: vips})
	put(w, object.KeyStatus+"runs", object.Status{Node: "w1", State: "running", Container: "c10.0.0.10"})

	check(t, w, []validationCase{
		{"its task", "open", of(record("w1", "front", "10.0.0.10", serves)), "front serves", ""},
		{"another container", "open", of(record("w1", "front", "10.0.0.11", serves)), "(c10.0.0.11)", "no such task"},
		{"another host", "open", of(record("w2", "front", "10.0.0.20")), "(c10.0.0.20)", "belongs to a service"},
	})
}

func TestNames(t *testing.T) {
	own := func(names ...string) []cluster.Owned { return of(record("w1", "a", "10.0.0.10", aliases(names...))) }
	check(t, newWorld(), []validationCase{
		{"of its own", "open", own("b", "web.example"), "a b web.example", ""},
		{"a service's", "open", own("web", "WWW.", "tasks.web", "web.open-net", "tasks.www.open-net", "b"), "a b", "belongs to a service"},
		{"that a replica on both networks would get", "open", own("db"), "a", "belongs to a service"},
		{"of a service that is out of sight", "open", own("mail"), "a mail", ""},
		{"qualified", "open", own("mail.apart-net"), "a", "belongs to a service"},
		{"another host's task's", "open", own("web.1.other", "web.1.other.open-net"), "a", "belongs to a service"},
		{"as its name", "open", of(record("w1", "web", "10.0.0.10")), "(c10.0.0.10)", "belongs to a service"},
		{"listed by its task", "open", of(record("w1", "web.1.runs", "10.0.0.10", aliases("tasks.web", "www", "db"))),
			"web.1.runs tasks.web www", `"db"`},
		{"listed by a task that is told to stop", "open", of(record("w1", "web.1.stopping", "10.0.0.10", aliases("tasks.web"))), "web.1.stopping", ""},
		{"without leases", "macvlan/eth0/lan", of(record("w1", "a", "192.0.2.1", aliases("db.closed-net"))), "a", "belongs to a service"},
	})
}

func TestPorts(t *testing.T) {
	host := func(edits ...edit) []cluster.Owned { return of(record("w1", "in", "10.0.0.10", edits...)) }
	check(t, newWorld(), []validationCase{
		{"its task's", "open", host(ports(80, 1)), "in 80:1/1", ""},
		{"with one that is told to stop", "open", host(ports(80, 2)), "in 80:1/1", ""},
		{"too many", "open", host(ports(80, 1000)), "in 80:1/1", "more containers"},
		{"repeated", "open", append(host(ports(80, 1), ports(80, 1)), record("w1", "in", "10.0.0.11", ports(80, 1))), "in 80:1/1, in", ""},
		{"of host mode", "open", host(ports(81, 1)), "in", "more containers"},
		{"without a task", "open", of(record("w2", "in", "10.0.0.20", ports(80, 1))), "in", "more containers"},
	})
}

func TestClosedNetworkTakesWhatManagersOrder(t *testing.T) {
	w := newWorld()
	for _, grant := range []object.Grant{
		{ID: "1", Node: "w2", Container: "shop-db-run-1", Networks: []string{"closed"}},
		{ID: "2", Node: "w2", Container: "shop-mail-run-2", Networks: []string{"apart"}},
	} {
		put(w, grant.Key(), grant)
	}
	starting := object.Task{ID: "named", Service: "db-id", Name: "db", Slot: 1, Node: "w1", Desired: "running"}
	starting.Spec.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{api.LabelRunOptions: `{"Name":"chosen"}`}}
	starting.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: "closed"}}
	put(w, object.KeyTask+starting.ID, starting)

	f := w.facts()
	check(t, w, []validationCase{
		{"a one-off", "closed", of(record("w2", "shop-db-run-1", "10.0.0.20")), "shop-db-run-1", ""},
		{"another container", "closed", of(record("w2", "a", "10.0.0.20")), "", "closed"},
		{"another host's grant", "closed", of(record("w1", "shop-db-run-1", "10.0.0.10")), "", "closed"},
		{"another network's grant", "closed", of(record("w2", "shop-mail-run-2", "10.0.0.20")), "", "closed"},
	})
	if !f.isOrdered(record("w1", "chosen", "10.0.0.10"), "closed") || f.isOrdered(record("w2", "chosen", "10.0.0.20"), "closed") {
		t.Error("a task with a custom name and no status must pass, and only on its own host")
	}
	if got := f.barred("self", []cluster.Member{{Node: cluster.Node{ID: "w2", Role: cluster.Worker, DataPath: addr("192.0.2.3")}}}); len(got) > 0 {
		t.Errorf("a worker with a grant is barred: %v", got)
	}
}

func TestWorkerCannotPoseAsHub(t *testing.T) {
	w := newWorld()
	n := overlay("open", 256, nil)
	n.Hubs = api.Hubs{"shared"}
	put(w, catalog.KeyNetwork+n.ID, n)
	service := object.Service{ID: "shop-id"}
	service.Spec.Name, service.Spec.Labels = "shop_web", map[string]string{api.LabelStack: "shop"}
	put(w, object.KeyService+service.ID, service)
	task := object.Task{ID: "shops", Service: service.ID, Name: "shop_web", Slot: 1, Node: "w1", Desired: "running"}
	put(w, object.KeyTask+task.ID, task)
	stopping := object.Task{
		ID: "stopping", Service: "removed", Name: "shop_jobs", Slot: 1, Node: "w1", Desired: "remove", Labels: service.Spec.Labels,
	}
	put(w, object.KeyTask+stopping.ID, stopping)
	grant := object.Grant{ID: "1", Node: "w1", Container: "shop-web-run-1", Stack: "shop"}
	put(w, grant.Key(), grant)

	for _, c := range []struct{ container, claimed, want string }{
		{task.ContainerName(), "shop", "shop"},
		{task.ContainerName(), "shared", ""},
		{stopping.ContainerName(), "shop", "shop"},
		{stopping.ContainerName(), "shared", ""},
		{grant.Container, "shop", "shop"},
		{grant.Container, "shared", ""},
		{"its-own", "shared", ""},
	} {
		r := record("w1", c.container, "10.0.0.10")
		r.Stack = c.claimed
		if accepted, _ := w.facts().validate(n.ID, "self", of(r)); len(accepted) != 1 || accepted[0].Stack != c.want {
			t.Errorf("%+v: accepted %+v", c, accepted)
		}
	}
}

func TestClosedNetwork(t *testing.T) {
	f := newWorld().facts()
	check(t, newWorld(), []validationCase{
		{"a task", "closed", of(record("w1", "web.1.runs", "10.0.0.10")), "web.1.runs", ""},
		{"one that drains", "closed", of(record("w1", "web.1.stopping", "10.0.0.10")), "web.1.stopping", ""},
		{"a manager's container", "closed", of(record("m", "a", "10.0.0.30")), "a", ""},
		{"a worker's container", "closed", of(record("w1", "a", "10.0.0.10")), "", "closed"},
		{"an ended task", "closed", of(record("w1", "web.1.ended", "10.0.0.10")), "", "closed"},
		{"another host's task", "closed", of(record("w2", "web.1.runs", "10.0.0.20")), "", "closed"},
		{"a task on another network", "closed", of(record("w2", "mail.1.mails", "10.0.0.20")), "", "closed"},
	})

	member := func(id cluster.NodeID, role cluster.Role, address string) cluster.Member {
		return cluster.Member{Node: cluster.Node{ID: id, Role: role, DataPath: addr(address)}}
	}
	got := f.barred("self", []cluster.Member{
		member("m", cluster.Manager, "192.0.2.1"), member("w1", cluster.Worker, "192.0.2.2"), member("w2", cluster.Worker, "192.0.2.3"),
		member("self", cluster.Worker, "192.0.2.4"), member("posing", cluster.Worker, "192.0.2.1"),
	})
	if want := []firewall.Tunnel{{From: addr("192.0.2.3"), VNI: 2}}; !slices.Equal(got, want) {
		t.Errorf("barred %v, want %v", got, want)
	}
}

// BenchmarkValidate measures revalidating a network with 1,000 containers of workers after a change in the store.
func BenchmarkValidate(b *testing.B) {
	w, a := newWorld(), addr("10.0.1.0")
	var records []cluster.Owned
	for range 1000 {
		a = a.Next()
		put(w, keyspace.AddressPrefix+"open/"+a.String(), lease{Node: "w1"})
		records = append(records, record("w1", "a", a.String(), aliases("0123456789ab")))
	}

	f := w.facts()
	pairs := slices.Concat(f.leases.pairs[1:], f.networks.pairs, f.services.pairs, f.statuses.pairs, f.tasks.pairs)
	for b.Loop() {
		if accepted, _ := newFacts(pairs, f).validate("open", "self", records); len(accepted) != len(records) {
			b.Fatal(len(accepted))
		}
	}
}

func TestOnlyAReplicaHasItsServicesAddresses(t *testing.T) {
	w := newWorld()
	kept := object.KeptAddress{
		Replica: object.Replica{Service: "web", Slot: 1}, ServiceID: "web-id", Network: "open-net", NetworkID: "open", Address: addr("10.0.0.10"),
	}
	put(w, kept.Key(), kept)
	ofWeb := func(r *cluster.Owned) { r.ReplicaOf = "web-id" }

	for name, want := range map[string]bool{"web.1.runs": true, "box": false} {
		accepted, _ := w.facts().validate("open", "m", []cluster.Owned{record("w1", name, "10.0.0.10")})
		if (len(accepted) == 1) != want {
			t.Errorf("%s with the kept address: %+v", name, accepted)
		}
		accepted, _ = w.facts().validate("open", "m", []cluster.Owned{record("w1", name, "10.0.0.11", ofWeb)})
		if len(accepted) != 1 || (accepted[0].ReplicaOf != "") != want {
			t.Errorf("%s as a replica: %+v", name, accepted)
		}
	}
}
