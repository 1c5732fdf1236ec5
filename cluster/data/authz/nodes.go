package authz

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// This file holds the rules for writes to the nodes' records, and to the keys that keep their names unique. Each rule
// returns why one operation of a member's transaction is forbidden, or nil. A node is active if it is up and is a raft
// peer, and protected if it is active and is not the caller. A dial-out host is behind a router, and accepts no
// connections.

var errNoRecord = errors.New("that is no record of this node")

// ManagerNode lets a manager register or delete any host, but not alter the record of a protected node. It may write
// that record again unchanged, because a host that retries a failed join may still look active.
func ManagerNode(r *Request, op store.Op) error {
	if op.Delete {
		return nil
	}

	now, err := node.Decode(op.Value)
	if err != nil || node.Key(now.ID) != op.Key {
		return errNoRecord
	}

	var holder node.ID
	if name, taken := r.Get(node.NameKey(now.Name)); taken && json.Unmarshal(name, &holder) == nil && holder != now.ID && r.Active[holder] {
		return fmt.Errorf("the name %s is node %s's", now.Name, holder)
	}

	if old, exists := r.Get(op.Key); exists && r.protected(now.ID) && !bytes.Equal(old, op.Value) {
		return errors.New("the node is active, and its record is its own")
	}
	return nil
}

// ManagerName protects another node's name, unless it is deleted together with that node's record.
func ManagerName(r *Request, op store.Op) error {
	old, exists := r.Get(op.Key)

	var was, now node.ID
	if !exists || json.Unmarshal(old, &was) != nil || !r.protected(was) {
		return nil
	}

	if op.Delete {
		if r.last[node.Key(was)].Delete { // the same transaction deletes the node's record
			return nil
		}
	} else if json.Unmarshal(op.Value, &now) == nil && now == was {
		return nil
	}
	return fmt.Errorf("the name is node %s's", was)
}

// WorkerNode lets a worker update its own node record, except for the name and role, which placement constraints use.
func WorkerNode(r *Request, op store.Op) error {
	was := r.Caller
	now, err := node.Decode(op.Value)

	switch {
	case op.Delete || op.Key != node.Key(was.ID):
		return errors.New("a worker only updates its own record")
	case err != nil || now.ID != was.ID || !Readable(op.Value, new(node.Node)):
		return errNoRecord
	case now.Role != was.Role || now.Name != was.Name || now.Witness != was.Witness:
		return errors.New("a worker's name and role are not its own to change")
	case now.DialOut != was.DialOut:
		return errors.New("whether a worker only dials out is settled when it joins")
	}

	return CheckAddresses(now, r.From, r.Nodes)
}

// CheckAddresses keeps a worker from claiming another node's address. Addresses can be reassigned, though: if the
// worker connects from one of the other node's addresses, that node's record is out of date.
//
// A dial-out host owns no address: private addresses repeat across LANs, and the host is found by its key. Its source
// address proves nothing either, because that is its router's, which may forward ports to another member.
func CheckAddresses(n node.Node, from netip.Addr, nodes map[node.ID]node.Node) error {
	for _, a := range []netip.Addr{n.Addr.Addr(), n.DataPath} {
		for id, o := range nodes {
			outdated := !n.DialOut && hasAddress(o, from)
			if id != n.ID && !o.DialOut && hasAddress(o, a) && !hasAddress(nodes[n.ID], a) && !outdated {
				return fmt.Errorf("the address %s is %s's; if that node is gone, remove it with `minictl node rm`", a, o.Name)
			}
		}
	}
	return nil
}

func hasAddress(n node.Node, a netip.Addr) bool {
	return n.Addr.Addr().Unmap() == a.Unmap() || n.DataPath.Unmap() == a.Unmap()
}
