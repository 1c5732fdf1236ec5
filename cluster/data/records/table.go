package records

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
)

// Table holds the endpoint records of all hosts, as one versioned snapshot for each owning host. It is not safe for
// concurrent use.
type Table struct {
	self   string
	owners map[string]*snapshot
}

// snapshot is one owner's records. Only Merge changes those of other owners.
type snapshot struct {
	version Version
	records map[string]Record // by ID
	bytes   int               // their sizes; not kept for this host
}

func (s *snapshot) remove(id string) {
	if r, ok := s.records[id]; ok {
		s.bytes -= r.size()
		delete(s.records, id)
	}
}

// New makes the table of host self, whose daemon starts with the given incarnation and the records it had when it
// stopped. The incarnation is the major part of a Version, and grows with each start. It is at least 1, because the
// zero Version stands for no snapshot.
func New(self string, incarnation uint64, own []Record) *Table {
	s := &snapshot{version: Version{Incarnation: max(incarnation, 1)}, records: make(map[string]Record, len(own))}
	for _, r := range own {
		s.records[r.ID] = r
	}
	return &Table{self: self, owners: map[string]*snapshot{self: s}}
}

// Change edits this host's records and returns the delta for the other members. If nothing changed, changed is false
// and u is empty.
func (t *Table) Change(put []Record, del []string) (u Update, changed bool) {
	own := t.owners[t.self]
	u = Update{Owner: t.self, Base: own.version}
	next := make(map[string]Record, len(put))
	for _, r := range put { // the last record with an ID wins
		next[r.ID] = r
	}

	for _, id := range slices.Sorted(maps.Keys(next)) {
		if old, ok := own.records[id]; !ok || !old.equal(next[id]) {
			u.Put = append(u.Put, next[id])
			own.records[id] = next[id]
		}
	}

	for _, id := range del {
		if _, put := next[id]; put {
			continue
		}
		if _, ok := own.records[id]; ok {
			u.Del = append(u.Del, id)
			delete(own.records, id)
		}
	}

	if len(u.Put)+len(u.Del) == 0 {
		return Update{}, false
	}

	own.version.Counter++
	u.Version = own.version
	return u, true
}

// Outcome of a Merge.
type Outcome struct {
	Networks []string // whose records changed, sorted
	NeedFull bool     // the update builds on a version that the table lacks; ask for the whole snapshot
	Have     Version  // what the table holds of the owner now
}

// Merge applies another host's update if it is newer than the table's copy. An invalid update is an error and changes
// nothing.
func (t *Table) Merge(u Update) (Outcome, error) {
	if err := u.check(); err != nil {
		return Outcome{}, err
	}
	if u.Owner == t.self {
		return Outcome{}, fmt.Errorf("merge records: they claim to be this host's own: %w", errdefs.ErrInvalidArgument)
	}

	s := t.owners[u.Owner]
	if s == nil {
		s = &snapshot{}
	}
	if u.Version.Compare(s.version) <= 0 {
		return Outcome{Have: s.version}, nil
	}
	if !u.Full && u.Base != s.version {
		return Outcome{NeedFull: true, Have: s.version}, nil
	}

	next := &snapshot{version: u.Version, records: map[string]Record{}}
	if !u.Full {
		maps.Copy(next.records, s.records)
		next.bytes = s.bytes
	}

	for _, id := range u.Del {
		next.remove(id)
	}
	for _, r := range u.Put {
		next.remove(r.ID)
		next.records[r.ID], next.bytes = r, next.bytes+r.size()
	}

	if len(next.records) > maxRecords || next.bytes > maxBytes {
		return Outcome{}, fmt.Errorf("record update of %q: %d records of %d bytes: %w", u.Owner, len(next.records), next.bytes, errdefs.ErrInvalidArgument)
	}

	t.owners[u.Owner] = next
	return Outcome{Networks: difference(s.records, next.records), Have: next.version}, nil
}

