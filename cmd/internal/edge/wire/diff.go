package wire

import (
	"bytes"
	"maps"
	"net/netip"
	"slices"
)

// tableDiff leads from the table that a connection has carried last, or from the empty one, to the next.
type tableDiff struct {
	Routes       *[]Route                `json:",omitempty"` // nil if they stay
	Services     map[string]*Service     `json:",omitempty"` // nil for one that goes
	Certificates map[string]*Certificate `json:",omitempty"` // likewise

	Thumbprint     string         `json:",omitempty"`
	TrustedProxies []netip.Prefix `json:",omitempty"`
	AccessLog      bool           `json:",omitempty"`
}

// diffTables returns the change from one table to another. It shares no memory with them.
func diffTables(from, to Table) *tableDiff {
	c := &tableDiff{
		Services:     diffMap(from.Services, to.Services, Service.equal, Service.clone),
		Certificates: diffMap(from.Certificates, to.Certificates, Certificate.Equal, Certificate.clone),
		Thumbprint:   to.Thumbprint, TrustedProxies: slices.Clone(to.TrustedProxies), AccessLog: to.AccessLog,
	}
	if !slices.Equal(from.Routes, to.Routes) {
		c.Routes = new(append([]Route{}, to.Routes...))
	}
	return c
}

// apply returns the changed table, and leaves t as it is.
func (c *tableDiff) apply(t Table) Table {
	if c.Routes != nil {
		t.Routes = *c.Routes
	}
	t.Services, t.Certificates = applyMap(t.Services, c.Services), applyMap(t.Certificates, c.Certificates)
	t.Thumbprint, t.TrustedProxies, t.AccessLog = c.Thumbprint, c.TrustedProxies, c.AccessLog
	return t
}

func diffMap[V any](from, to map[string]V, equal func(a, b V) bool, clone func(V) V) map[string]*V {
	changed := map[string]*V{}
	for key := range from {
		if _, ok := to[key]; !ok {
			changed[key] = nil
		}
	}
	for key, v := range to {
		if old, ok := from[key]; !ok || !equal(old, v) {
			changed[key] = new(clone(v))
		}
	}
	return changed
}

func applyMap[V any](from map[string]V, changed map[string]*V) map[string]V {
	if len(changed) == 0 {
		return from
	}

	to := make(map[string]V, len(from))
	maps.Copy(to, from)
	for key, v := range changed {
		if v == nil {
			delete(to, key)
		} else {
			to[key] = *v
		}
	}
	return to
}

func (s Service) equal(o Service) bool {
	same := func(a, b Upstream) bool { return a.Addr == b.Addr && maps.Equal(a.Ports, b.Ports) }
	return s.Name == o.Name && s.UpstreamPending == o.UpstreamPending && slices.EqualFunc(s.Upstreams, o.Upstreams, same)
}

func (s Service) clone() Service {
	s.Upstreams = slices.Clone(s.Upstreams)
	for i := range s.Upstreams {
		s.Upstreams[i].Ports = maps.Clone(s.Upstreams[i].Ports)
	}
	return s
}

// Equal reports whether both have the same chain and key.
func (c Certificate) Equal(o Certificate) bool {
	return bytes.Equal(c.Chain, o.Chain) && bytes.Equal(c.Key, o.Key)
}

func (c Certificate) clone() Certificate {
	return Certificate{bytes.Clone(c.Chain), bytes.Clone(c.Key)}
}
