package ownership

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/runtime/volume"
)

// service returns a spec in the stack with which its name begins, if the name has an underscore.
func service(name string, mounts ...mount.Mount) swarm.ServiceSpec {
	spec := swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Name: name, Labels: map[string]string{}},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "app:1", Mounts: mounts}},
	}
	if stack, _, isInStack := strings.Cut(name, "_"); isInStack {
		spec.Labels[api.LabelStack] = stack
	}
	return spec
}

func routed(spec swarm.ServiceSpec, routes string) swarm.ServiceSpec {
	spec = api.CloneSpec(spec)
	spec.Labels[api.LabelRoutes] = routes
	return spec
}

func external(name string) mount.Mount {
	return mount.Mount{Type: mount.TypeVolume, Source: name, Target: "/data"}
}

func declared(stack, name string) mount.Mount {
	m := external(name)
	m.VolumeOptions = &mount.VolumeOptions{Labels: map[string]string{api.LabelStack: stack}}
	return m
}

func readOnly(m mount.Mount) mount.Mount {
	m.ReadOnly = true
	return m
}

// clusterOf returns one host with some services, as a change of the stack sees it.
func clusterOf(stack string, specs ...swarm.ServiceSpec) Cluster {
	c := Cluster{State: &planning.State{Name: stack}, Stacks: map[string]Stack{}, Hosts: []object.Node{{Node: swarm.Node{ID: "1"}}}}
	for _, spec := range specs {
		c.State.Services = append(c.State.Services, swarm.Service{Spec: spec})
	}
	return c
}

// addVolume puts a volume on the host, and binds a service to it unless that is empty.
func (c *Cluster) addVolume(name, service string) {
	c.Hosts[0].Volumes = append(c.Hosts[0].Volumes, volume.Instance{Name: name})
	if service != "" {
		replica := object.Replica{Service: service, Slot: 1}
		c.Bindings = append(c.Bindings, &object.Binding{Replica: replica, Volume: name, Node: "1", Host: "host1"})
	}
}

func changeOf(specs ...swarm.ServiceSpec) Change { return Change{Services: specs} }

func wantOwners(t *testing.T, what string, takings []Taking, want string) {
	t.Helper()
	var owners []string
	for _, taking := range takings {
		owners = append(owners, taking.Owner)
	}
	if strings.Join(xslices.SortedUnique(owners), ",") != want {
		t.Errorf("%s: want %q, got %+v", what, want, takings)
	}
}

func TestDomains(t *testing.T) {
	existing := []swarm.ServiceSpec{
		routed(service("shop_web"), "shop.test:80 *.shop.test:80 api.test/v1:80"),
		routed(service("blog_web"), "shop.test/blog:80 blog.sites.test:80"),
		routed(service("loose"), "loose.test:80"),
	}
	for _, tc := range []struct{ service, route, owners string }{
		{"acme_web", "acme.test:80", ""},
		{"acme_web", "shop.test/login:80", "shop"},
		{"acme_web", "shop.test/login,redirect=acme.test", "shop"},
		{"acme_web", "acme.test,redirect=shop.test", ""},
		{"acme_web", "shop.test/blog/admin:80", "blog"},
		{"acme_web", "api.test:80", "shop"},
		{"acme_web", "api.test/v2:80", "shop"},
		{"acme_web", "www.shop.test:80", "shop"},
		{"acme_web", "*.shop.test/login:80", "shop"},
		{"acme_web", "*.sites.test:80", "blog"},
		{"acme_web", "acme.sites.test:80", ""},
		{"acme_web", "shop.test:80", ""}, // a plain refusal
		{"acme_web", "loose.test/acme:80", ""},
		{"tool", "shop.test/tool:80", "shop"},
		{"blog_web", "shop.test/blog:81", ""},
		{"blog_admin", "shop.test/blog/admin:80", ""},
		{"blog_web", "shop.test/login:80", "shop"},
		{"shop_web", "shop.test/cart:80", ""},
		{"shop_web", "api.test/v2:80", ""},
	} {
		wanted := routed(service(tc.service), tc.route)
		if err := routing.Check(wanted); err != nil {
			t.Fatal(err)
		}
		wantOwners(t, tc.service+" with "+tc.route, clusterOf(stackOf(wanted), existing...).Takings(changeOf(wanted)), tc.owners)
	}

	mover := routed(service("acme_web"), "shop.test:80")
	mover.Labels[routing.LabelFrom] = "shop_web"
	wantOwners(t, "a route that moves", clusterOf("acme", existing...).Takings(changeOf(mover)), "shop")
}

