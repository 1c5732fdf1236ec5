package wire

import (
	"bytes"
	"maps"
	"net/netip"
	"slices"
)

// tableDiff is the difference between the last table sent on a connection and the next table. The first diff on a
// connection is relative to the empty table.
type tableDiff struct {
	Routes       *[]Route                `json:",omitempty"` // all routes, or nil if none has changed
	Services     map[string]*Service     `json:",omitempty"` // changed entries; a nil value deletes the entry
	Certificates map[string]*Certificate `json:",omitempty"` // changed entries; a nil value deletes the entry
	Passwords    map[string]*Users       `json:",omitempty"` // likewise
	Pages        map[string]*[]byte      `json:",omitempty"` // likewise

	// These settings are sent every time, changed or not.
	Thumbprint     string         `json:",omitempty"`
	TrustedProxies []netip.Prefix `json:",omitempty"`
	AccessLog      bool           `json:",omitempty"`
	ChecksRoutes   bool           `json:",omitempty"`
}

// diffTables returns the diff that turns one table into another. The diff shares no memory with either table.
func diffTables(from, to Table) *tableDiff {
	diff := &tableDiff{
		Services:       diffMap(from.Services, to.Services, Service.equal, Service.clone),
		Certificates:   diffMap(from.Certificates, to.Certificates, Certificate.Equal, Certificate.clone),
		Passwords:      diffMap(from.Passwords, to.Passwords, maps.Equal[Users, Users], maps.Clone[Users]),
		Pages:          diffMap(from.Pages, to.Pages, bytes.Equal, bytes.Clone),
		Thumbprint:     to.Thumbprint,
		TrustedProxies: slices.Clone(to.TrustedProxies),
		AccessLog:      to.AccessLog,
		ChecksRoutes:   to.ChecksRoutes,
	}

	if !slices.Equal(from.Routes, to.Routes) {
		// The copy must not be nil: a JSON null would be read as "unchanged".
		routes := append([]Route{}, to.Routes...)
		diff.Routes = &routes
	}
	return diff
}

// apply returns t with the diff applied. The caller's table is not modified.
func (d *tableDiff) apply(t Table) Table {
	if d.Routes != nil {
		t.Routes = *d.Routes
	}
	t.Services = applyMap(t.Services, d.Services)
	t.Passwords = applyMap(t.Passwords, d.Passwords)
	t.Pages = applyMap(t.Pages, d.Pages)
	t.Certificates = applyMap(t.Certificates, d.Certificates)
	t.Thumbprint = d.Thumbprint
	t.TrustedProxies = d.TrustedProxies
	t.AccessLog = d.AccessLog
	t.ChecksRoutes = d.ChecksRoutes
	return t
}

// diffMap returns a clone of each new or changed value, and nil for each deleted key.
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

// applyMap applies a result of diffMap, without modifying from.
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

func (s Service) equal(other Service) bool {
	return s.Name == other.Name &&
		s.UpstreamPending == other.UpstreamPending &&
		slices.EqualFunc(s.Upstreams, other.Upstreams, Upstream.equal)
}

func (u Upstream) equal(other Upstream) bool {
	return u.Addr == other.Addr && u.Local == other.Local && u.Standby == other.Standby && maps.Equal(u.Ports, other.Ports)
}

func (s Service) clone() Service {
	s.Upstreams = slices.Clone(s.Upstreams)
	for i := range s.Upstreams {
		s.Upstreams[i].Ports = maps.Clone(s.Upstreams[i].Ports)
	}
	return s
}

// Equal reports whether both certificates have the same chain and key.
func (c Certificate) Equal(o Certificate) bool {
	return bytes.Equal(c.Chain, o.Chain) && bytes.Equal(c.Key, o.Key)
}

func (c Certificate) clone() Certificate {
	return Certificate{bytes.Clone(c.Chain), bytes.Clone(c.Key)}
}
