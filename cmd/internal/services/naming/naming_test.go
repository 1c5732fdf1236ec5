package naming

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// added returns stored with one more service, which has an alias on a network.
func added(stored []*object.Service, stack, name, network, alias string) []*object.Service {
	s := &object.Service{ID: name}
	s.Spec.Name, s.Spec.Labels = name, map[string]string{api.LabelStack: stack}
	s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: network, Aliases: []string{alias}}}
	s.NameClaims = Claims(s, stored, nil)
	return append(stored, s)
}

func TestLookup(t *testing.T) {
	var services []*object.Service
	for _, s := range [][4]string{
		{"shared", "shared_redis", "n1", "Redis"},
		{"acme", "acme_redis", "n1", "redis"},
		{"shop", "shop_redis", "n2", "redis"},
		{"acme", "acme_fake", "n1", "shared_db"},
		{"shared", "shared_db", "n1", "db"},
		{"", "mail", "n1", "smtp"},
		{"acme", "acme_mail", "n1", "mail"},
	} {
		services = added(services, s[0], s[1], s[2], s[3])
	}
	slices.Reverse(services)
	table := NewTable(services)

	data, own := Network{ID: "n1", Name: "My.Data"}, Network{ID: "n2", Name: "shop_default"}
	ofAcme := Network{ID: "n1", Name: "My.Data", Hubs: api.Hubs{"acme"}}
	for _, c := range []struct {
		asker    string
		networks []Network
		name     string
		want     string
	}{
		{"", []Network{data}, "redis", "shared_redis"},
		{"blog", []Network{data}, "tasks.redis", "shared_redis"},
		{"acme", []Network{data}, "redis", "acme_redis"},
		{"acme", []Network{data}, "tasks.redis.my.data", "acme_redis"},
		{"shop", []Network{data, own}, "redis", "shop_redis"},
		{"shop", []Network{data, own}, "redis.my.data", "shared_redis"},
		{"shop", []Network{data}, "redis", "shared_redis"},
		{"blog", []Network{own, data}, "redis", "shop_redis"},
		{"blog", []Network{data}, "acme_redis", "acme_redis"},
		{"blog", []Network{data}, "shared_db", "shared_db"},
		{"blog", []Network{data}, "mail", "mail"},
		{"blog", []Network{data}, "example.com", ""},
		{"blog", []Network{data}, "my.data", ""},

		{"blog", []Network{ofAcme}, "redis", "acme_redis"},
		{"", []Network{ofAcme}, "redis.my.data", "acme_redis"},
		{"blog", []Network{ofAcme}, "mail", "acme_mail"},
		{"blog", []Network{ofAcme}, "db", ""},
		{"shared", []Network{ofAcme}, "redis", "shared_redis"},
		{"acme", []Network{ofAcme}, "db", "shared_db"},
	} {
		if got := table.Lookup(c.asker, c.networks, c.name).Chosen.Service; got != c.want {
			t.Errorf("%s of %q on %v means %q, want %q", c.name, c.asker, c.networks, got, c.want)
		}
	}
}