func TestRemovedStackReturnsToItsDomain(t *testing.T) {
	c := clusterOf("shop", routed(service("blog_web"), "shop.test/blog:80 sold.test:80"))
	c.Stacks["shop"] = Stack{Routes: []string{"shop.test", "sold.test/login"}}
	for route, owners := range map[string]string{"shop.test:80": "", "shop.test/new:80": "blog", "sold.test/login:80": "blog"} {
		wantOwners(t, route, c.Takings(changeOf(routed(service("shop_web"), route))), owners)
	}
}

func TestPreviewHasItsOwnPartOfTheDomain(t *testing.T) {
	c := clusterOf("pr-1", routed(service("shop_web"), "shop.test:80 *.shop.test:80"))
	repo := api.Repository{FirstCommit: "a1", Origin: "ana/shop"}
	c.Stacks["shop"] = Stack{StackSite: api.StackSite{Source: "ana:/shop", Repository: repo}}
	for route, owners := range map[string]string{"pr-1.shop.test:80": "", "shop.test/pr-1:80": "", "shop.test/login:80": "shop"} {
		change := changeOf(routed(service("pr-1_web"), route))
		change.Site = api.StackSite{Source: "ci:/work", Repository: api.Repository{Origin: "ana/shop"}}
		wantOwners(t, route, c.Takings(change), owners)
		change.Site.Repository.Origin = "ben/blog"
		wantOwners(t, route+" of another project", c.Takings(change), "shop")
	}
}

func TestData(t *testing.T) {
	logs := mount.Mount{Type: mount.TypeBind, Source: "/var/log", Target: "/logs"}
	c := clusterOf("acme",
		service("shop_db", declared("shop", "shop_data"), declared("shop", "common"), logs),
		service("legacy", external("old")),
		service("acme_web", declared("acme", "common")))
	c.Stacks["gone"] = Stack{}
	c.addVolume("gone_data", "gone_db")
	c.addVolume("fixed", "gone_db")

	for what, tc := range map[string]struct {
		mount  mount.Mount
		owners string
	}{
		"a new volume":                   {declared("acme", "acme_data"), ""},
		"writing":                        {external("shop_data"), "shop"},
		"reading an external volume":     {readOnly(external("shop_data")), ""},
		"reading a declared one":         {readOnly(declared("acme", "shop_data")), "shop"},
		"one that is shared already":     {declared("acme", "common"), ""},
		"the system's folder":            {logs, ""},
		"a service's outside of stacks":  {external("old"), "acme"},
		"a removed stack's":              {declared("acme", "gone_data"), "gone"},
		"a removed stack's, as external": {external("gone_data"), ""},
		"one that is named after nobody": {declared("acme", "fixed"), ""},
	} {
		wantOwners(t, what, c.Takings(changeOf(service("acme_db", tc.mount))), tc.owners)
	}

	c.State.Name = ""
	wantOwners(t, "both are outside of stacks", c.Takings(changeOf(service("tool", external("old")))), "")
}

func TestOldStackIsToBeRemovedOnlyIfNoVolumeStaysBehind(t *testing.T) {
	c := clusterOf("store", service("shop_web", external("uploads")))
	advises := func() bool {
		return strings.Contains(c.Takings(changeOf(service("store_web", external("uploads"))))[0].Text, "remove its old stack")
	}
	if !advises() {
		t.Error("no advice for a project whose data follows by itself")
	}
	if c.addVolume("shop_data", "shop_web"); advises() {
		t.Error("the advice leads to an empty volume")
	}
}

