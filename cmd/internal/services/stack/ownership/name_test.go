package ownership

import (
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

func TestOnlyAnUnnamedProjectIsAdvisedToAddItsName(t *testing.T) {
	for _, isUnnamed := range []bool{true, false} {
		d := &planning.Deployment{History: records.NewHistory("shop"), State: &planning.State{Name: "shop"}}
		d.Target.Release = &api.ReleaseSpec{}
		d.Req.StackData = api.StackData{IsOtherProject: true, IsNamedAfterFolder: isUnnamed}
		if text := Namesake(d)[0].Text; strings.Contains(text, "add -p shop") != isUnnamed {
			t.Error(text)
		}
	}
}

// renaming is the deploy of shop's folder as store.
type renaming struct {
	Cluster
	Change
	shop Stack
}

func newRenaming() *renaming {
	site := api.StackSite{Source: "ana:/shop", NamedIn: "compose.yaml", Repository: api.Repository{FirstCommit: "a1"}}
	r := &renaming{
		Cluster: clusterOf("store", service("shop_db", declared("shop", "shop_data"))),
		Change:  Change{Site: site, Services: []swarm.ServiceSpec{service("store_db", declared("store", "store_data"))}},
		shop:    Stack{StackSite: site, Routes: []string{"shop.test"}},
	}
	r.addVolume("shop_data", "shop_db")
	return r
}

func (r *renaming) refusal() string {
	r.Stacks["shop"] = r.shop
	return strings.Join(r.Rename(r.Change), "\n")
}

func TestRenameOrSecondInstance(t *testing.T) {
	type step = func(*renaming)
	namedIn := func(where string) step { return func(r *renaming) { r.Site.NamedIn = where } }
	wasNamedIn := func(where string) step { return func(r *renaming) { r.shop.NamedIn = where } }
	withFlag := namedIn(api.NamedInCommand)
	down := func(r *renaming) { r.State.Services = nil }
	elsewhere := func(r *renaming) { r.Site.Source = "ana:/store" }
	withoutGit := func(r *renaming) { r.Site.Repository = api.Repository{} }
	afterFolder := func(r *renaming) { r.IsNamedAfterFolder = true }
	moved := func(r *renaming) { r.MovedStacks = []string{"shop"} }
	sameRoute := func(r *renaming) { r.Services[0] = routed(r.Services[0], "shop.test:80") }
	samePort := func(r *renaming) {
		port := swarm.PortConfig{PublishedPort: 81, Protocol: "tcp", PublishMode: swarm.PortConfigPublishModeIngress}
		r.Services[0].EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{port}}
		r.State.Services[0].Spec.EndpointSpec = r.Services[0].EndpointSpec
	}
	stray := func(r *renaming) {
		r.Hosts = append(r.Hosts, object.Node{Node: swarm.Node{ID: "2"}, Volumes: r.Hosts[0].Volumes})
	}
	mounting := func(m mount.Mount) step { return func(r *renaming) { r.Services[0] = service("store_db", m) } }

	for what, tc := range map[string]struct {
		steps     []step
		isRefused bool
	}{
		"another name in the file":     {nil, true},
		"without git":                  {[]step{withoutGit}, true},
		"in another clone":             {[]step{elsewhere}, true},
		"after down":                   {[]step{down}, true},
		"of an earlier release":        {[]step{wasNamedIn("")}, true},
		"a name in .env":               {[]step{namedIn(api.NamedInDotEnv)}, true},
		"a renamed folder":             {[]step{elsewhere, withoutGit, afterFolder, moved}, true},
		"-p and the route":             {[]step{withFlag, sameRoute}, true},
		"-p and the route, after down": {[]step{withFlag, sameRoute, down}, true},
		"-p and the port":              {[]step{withFlag, samePort}, true},
		"a renamed volume too":         {[]step{mounting(declared("store", "store_pg"))}, true},

		"staging":                   {[]step{withFlag}, false},
		"tests, after down":         {[]step{withFlag, down}, false},
		"production after staging":  {[]step{wasNamedIn(api.NamedInCommand)}, false},
		"a name in another file":    {[]step{namedIn("staging.yaml")}, false},
		"a second clone":            {[]step{elsewhere, afterFolder}, false},
		"a second clone's .env":     {[]step{elsewhere, namedIn(api.NamedInDotEnv)}, false},
		"another project":           {[]step{elsewhere, withoutGit}, false},
		"another project's port":    {[]step{elsewhere, withoutGit, samePort}, false},
		"another folder of the git": {[]step{elsewhere, func(r *renaming) { r.Site.Repository.Folder = "store/" }}, false},
		"a preview":                 {[]step{func(r *renaming) { r.IsPreview = true }}, false},
		"the data is copied":        {[]step{down, func(r *renaming) { r.addVolume("store_data", "") }}, false},
		"copied, beside a stray":    {[]step{down, stray, func(r *renaming) { r.addVolume("store_data", "") }}, false},
		"another git's route":       {[]step{elsewhere, sameRoute, func(r *renaming) { r.Site.Repository.FirstCommit = "b2" }}, false},
		"the data is mounted":       {[]step{down, mounting(external("shop_data"))}, false},
		"the data is deleted":       {[]step{down, func(r *renaming) { r.Hosts[0].Volumes = nil }}, false},
		"it runs already":           {[]step{func(r *renaming) { r.State.Services[0].Spec = r.Services[0] }}, false},
	} {
		r := newRenaming()
		for _, apply := range tc.steps {
			apply(r)
		}
		if refusal := r.refusal(); (refusal != "") != tc.isRefused {
			t.Errorf("%s: %q", what, refusal)
		}
	}
}

