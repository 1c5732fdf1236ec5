package records

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"
)

// Record describes one endpoint, a container's attachment to a network that spans hosts. The host that runs the
// container is the record's owner, and sends the record to all other hosts.
type Record struct {
	ID        string     `json:"id"`        // endpoint ID, unique in the cluster
	Network   string     `json:"network"`   // network ID
	Container string     `json:"container"` // container ID
	Name      string     `json:"name"`      // container name
	Names     []string   `json:"names,omitempty"`
	Address   netip.Addr `json:"address"` // IPv4; invalid on a network without it
	PrefixLen int        `json:"prefixLen"`
	MAC       string     `json:"mac"`
	// Address6 is the IPv6 address; invalid on a network without it.
	Address6   netip.Addr `json:"address6,omitzero"`
	PrefixLen6 int        `json:"prefixLen6,omitempty"`
	// ReplicaOf is the ID of the service whose task the container is, ready or not.
	ReplicaOf string `json:"replicaOf,omitempty"`
	// Stack is the stack that the container belongs to, if any.
	Stack string `json:"stack,omitempty"`
	// Service is set while the endpoint is a ready task of a service.
	Service *Service `json:"service,omitempty"`
	// Ports lists the cluster-wide ports that the owner's containers serve. It is set only on the host's own record.
	Ports []Port `json:"ports,omitempty"`
}

// Addresses returns the record's addresses with their prefix lengths, IPv4 first.
func (r Record) Addresses() []netip.Prefix {
	var out []netip.Prefix
	for _, p := range []netip.Prefix{netip.PrefixFrom(r.Address, r.PrefixLen), netip.PrefixFrom(r.Address6, r.PrefixLen6)} {
		if p.IsValid() {
			out = append(out, p)
		}
	}
	return out
}

// ServiceID returns the ID of the service whose task the container is, or "".
func (r Record) ServiceID() string {
	if r.Service != nil {
		return r.Service.ID
	}
	return r.ReplicaOf
}

func (r Record) equal(o Record) bool {
	return r.ID == o.ID && r.Network == o.Network && r.Container == o.Container && r.Name == o.Name && r.ReplicaOf == o.ReplicaOf &&
		r.Stack == o.Stack && slices.Equal(r.Names, o.Names) && r.Address == o.Address && r.PrefixLen == o.PrefixLen && r.MAC == o.MAC &&
		r.Address6 == o.Address6 && r.PrefixLen6 == o.PrefixLen6 && r.Service.equal(o.Service) && slices.Equal(r.Ports, o.Ports)
}

// Owned is a record and its owner.
type Owned struct {
	Record
	Owner string
}

// Version orders the states of one owner's snapshot, the set of all its records. The zero Version is older than every
// snapshot.
type Version struct {
	Incarnation uint64 `json:"i"` // grows with each start of the owner's daemon
	Counter     uint64 `json:"c"` // counts the changes within one incarnation
}

// Compare orders versions as cmp.Compare does.
func (v Version) Compare(o Version) int {
	return cmp.Or(cmp.Compare(v.Incarnation, o.Incarnation), cmp.Compare(v.Counter, o.Counter))
}

// Update carries the endpoint records of one host, the owner: either all of them (Full), or the changes between the
// versions Base and Version.
type Update struct {
	Owner   string   `json:"owner"`
	Version Version  `json:"version"`
	Full    bool     `json:"full,omitempty"`
	Base    Version  `json:"base,omitzero"` // of a difference
	Put     []Record `json:"put,omitempty"`
	Del     []string `json:"del,omitempty"` // record IDs
}

// These limits on one owner's records guard against a faulty or hostile member. A joining host gets all owners' records
// in one response.
const (
	maxRecords = 65536
	maxBytes   = 16 << 20
)

// size returns the record's length on the wire.
func (r Record) size() int {
	b, _ := json.Marshal(r) // it has no field that could fail
	return len(b)
}

// maxIncarnation bounds accepted incarnations, so that Table.Supersede, which adds one, cannot overflow.
const maxIncarnation = 1 << 62

// check validates an update from another host.
func (u Update) check() error {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("record update of %q: %s: %w", u.Owner, fmt.Sprintf(format, args...), errdefs.ErrInvalidArgument)
	}

	switch {
	case u.Owner == "":
		return bad("no owner")
	case u.Version.Compare(Version{}) <= 0:
		return bad("no version")
	case u.Version.Incarnation > maxIncarnation:
		return bad("incarnation %d", u.Version.Incarnation)
	case len(u.Put)+len(u.Del) > maxRecords:
		return bad("%d records", len(u.Put)+len(u.Del))
	case u.Full && (len(u.Del) > 0 || u.Base != Version{}):
		return bad("a whole snapshot that deletes or has a base")
	case !u.Full && (u.Base.Incarnation != u.Version.Incarnation || u.Base.Counter >= u.Version.Counter):
		return bad("a difference from version %v to %v", u.Base, u.Version)
	}

	seen := make(map[string]bool, len(u.Put)+len(u.Del))
	for _, r := range u.Put {
		if r.ID == "" || r.Network == "" {
			return bad("a record without ID or network")
		}
		if seen[r.ID] {
			return bad("record %s twice", r.ID)
		}
		if !fits(r.Address, r.PrefixLen) || !fits(r.Address6, r.PrefixLen6) || len(r.Addresses()) == 0 {
			return bad("record %s: addresses %v/%d, %v/%d", r.ID, r.Address, r.PrefixLen, r.Address6, r.PrefixLen6)
		}

		if r.Service != nil && !r.Service.valid() {
			return bad("record %s: service %+v", r.ID, *r.Service)
		}
		if i := slices.IndexFunc(r.Ports, func(p Port) bool { return !p.valid() }); i >= 0 {
			return bad("record %s: port %+v", r.ID, r.Ports[i])
		}
		seen[r.ID] = true
	}

	for _, id := range u.Del {
		if seen[id] {
			return bad("record %s twice", id)
		}
		seen[id] = true
	}
	return nil
}

// fits reports whether bits is a valid prefix length for a.
func fits(a netip.Addr, bits int) bool { return bits >= 0 && bits <= a.BitLen() }