func TestValuesOfAnotherEnvironment(t *testing.T) {
	live, staging := service("live_web"), service("staging_web")
	live.TaskTemplate.ContainerSpec.Env = []string{"DATABASE_URL=postgres://u:tulip@db.example.com/shop", "LOG=info"}
	staging.TaskTemplate.ContainerSpec.Env = live.TaskTemplate.ContainerSpec.Env
	c, change := clusterOf("staging", live), changeOf(staging)
	wantOwners(t, "stored values", c.Takings(change), "")

	change.LocalVariables = map[string][]string{"staging_web": {"DATABASE_URL", "LOG"}}
	if takings := c.Takings(change); len(takings) != 1 || !strings.Contains(takings[0].Text, "the same DATABASE_URL as stack live") {
		t.Errorf("from an env_file: %+v", takings)
	}
}

func TestNetworks(t *testing.T) {
	member := service("blog_web")
	member.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "id-data"}}
	c := clusterOf("acme", member)
	for name, stack := range map[string]string{"data": "shared", "proxy": ""} {
		var n object.Network
		n.ID, n.Spec.Name, n.Spec.Labels = "id-"+name, name, map[string]string{api.LabelStack: stack}
		c.State.Networks = append(c.State.Networks, n)
	}

	change := Change{Declared: Networks([]string{"data", "proxy", "acme_default"})}
	for stack, owners := range map[string]string{"acme": "shared", "blog": "", "shared": ""} {
		c.State.Name = stack
		wantOwners(t, stack, c.Takings(change), owners)
	}
}

func TestTags(t *testing.T) {
	built := []string{"web:latest@sha256:" + strings.Repeat("a", 64)}
	running := service("user_web")
	running.TaskTemplate.ContainerSpec.Image = built[0]
	for what, tc := range map[string]struct {
		stack  string
		change Change
		owners string
	}{
		"before the build":       {"acme", Change{DeclaredBuilds: []string{"web"}}, "shop"},
		"after the build":        {"acme", Change{BuiltImages: built}, "shop"},
		"another tag":            {"acme", Change{DeclaredBuilds: []string{"web:acme"}}, ""},
		"a preview":              {"acme", Change{BuiltImages: built, IsPreview: true}, ""},
		"staging":                {"staging", Change{BuiltImages: built, Site: api.StackSite{Source: "ana:/shop"}}, ""},
		"the owner":              {"shop", Change{BuiltImages: built}, ""},
		"one that only runs it":  {"user", Change{DeclaredBuilds: []string{"web"}}, ""},
		"that one's first build": {"user", Change{BuiltImages: built}, "shop"},
	} {
		c := clusterOf(tc.stack, running)
		c.Stacks["shop"] = Stack{StackSite: api.StackSite{Source: "ana:/shop"}, BuiltImages: built}
		c.Stacks["pr-1"] = Stack{Policy: api.StackPolicy{Lifetime: 1}, BuiltImages: built}
		wantOwners(t, what, c.Takings(tc.change), tc.owners)
	}
}

func TestWorkGrowsWithTheRoutes(t *testing.T) {
	allocationsFor := func(count int) float64 {
		routesIn := func(domain string) (label string) {
			for i := range count {
				label += fmt.Sprintf(" site%d.%s:80", i, domain)
			}
			return label
		}
		running := routed(service("shop_web"), routesIn("old.example"))
		wanted := routed(running, routesIn("new.example"))
		c := clusterOf("shop", running, routed(service("blog_web"), routesIn("blog.example")+" site1.new.example/blog:80"))
		return testing.AllocsPerRun(1, func() {
			wantOwners(t, "a move to another domain", c.Takings(changeOf(wanted)), "blog")
			if lifted := routing.LiftedRestrictions(running, wanted); len(lifted) > 0 {
				t.Error(lifted)
			}
		})
	}
	if usual, tenfold := allocationsFor(20), allocationsFor(200); tenfold > 12*usual {
		t.Errorf("%.0f allocations, and %.0f for ten times the routes", usual, tenfold)
	}
}