// difference returns the networks of the records that differ between a and b.
func difference(a, b map[string]Record) []string {
	nets := map[string]bool{}
	for id, r := range a {
		if o, ok := b[id]; !ok || !r.equal(o) {
			nets[r.Network] = true
			if ok {
				nets[o.Network] = true
			}
		}
	}

	for id, r := range b {
		if _, ok := a[id]; !ok {
			nets[r.Network] = true
		}
	}
	return slices.Sorted(maps.Keys(nets))
}

// Full returns an owner's full snapshot, if the table has one.
func (t *Table) Full(owner string) (u Update, ok bool) {
	s := t.owners[owner]
	if s == nil || (s.version.Compare(Version{}) <= 0) {
		return Update{}, false
	}
	u = Update{Owner: owner, Version: s.version, Full: true}
	for _, id := range slices.Sorted(maps.Keys(s.records)) {
		u.Put = append(u.Put, s.records[id])
	}
	return u, true
}

// Digest returns the version of each snapshot.
func (t *Table) Digest() map[string]Version {
	d := make(map[string]Version, len(t.owners))
	for owner, s := range t.owners {
		d[owner] = s.version
	}
	return d
}

// Missing lists, sorted, the owners of which another table's digest has a newer snapshot than this one. The host itself
// is never among them: see Supersede.
func (t *Table) Missing(digest map[string]Version) []string {
	var owners []string
	for owner, v := range digest {
		if owner == "" || owner == t.self {
			continue
		}
		var have Version
		if s := t.owners[owner]; s != nil {
			have = s.version
		}
		if v.Compare(have) > 0 {
			owners = append(owners, owner)
		}
	}

	slices.Sort(owners)
	return owners
}

// Supersede raises this host's version above seen, the version that another member holds, if that is ahead. It reports
// whether it did, in which case all members need the full snapshot. A member can be ahead if this host has lost its
// saved incarnation, and would then ignore this host's updates.
func (t *Table) Supersede(seen Version) bool {
	own := t.owners[t.self]
	if seen.Compare(own.version) <= 0 || seen.Incarnation >= maxIncarnation { // a higher incarnation would be rejected
		return false
	}
	own.version = Version{Incarnation: seen.Incarnation + 1}
	return true
}

// Drop forgets an owner that has left the cluster for good, and names the networks that this changes.
func (t *Table) Drop(owner string) []string {
	s := t.owners[owner]
	if s == nil || owner == t.self {
		return nil
	}
	delete(t.owners, owner)
	return difference(s.records, nil)
}

// Owners lists the other hosts of which there are snapshots, sorted.
func (t *Table) Owners() []string {
	var owners []string
	for owner := range t.owners {
		if owner != t.self {
			owners = append(owners, owner)
		}
	}
	slices.Sort(owners)
	return owners
}

// Network lists all records of a network, ordered by address, then by ID.
func (t *Table) Network(id string) []Owned {
	var out []Owned
	for owner, s := range t.owners {
		for _, r := range s.records {
			if r.Network == id {
				out = append(out, Owned{Record: r, Owner: owner})
			}
		}
	}
	slices.SortFunc(out, func(a, b Owned) int {
		return cmp.Or(a.Address.Compare(b.Address), a.Address6.Compare(b.Address6), strings.Compare(a.ID, b.ID))
	})
	return out
}

// Networks names the networks on which an owner has records, sorted.
func (t *Table) Networks(owner string) []string {
	s := t.owners[owner]
	if s == nil {
		return nil
	}

	var sorted []string
	for _, r := range s.records {
		if i, found := slices.BinarySearch(sorted, r.Network); !found {
			sorted = slices.Insert(sorted, i, r.Network)
		}
	}
	return sorted
}

// Count returns the number of an owner's records.
func (t *Table) Count(owner string) int {
	if s := t.owners[owner]; s != nil {
		return len(s.records)
	}
	return 0
}
