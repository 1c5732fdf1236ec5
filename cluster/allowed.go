package cluster

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
)

const (
	keyPools  = "address-pools" // the first host decides on them, before there are others
	prefixUse = "use/"          // changes with every address taken of a network
)

// facts is the leader's state against which a request is checked.
type facts struct {
	at func(key string) (value []byte, there bool)
	// active reports whether a node currently participates. Any member may clean up after an inactive one.
	busy func(NodeID) bool
}

// allowed returns an error if ops change something that belongs to another active node.
func allowed(caller NodeID, ops []store.Op, f facts) error {
	last := map[string]store.Op{} // the final operation on each key
	for _, op := range ops {
		last[op.Key] = op
	}
	for _, op := range ops {
		if err := f.allow(caller, op, last); err != nil {
			return fmt.Errorf("node %s may not change %q: %w: %w", caller, op.Key, err, errdefs.ErrPermissionDenied)
		}
	}
	return nil
}

func (f facts) allow(caller NodeID, op store.Op, last map[string]store.Op) error {
	below := func(prefix string) (rest string, ok bool) { return strings.CutPrefix(op.Key, prefix) }
	if op.Prefix {
		if op.Key != prefixToken {
			return fmt.Errorf("members delete key by key")
		}
		return nil
	}

	if op.Key == keyPools || op.Key == keyCluster {
		return fmt.Errorf("it was decided when the cluster began")
	}
	if id, ok := below(prefixNode); ok {
		return f.allowNode(caller, NodeID(id), op)
	}
	if _, ok := below(prefixName); ok {
		return f.allowName(caller, op, last)
	}

	if _, ok := below(prefixNetwork); ok {
		if _, there := f.at(op.Key); there && !op.Delete {
			return fmt.Errorf("a network stays as it was made")
		}
		return nil
	}
	if rest, ok := below(prefixAddress); ok {
		network, _, _ := strings.Cut(rest, "/")
		return f.allowAddress(caller, op, prefixNetwork+network, last)
	}
	return nil
}

// others reports whether owner is an active node other than the caller.
func (f facts) others(caller, owner NodeID) bool { return owner != caller && f.busy(owner) }

// allowNode lets any member register a host. That includes a host retrying a failed join, which may still look active.
func (f facts) allowNode(caller, id NodeID, op store.Op) error {
	if op.Delete {
		return nil
	}

	old, there := f.at(op.Key)
	now, err := decodeNode(op.Value)
	if err != nil || now.ID != id {
		return fmt.Errorf("that is no record of this node")
	}

	var holder NodeID
	if name, taken := f.at(nameKey(now.Name)); taken && json.Unmarshal(name, &holder) == nil && holder != id && f.busy(holder) {
		return fmt.Errorf("the name %s is node %s's", now.Name, holder)
	}

	if was, err := decodeNode(old); there && f.others(caller, id) && (err != nil || was.Name != now.Name || was.Addr != now.Addr || was.DataPath != now.DataPath || was.DataPathPort != now.DataPathPort) {
		return fmt.Errorf("the node takes part, and its record is its own")
	}
	return nil
}

// allowName protects another node's name, unless it is deleted together with that node's record.
func (f facts) allowName(caller NodeID, op store.Op, last map[string]store.Op) error {
	old, there := f.at(op.Key)
	var was, now NodeID
	if !there || json.Unmarshal(old, &was) != nil || !f.others(caller, was) {
		return nil
	}
	if op.Delete {
		if last[nodeKey(was)].Delete {
			return nil
		}
	} else if json.Unmarshal(op.Value, &now) == nil && now == was {
		return nil
	}
	return fmt.Errorf("the name is node %s's", was)
}

// holding is the part of an address's value that matters for authorization.
type holding struct {
	Node     NodeID `json:"node"`
	Endpoint string `json:"endpoint"`
}

// allowAddress lets a member claim a free address for itself and do anything with its own addresses. It may touch those
// of other nodes in three cases: creating a network reserves addresses for all hosts, removing a network frees those
// without an endpoint, and removing a node frees that node's.
func (f facts) allowAddress(caller NodeID, op store.Op, network string, last map[string]store.Op) error {
	old, there := f.at(op.Key)
	var was, now holding
	if there && json.Unmarshal(old, &was) != nil {
		return nil // no readable owner
	}

	if change, ok := last[network]; ok {
		_, before := f.at(network)
		if !before && !change.Delete || change.Delete && op.Delete && was.Endpoint == "" {
			return nil
		}
	}
	if there && !f.others(caller, was.Node) || !there && op.Delete || op.Delete && last[nodeKey(was.Node)].Delete {
		return nil
	}

	if !there {
		if json.Unmarshal(op.Value, &now) != nil || now.Node != caller && now.Node != "" { // a service's address has no node
			return fmt.Errorf("whoever wants a free address takes it by itself")
		}
		return nil
	}
	if !op.Delete && onlyInherits(caller, old, op.Value) {
		return nil
	}
	return fmt.Errorf("the address is node %s's", was.Node)
}

// onlyInherits reports whether the only change is that the caller becomes, or ceases to be, next in line for the
// address.
func onlyInherits(caller NodeID, old, now []byte) bool {
	var was, is map[string]any
	if json.Unmarshal(old, &was) != nil || json.Unmarshal(now, &is) != nil {
		return false
	}
	for _, lease := range []map[string]any{was, is} {
		heir, _ := lease["heir"].(map[string]any)
		if node, _ := heir["node"].(string); node != "" && NodeID(node) != caller {
			return false
		}
		delete(lease, "heir")
	}
	return reflect.DeepEqual(was, is)
}

// mayAsk checks a transaction that asker wants the owner of some addresses to commit for it. It may only claim
// addresses that its conditions name: the owner inspects just those, and would commit anything else with its own
// rights.
func mayAsk(asker NodeID, t store.Txn) error {
	for _, op := range t.Then {
		var now holding
		takes := strings.HasPrefix(op.Key, prefixAddress) && json.Unmarshal(op.Value, &now) == nil && now.Node == asker &&
			slices.ContainsFunc(t.If, func(c store.Cond) bool { return c.Key == op.Key })
		if op.Delete || op.Prefix || !takes && !strings.HasPrefix(op.Key, prefixUse) {
			return fmt.Errorf("node %s may not have another change %q: %w", asker, op.Key, errdefs.ErrPermissionDenied)
		}
	}
	return nil
}
