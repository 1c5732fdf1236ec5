package authz

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/keyspace"
	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/store"
)

// view is the leader's state against which a request is checked.
type view struct {
	get func(key string) (value []byte, exists bool)
	// active reports whether a node currently participates. Any member may clean up after an inactive one.
	active func(node.ID) bool
}

// check returns an error if ops change something that belongs to another active node.
func check(caller node.ID, ops []store.Op, v view) error {
	last := map[string]store.Op{} // the final operation on each key
	for _, op := range ops {
		last[op.Key] = op
	}
	for _, op := range ops {
		if err := v.allow(caller, op, last); err != nil {
			return fmt.Errorf("node %s may not change %q: %w: %w", caller, op.Key, err, errdefs.ErrPermissionDenied)
		}
	}
	return nil
}

func (v view) allow(caller node.ID, op store.Op, last map[string]store.Op) error {
	below := func(prefix string) (rest string, ok bool) { return strings.CutPrefix(op.Key, prefix) }
	if op.Prefix {
		if op.Key != keyspace.TokenPrefix {
			return fmt.Errorf("members must delete key by key")
		}
		return nil
	}

	if op.Key == keyspace.Pools || op.Key == keyspace.Cluster {
		return fmt.Errorf("it was fixed when the cluster began")
	}
	if id, ok := below(keyspace.NodePrefix); ok {
		return v.allowNode(caller, node.ID(id), op)
	}
	if _, ok := below(keyspace.NamePrefix); ok {
		return v.allowName(caller, op, last)
	}

	if _, ok := below(keyspace.NetworkPrefix); ok {
		if _, exists := v.get(op.Key); exists && !op.Delete {
			return fmt.Errorf("a network stays as it was made")
		}
		return nil
	}
	if rest, ok := below(keyspace.AddressPrefix); ok {
		network, _, _ := strings.Cut(rest, "/")
		return v.allowAddress(caller, op, keyspace.NetworkPrefix+network, last)
	}
	return nil
}

// protected reports whether owner is an active node other than the caller.
func (v view) protected(caller, owner node.ID) bool { return owner != caller && v.active(owner) }

// allowNode lets any member register a host. That includes a host retrying a failed join, which may still look active.
// Its record is compared byte by byte, which also protects the fields of newer releases.
func (v view) allowNode(caller, id node.ID, op store.Op) error {
	if op.Delete {
		return nil
	}

	old, exists := v.get(op.Key)
	now, err := node.Decode(op.Value)
	if err != nil || now.ID != id {
		return fmt.Errorf("that is no record of this node")
	}

	var holder node.ID
	if name, taken := v.get(node.NameKey(now.Name)); taken && json.Unmarshal(name, &holder) == nil && holder != id && v.active(holder) {
		return fmt.Errorf("the name %s is node %s's", now.Name, holder)
	}

	if exists && v.protected(caller, id) && !bytes.Equal(old, op.Value) {
		return fmt.Errorf("the node is active, and its record is its own")
	}
	return nil
}

// allowName protects another node's name, unless it is deleted together with that node's record.
func (v view) allowName(caller node.ID, op store.Op, last map[string]store.Op) error {
	old, exists := v.get(op.Key)
	var was, now node.ID
	if !exists || json.Unmarshal(old, &was) != nil || !v.protected(caller, was) {
		return nil
	}
	if op.Delete {
		if last[node.Key(was)].Delete {
			return nil
		}
	} else if json.Unmarshal(op.Value, &now) == nil && now == was {
		return nil
	}
	return fmt.Errorf("the name is node %s's", was)
}

// lease is the part of an address's value that matters for authorization.
type lease struct {
	Node     node.ID `json:"node"`
	Endpoint string  `json:"endpoint"`
}

// takenBy reports whether a member may claim an address with this lease: for itself, or for a service, which has no node.
func (l lease) takenBy(member node.ID) bool {
	return l.Node == member || l.Node == "" && l.Endpoint != ""
}

// allowAddress lets a member claim a free address for itself and do anything with its own addresses. It may touch those
// of other nodes in three cases: creating a network reserves addresses for all hosts, removing a network frees those
// without an endpoint, and removing a node frees that node's.
func (v view) allowAddress(caller node.ID, op store.Op, network string, last map[string]store.Op) error {
	old, exists := v.get(op.Key)
	var was, now lease
	if exists && json.Unmarshal(old, &was) != nil {
		return nil // no readable owner
	}

	if change, ok := last[network]; ok {
		_, before := v.get(network)
		if !before && !change.Delete || change.Delete && op.Delete && was.Endpoint == "" {
			return nil
		}
	}
	if exists && !v.protected(caller, was.Node) || !exists && op.Delete || op.Delete && last[node.Key(was.Node)].Delete {
		return nil
	}

	if !exists {
		if json.Unmarshal(op.Value, &now) != nil || now.Node != caller && now.Node != "" { // a service's address has no node
			return fmt.Errorf("whoever wants a free address takes it by itself")
		}
		return nil
	}
	if !op.Delete && onlyHeirChanges(caller, old, op.Value) {
		return nil
	}
	return fmt.Errorf("the address is node %s's", was.Node)
}

// onlyHeirChanges reports whether the only change is that the caller becomes, or ceases to be, next in line for the
// address.
func onlyHeirChanges(caller node.ID, old, now []byte) bool {
	var was, is map[string]any
	if json.Unmarshal(old, &was) != nil || json.Unmarshal(now, &is) != nil {
		return false
	}
	for _, value := range []map[string]any{was, is} {
		heir, _ := value["heir"].(map[string]any)
		if id, _ := heir["node"].(string); id != "" && node.ID(id) != caller {
			return false
		}
		delete(value, "heir")
	}
	return reflect.DeepEqual(was, is)
}

// CheckYield checks a transaction that asker wants the owner of some addresses to commit for it. It may only claim
// addresses that its conditions name: the owner inspects just those, and would commit anything else with its own
// rights.
func CheckYield(asker node.ID, t store.Txn) error {
	for _, op := range t.Then {
		var now lease
		takes := strings.HasPrefix(op.Key, keyspace.AddressPrefix) && json.Unmarshal(op.Value, &now) == nil && now.takenBy(asker) &&
			slices.ContainsFunc(t.If, func(c store.Cond) bool { return c.Key == op.Key })
		if op.Delete || op.Prefix || !takes && !strings.HasPrefix(op.Key, keyspace.UsePrefix) {
			return fmt.Errorf("node %s may not ask another member to change %q: %w", asker, op.Key, errdefs.ErrPermissionDenied)
		}
	}
	return nil
}
