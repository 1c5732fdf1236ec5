package authz

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// This file holds the rules for writes to the keys of containers' IP addresses. Each rule returns why one operation of
// a member's transaction is forbidden, or nil. A node is protected if it is a live raft peer other than the caller, and
// Request.last holds the transaction's final operation on each key.

// lease is the stored record of who holds an IP address. Heir is the next in line for the address. Unused fields are
// declared too, so that decoding catches a field of the wrong type, which would make the record unreadable.
type lease struct {
	Node                      node.ID
	Endpoint, Container, Name string
	Service                   string
	Static                    bool
	Heir                      struct {
		Node                     node.ID
		Container, Name, Service string
	}
}

// maxLease limits the size in bytes of any value that a worker writes under these rules.
const maxLease = 4096

var errNotTaker = errors.New("whoever wants a free address takes it by itself")

// ManagerAddress lets a manager claim a free address for itself and do anything with its own addresses. It may touch
// those of other nodes in three cases: creating a network reserves addresses for all hosts, removing a network frees
// those without an endpoint, and removing a node frees that node's. The addresses of a node that is not protected are
// open to any change.
func ManagerAddress(r *Request, op store.Op) error {
	old, exists := r.Get(op.Key)

	var was, now lease
	if exists && json.Unmarshal(old, &was) != nil {
		return nil // no readable owner
	}

	network, _ := splitAddress(op.Key)
	if change, ok := r.last[network]; ok {
		_, before := r.Get(network)
		createsNetwork := !before && !change.Delete
		freesWithNetwork := change.Delete && op.Delete && was.Endpoint == ""
		if createsNetwork || freesWithNetwork {
			return nil
		}
	}

	isUnprotected := exists && !r.protected(was.Node)
	deletesNothing := !exists && op.Delete
	freesWithNode := op.Delete && r.last[node.Key(was.Node)].Delete
	if isUnprotected || deletesNothing || freesWithNode {
		return nil
	}

	if !exists {
		if json.Unmarshal(op.Value, &now) != nil || now.Node != r.Caller.ID && now.Node != "" { // a service's address has no node
			return errNotTaker
		}
		return nil
	}
	return onlyHeirChanges(r.Caller.ID, old, op)
}

// WorkerAddress lets a worker claim a free address for itself, and use, free or hand over its own. It may also claim
// one whose lease is damaged, which only the holder can mend.
func WorkerAddress(r *Request, op store.Op) error {
	now, err := workerLease(op)
	if err != nil {
		return err
	}

	old, exists := r.Get(op.Key)
	network, _ := splitAddress(op.Key)

	var was lease
	damaged := exists && json.Unmarshal(old, &was) != nil
	switch {
	case exists && !damaged && was.Node == r.Caller.ID, !exists && op.Delete:
		return nil
	case exists && !damaged:
		return onlyHeirChanges(r.Caller.ID, old, op)
	case now.Node != r.Caller.ID:
		return errNotTaker
	}

	if _, known := r.Get(network); !known {
		return errors.New("there is no such network")
	}
	return nil
}

// workerLease decodes the lease that a worker wants to write. Every host must be able to decode the lease, and the key
// must hold the IP in canonical form, so that one address cannot have two keys.
func workerLease(op store.Op) (l lease, err error) {
	_, ip := splitAddress(op.Key)
	if a, err := netip.ParseAddr(ip); err != nil || a.WithZone("").Unmap().String() != ip {
		return l, errors.New("that is no address")
	}

	if !op.Delete && (len(op.Value) > maxLease || json.Unmarshal(op.Value, &l) != nil) {
		return l, errors.New("that is no lease")
	}
	return l, nil
}

// WorkerUse lets a worker write the key use/NETWORK. A host rewrites that key whenever it claims an address, so that
// another transaction can require that no address was claimed meanwhile.
func WorkerUse(r *Request, op store.Op) error {
	_, known := r.Get(keyspace.NetworkPrefix + strings.TrimPrefix(op.Key, keyspace.UsePrefix))
	if !known || op.Delete || len(op.Value) > maxLease {
		return errors.New("that is no use of a network")
	}
	return nil
}

// WorkerFreed lets a worker record that a replica has recently used one of the worker's own addresses. Such addresses
// are allocated last, because clients may remember them.
func WorkerFreed(r *Request, op store.Op) error {
	value, _ := r.Get(keyspace.AddressPrefix + strings.TrimPrefix(op.Key, keyspace.FreedPrefix))

	var held lease
	if json.Unmarshal(value, &held) != nil || held.Node != r.Caller.ID || op.Delete || len(op.Value) > maxLease {
		return errors.New("a worker frees only its own addresses")
	}
	return nil
}

// splitAddress returns the key of an address's network, and the address.
func splitAddress(key string) (network, ip string) {
	id, ip, _ := strings.Cut(strings.TrimPrefix(key, keyspace.AddressPrefix), "/")
	return keyspace.NetworkPrefix + id, ip
}

// onlyHeirChanges allows a change of another node's lease by which the caller becomes, or ceases to be, next in line for
// the address.
func onlyHeirChanges(caller node.ID, old []byte, op store.Op) error {
	var was, now lease
	readable := json.Unmarshal(old, &was) == nil && json.Unmarshal(op.Value, &now) == nil
	free := func(l lease) bool { return l.Heir.Node == "" || l.Heir.Node == caller }

	if readable && !op.Delete && free(was) && free(now) && sameExcept(old, op.Value, "heir") {
		return nil
	}
	return fmt.Errorf("the address is node %s's", was.Node)
}

// CheckYield checks a transaction by which asker takes addresses that another host has reserved. That host, the owner,
// commits the transaction for asker. The transaction may only claim addresses that its conditions name: the owner
// inspects just those, and would commit anything else with its own rights. Only a manager claims addresses for a
// service, which has no node.
func CheckYield(asker node.Node, t store.Txn) error {
	named := func(key string) bool {
		return slices.ContainsFunc(t.If, func(c store.Cond) bool { return c.Key == key })
	}

	allowed := func(op store.Op) bool {
		if id, ok := strings.CutPrefix(op.Key, keyspace.UsePrefix); ok {
			return len(op.Value) <= maxLease && named(keyspace.NetworkPrefix+id)
		}

		now, err := workerLease(op)
		forService := now.Node == "" && now.Endpoint != "" && !asker.IsWorker()
		return err == nil && strings.HasPrefix(op.Key, keyspace.AddressPrefix) && named(op.Key) && (now.Node == asker.ID || forService)
	}

	foreign := func(c store.Cond) bool {
		return !strings.HasPrefix(c.Key, keyspace.AddressPrefix) && !strings.HasPrefix(c.Key, keyspace.NetworkPrefix)
	}
	if i := slices.IndexFunc(t.If, foreign); i >= 0 && asker.IsWorker() { // a conflict would reveal the key's revision
		return fmt.Errorf("node %s may not read %q: %w", asker.ID, t.If[i].Key, errdefs.ErrPermissionDenied)
	}

	for _, op := range t.Then {
		if op.Delete || op.Prefix || !allowed(op) || CheckText(op.Value) != nil {
			return fmt.Errorf("node %s may not ask another member to change %q: %w", asker.ID, op.Key, errdefs.ErrPermissionDenied)
		}
	}
	return nil
}