func TestRenameTakesEverythingAlong(t *testing.T) {
	r := newRenaming()
	r.shop.HasVariables, r.shop.Policy.Protected = true, true
	r.shop.Policy.Limits = api.StackLimits{Memory: 2 << 30, NanoCPUs: 5e8, Pids: 500}
	data := object.Network{Hubs: api.Hubs{"monitor", "shop"}}
	data.Spec.Annotations = swarm.Annotations{Name: "data", Labels: map[string]string{api.LabelStack: "shop"}}
	r.State.Networks, r.Declared = []object.Network{data}, Networks([]string{"data"})
	r.addVolume("shop_db_cache-0a1b2c.m5x1.1", "shop_db")
	r.Stacks["staging"] = Stack{StackSite: api.StackSite{Source: "ana:/shop"}}
	r.addVolume("staging_data", "staging_db")

	const want = `this looks like a rename of shop, and store would start without the data in ` +
		`volume shop_data on host1, volume shop_db_cache-0a1b2c.m5x1.1 on host1
to take the data along, run these commands, and then deploy again:
    minictl env get -p shop | minictl env import -p store -
    minictl compose -p shop down --remove-orphans --confirm shop
    minictl --node host1 volume export shop_data | minictl --node host1 volume import store_data
    minictl --node host1 volume export shop_db_cache-0a1b2c.m5x1.1 | minictl --node host1 volume import store_db_cache-0a1b2c.1
that deploy takes over network data, so add --confirm shop
after that deploy, take the settings along too:
    minictl network update --hub store --hub-rm shop data
    minictl stack limit store --memory 2g --cpus 0.5 --pids 500
    minictl stack protect store
if it is staging that you have renamed, take that stack and its volumes instead
to go on as shop, give the project that name again. For a second, empty instance, add --confirm store`
	if got := r.refusal(); got != want {
		t.Errorf("got\n%s", got)
	}

	r.addVolume("store_data", "")
	if got := r.refusal(); strings.Contains(got, "shop_data") || !strings.Contains(got, "shop_db_cache") {
		t.Errorf("after one of the copies:\n%s", got)
	}
}

func TestRenameNamesTheUsers(t *testing.T) {
	r := newRenaming()
	var n object.Network
	n.ID, n.Spec.Name, n.Spec.Labels = "id-data", "data", map[string]string{api.LabelStack: "shop"}
	r.State.Networks = append(r.State.Networks, n)
	r.State.Services = append(r.State.Services, swarm.Service{Spec: service("acme_web")})
	for i := range r.State.Services {
		r.State.Services[i].Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: n.ID}}
	}
	if got := r.refusal(); !strings.Contains(got, "--remove-orphans --confirm acme\n") || !strings.Contains(got, "shop is used by acme") {
		t.Error(got)
	}
}

// A stack of 0.4.0 does not say that its name came from -p, so production looks like its staging under a new name.
func TestStackWithItsOwnPathIsNotRenamed(t *testing.T) {
	used := func(service, path string) *object.Binding {
		return &object.Binding{Replica: object.Replica{Service: service}, Volume: path, Host: "host1", Used: true}
	}
	for _, path := range []string{"/srv/store", "/srv/shop"} {
		r := newRenaming()
		r.shop.NamedIn = ""
		r.Bindings = []*object.Binding{used("shop_db", "/srv/shop"), used("store_db", path)}
		r.Bindings[1].Host = "host2"
		r.Services[0] = service("store_db", mount.Mount{Type: mount.TypeBind, Source: path, Target: "/data"})
		r.Services[0].TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname==host2"}}
		if refusal := r.refusal(); refusal != "" {
			t.Errorf("with %s: %s", path, refusal)
		}
	}
}

func TestRenameChangesAPath(t *testing.T) {
	for place, isRefused := range map[string]bool{"host1:/srv/shop": false, "host1:/srv/store": true, "host2:/srv/shop": true} {
		host, path, _ := strings.Cut(place, ":")
		r := newRenaming()
		r.Bindings = []*object.Binding{{Replica: object.Replica{Service: "shop_db"}, Volume: "/srv/shop", Host: "host1", Used: true}}
		r.Services[0] = service("store_db", mount.Mount{Type: mount.TypeBind, Source: path, Target: "/data"})
		r.Services[0].TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname==" + host}}
		if refusal := r.refusal(); slices.Contains(strings.Fields(refusal), "/srv/shop") != isRefused {
			t.Errorf("with %s: %q", place, refusal)
		}
	}
}
