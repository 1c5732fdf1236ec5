package discovery

import (
	"slices"
	"strings"
	"testing"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/runtime/container"
)

func TestEditLines(t *testing.T) {
	old := "127.0.0.1\tlocalhost\n10.0.0.2\tabc\n192.0.2.7 mine"
	got := string(editLines([]byte(old), map[string]bool{"10.0.0.2\tabc\n": true}, []string{"10.0.1.2\tabc\n", ""}))
	if want := "127.0.0.1\tlocalhost\n192.0.2.7 mine\n10.0.1.2\tabc\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLinkParts(t *testing.T) {
	for s, want := range map[string]string{"web": "web as web", "web:db": "web as db", "": "", ":a": "", "a:": "", "a:b:c": ""} {
		target, alias, err := ParseLink(s)
		if (err == nil) != (want != "") || err == nil && target+" as "+alias != want {
			t.Errorf("%q: %s as %s, %v", s, target, alias, err)
		}
	}
}

func TestEndpointNames(t *testing.T) {
	s := &container.Spec{ID: strings.Repeat("ab", 32), Name: "web", Config: &mobycontainer.Config{Hostname: "web"}}
	got := Of(s, &network.EndpointSettings{Aliases: []string{"www", "web"}})
	if want := []string{"web", "www", s.ID[:12]}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
