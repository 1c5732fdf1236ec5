package directory

import (
	"slices"
	"testing"
)

func TestShortNamesStayInTheirStack(t *testing.T) {
	of := func(stack string, names ...string) Service { return Service{Stack: stack, Names: names} }
	var d Directory
	d.set(map[string][]Service{
		"shared": {of("a", "a_db", "db", "peers"), of("a", "a_api", "api")},
		"own":    {of("Z", "z_db", "db", "peers"), of("Z", "z_web", "web"), of("Z", "z_canary", "canary", "web")},
	})

	for name, want := range map[string]string{
		"db": "z_db", "tasks.db": "tasks.z_db",
		"a_db": "a_db", "db.shared": "db.shared", "api": "api", // the other stack can still be reached
		"peers": "peers", "web": "web", // aliases are shared on purpose
	} {
		if got := d.InStack("Z", []string{"shared", "own"}, name); got != want {
			t.Errorf("%s means %s, want %s", name, got, want)
		}
	}

	if got := d.InStack("Z", []string{"shared"}, "db"); got != "db" {
		t.Errorf("out of sight of its own, db means %s", got)
	}
}

func TestChangedNetworks(t *testing.T) {
	web, db := []Service{{Names: []string{"web"}}}, []Service{{Names: []string{"db"}}}
	var d Directory
	d.set(map[string][]Service{"same": web, "left": web, "other": web})

	got := d.set(map[string][]Service{"same": web, "new": web, "other": db})
	if slices.Sort(got); !slices.Equal(got, []string{"left", "new", "other"}) {
		t.Errorf("changed: %v", got)
	}
}
