package composefile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func mustLoad(t *testing.T, o Options) *Project {
	t.Helper()
	p, err := Load(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestFirstSiteIsWhereTheDataIs(t *testing.T) {
	p := mustLoad(t, Options{Dir: files{
		"compose.yaml": "services: {db: {image: a, network_mode: host}, web: {image: a, volumes: [./data:/d]}}",
	}.write(t)})
	onHost, away := Caller{Host: "host1", Local: true}, Caller{Host: "host1"}

	for name, c := range map[string]struct {
		from     Caller
		former   string // the home of the removed stack
		bindings string // SERVICE/VOLUME/HOST
		want     string
	}{
		"new":                       {onHost, "", "", "host1 /new true"},
		"new, from afar":            {away, "", "", "host1  false"},
		"a volume at home":          {onHost, "", "db/data/host2", "host2  false"},
		"a volume that may be away": {onHost, "", "web/data/host2", "host1 /new true"},
		"on a host that has left":   {onHost, "gone", "db/data/gone", "host1 /new true"},
		"a copy of the folder":      {onHost, "", "web/copy/host1", "host1  true"},
		"a copy elsewhere":          {away, "", "web/copy/host2", "host2  false"},
		"a folder":                  {away, "host1", "", "host1 /old false"},
		"a folder elsewhere":        {onHost, "host2", "", "host2 /old false"},
		"another folder there":      {onHost, "host1", "", "host1 /new true"},
		"--home":                    {Caller{Host: "host1", Chosen: "host1"}, "host2", "db/data/host2", "host1  false"},
		"volumes apart":             {away, "", "db/a/host2 db/b/host1", "host1  false"},
	} {
		cluster := Cluster{Hosts: []string{"host1", "host2"}}
		cluster.Stack.StackSite = api.StackSite{Home: c.former, Folder: "/old", WritesHostPaths: true}
		for b := range strings.FieldsSeq(strings.ReplaceAll(c.bindings, "copy", nameAfter("shop", "data"))) {
			part := strings.Split(b, "/")
			cluster.Bindings = append(cluster.Bindings, api.Binding{Service: "shop_" + part[0], Volume: part[1], Node: part[2]})
		}

		site := p.Site(cluster, c.from)
		if got := fmt.Sprintf("%s %s %t", site.Home, strings.Replace(site.Folder, p.Dir, "/new", 1), site.Here); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestFolderFollowsOnlyAMove(t *testing.T) {
	p, there := &Project{Dir: "/new"}, t.TempDir()
	for was, want := range map[string]string{there: there, there + "/moved": "/new", "": ""} {
		if got := p.nextSite(Site{Home: "host1", Folder: was}, Caller{Host: "host1", Local: true}); got.Folder != want {
			t.Errorf("%q becomes %q, want %q", was, got.Folder, want)
		}
	}
}

func TestIsNamedAfterFolder(t *testing.T) {
	dir := web("").write(t)
	named := files{"compose.yaml": "name: shop\nservices: {web: {image: a}}"}.write(t)

	for name, c := range map[string]struct {
		Options
		want bool
	}{
		"without a name": {Options{Dir: dir}, true},
		"with -p":        {Options{Dir: dir, Name: "shop"}, false},
		"with a name":    {Options{Dir: named}, false},
	} {
		if got := mustLoad(t, c.Options).IsNamedAfterFolder(); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// The project has run on host2, where its volumes are, and host1 has been its home.
func TestHomeOutlastsARemoval(t *testing.T) {
	const media = "media: {image: a, volumes: ['/srv/media:/m:ro']}, "
	for name, c := range map[string]struct{ services, through, want string }{
		"beside a filled volume":  {media + "web: {image: a, volumes: [./data:/d]}", "host1", "host1"},
		"beside a pinned service": {media + "web: {image: a, volumes: [db:/d], ports: ['127.0.0.1::80']}", "host1", "host1"},
		"through another host":    {media + "web: {image: a, volumes: [db:/d]}", "host3", "host1"},
		"nothing needs it":        {"web: {image: a, volumes: [db:/d]}", "host3", "host3"},
	} {
		cluster := Cluster{Hosts: []string{"host1", "host2", "host3"}}
		cluster.Stack.Home = "host1"
		for _, volume := range []string{"shop_db", nameAfter("shop", "data")} {
			cluster.Bindings = append(cluster.Bindings, api.Binding{Service: "shop_web", Volume: volume, Node: "host2"})
		}

		p := mustLoad(t, Options{Dir: files{"compose.yaml": "services: {" + c.services + "}\nvolumes: {db: }"}.write(t)})
		if got := p.Site(cluster, Caller{Host: c.through}).Home; got != c.want {
			t.Errorf("%s: the home is %s, want %s", name, got, c.want)
		}
	}
}
