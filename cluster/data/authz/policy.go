package authz

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// Policy holds a rule for each key, or for each prefix that ends in a slash.
type Policy map[string]Rule

// Rule says who may do what with a key. The leader's own writes are not checked.
type Rule struct {
	// Manager and Worker check a write by a member with that role.
	Manager, Worker WriteFunc
	Read            Visibility
	// Filter returns the pairs that one worker may see among the keys that it may not read as stored, in any order. These
	// may include keys of other rules. Filter must be safe for concurrent use. Optional.
	Filter func(*View) []store.Pair
	// Reads lists the keys and prefixes that Filter depends on, if those are not all the Filtered ones. Optional.
	Reads []string
}

// WriteFunc returns why one operation of a request is not allowed, or nil.
type WriteFunc func(r *Request, op store.Op) error

// Always is the WriteFunc that allows everything.
func Always(*Request, store.Op) error { return nil }

// Never is the WriteFunc for workers that allows nothing.
func Never(*Request, store.Op) error { return errWorker }

// Marker is the WriteFunc for a key of which only the revision counts. Its value is an empty object.
func Marker(_ *Request, op store.Op) error {
	if op.Delete || string(op.Value) != "{}" {
		return errors.New("that is no marker")
	}
	return nil
}

// Fixed is the WriteFunc for managers that allows nothing. Only the leader writes such a key.
func Fixed(*Request, store.Op) error { return errors.New("it was fixed when the cluster began") }

// Visibility is what workers see of a key. Managers see everything.
type Visibility int

// The visibilities.
const (
	Hidden   Visibility = iota + 1
	Public              // all workers see it
	Own                 // the worker whose ID follows the prefix sees it; for other workers a Rule.Filter decides
	Filtered            // a Rule.Filter decides
)

// hides reports whether a member may not even know if a key exists.
func (p Policy) hides(from node.Node, key string) bool {
	rule, known := p[keyspace.Kind(key)]
	return from.IsWorker() && (!known || rule.Read == Hidden)
}

// Request is a member's transaction, with the state that it is checked against.
type Request struct {
	Caller node.Node
	// Get reads a key. The transaction commits only while every key that was read is unchanged.
	Get func(key string) (value []byte, exists bool)
	// From is the source address of the caller's connection.
	From netip.Addr
	// Nodes holds all members.
	Nodes map[node.ID]node.Node
	// Active holds the members that are up and are raft peers. Managers may delete or change the records of all other
	// members, including workers.
	Active map[node.ID]bool

	last map[string]store.Op // the final operation on each key
}

// Check returns an error unless the rules allow all of t.
func (p Policy) Check(r *Request, t store.Txn) error {
	refuse := func(verb, key string, why error) error {
		return fmt.Errorf("node %s may not %s %q: %w: %w", r.Caller.ID, verb, key, why, errdefs.ErrPermissionDenied)
	}

	for _, c := range t.If { // a conflict would reveal the key's revision
		if p.hides(r.Caller, c.Key) {
			return refuse("read", c.Key, errWorker)
		}
	}

	r.last = map[string]store.Op{}
	for _, op := range t.Then {
		r.last[op.Key] = op
	}

	for _, op := range t.Then {
		if err := p.allow(r, op); err != nil {
			return refuse("change", op.Key, err)
		}
	}
	return nil
}

var errWorker = errors.New("it is a worker")

// allow checks one operation against its key's rule. The only deletion of a whole prefix that it permits is the one by
// which a manager revokes the managers' join tokens.
func (p Policy) allow(r *Request, op store.Op) error {
	rule, known := p[keyspace.Kind(op.Key)]
	switch worker := r.Caller.IsWorker(); {
	case op.Prefix && (worker || op.Key != keyspace.TokenPrefix && op.Key != keyspace.WorkerTokenPrefix):
		return errors.New("members must delete key by key")
	case !known:
		return errors.New("no rule allows that")
	case worker:
		return cmp.Or(rule.Worker(r, op), CheckText(op.Value))
	}
	return rule.Manager(r, op)
}

// protected reports whether owner is an active node other than the caller.
func (r *Request) protected(owner node.ID) bool {
	return r.Active[owner] && owner != r.Caller.ID
}
