package overlay

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/isolate"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// isolation is the state of a network's netdriver.Isolation.
type isolation struct {
	want      *netdriver.Isolation // nil until SetIsolation; an earlier daemon's filters are kept until then
	table     *isolate.Table       // nil unless the ports are filtered
	isApplied bool                 // the table and all ports are as want says
}

func (i *isolation) isWanted() bool { return i.want != nil && i.want.Allows != nil }

func (i *isolation) closeTable() {
	if i.table != nil {
		i.table.Close()
		i.table = nil
	}
}

// SetIsolation says which of a network's endpoints may exchange frames. It is in force when the call returns, also for open
// connections. If the network is absent from this host, it is stored for a later Join.
func (d *Driver) SetIsolation(_ context.Context, id netdriver.NetworkID, want netdriver.Isolation) error {
	nw := d.acquire(id)
	defer nw.mu.Unlock()

	wasWanted := nw.isolation.isWanted()
	nw.isolation.want = &want
	arePortsRight := nw.isolation.isApplied && wasWanted == nw.isolation.isWanted()
	if arePortsRight && !wasWanted {
		return nil
	}

	if !sandbox.Exists(d.file(id)) { // a crash may have left a plain file, which Join replaces
		nw.isolation.isApplied = true // attach filters each new port
		return nil
	}

	c, err := nl.At(d.file(id))
	if err == nil {
		defer c.Close()
		if arePortsRight {
			err = nw.updateAllowed(c)
		} else {
			_, err = nw.isolatePorts(c)
		}
	}
	if err != nil {
		nw.isolation.isApplied = false
		return fmt.Errorf("isolate endpoints: %w", err)
	}
	return nil
}

// repairIsolation restores the ports' filters, and returns the number of ports on which they were wrong.
func (nw *network) repairIsolation(c *nl.Conn) (corrected int, err error) {
	isUnfinished := nw.isolation.want != nil && !nw.isolation.isApplied
	if !nw.isolation.isWanted() && !isUnfinished {
		return 0, nil
	}
	return nw.isolatePorts(c)
}

// isolatePorts adds or removes the filters of all ports that the bridge has, and returns the number of ports that it has added some to.
func (nw *network) isolatePorts(c *nl.Conn) (changed int, err error) {
	nw.isolation.isApplied = false
	br, err := c.Link(bridgeName)
	if errdefs.IsNotFound(err) {
		return 0, nil // the next Join or repair makes the bridge, and attaches the ports
	}
	if err != nil {
		return 0, err
	}
	attached, err := sandbox.Attached(c, br.Index)
	if err != nil {
		return 0, err
	}

	if !nw.isolation.isWanted() {
		nw.isolation.closeTable()
	} else if err := nw.prepareIsolation(c); err != nil {
		return 0, err
	}

	var errs []error
	for _, a := range attached {
		wasWrong, err := nw.isolatePort(c, a.Port.Index, a.ID)
		if wasWrong {
			changed++
		}
		if _, linkErr := c.LinkAt(a.Port.Index); err != nil && !errdefs.IsNotFound(linkErr) { // its container may just have ended
			errs = append(errs, err)
		}
	}
	nw.isolation.isApplied = len(errs) == 0
	return changed, errors.Join(errs...)
}

// isolateNewPort filters a port that is being attached, and makes its endpoint known to the other ports.
func (nw *network) isolateNewPort(c *nl.Conn, port int, id netdriver.EndpointID) error {
	if !nw.isolation.isWanted() {
		return nil
	}
	if err := nw.prepareIsolation(c); err != nil {
		return err
	}
	_, err := nw.isolatePort(c, port, id)
	return err
}

func (nw *network) isolatePort(c *nl.Conn, port int, id netdriver.EndpointID) (changed bool, err error) {
	if !nw.isolation.isWanted() {
		return false, isolate.Detach(c, port)
	}
	return nw.isolation.table.Attach(c, port, nw.groupOf(id))
}

// prepareIsolation must precede the attachment of a filter, which would otherwise drop allowed frames for a moment.
func (nw *network) prepareIsolation(c *nl.Conn) error {
	// Every container reaches the gateway, so the gateway must not route from one to another.
	if err := c.Do(disableForwarding); err != nil {
		return err
	}
	return nw.updateAllowed(c)
}

// updateAllowed brings the table up to date with the endpoints.
func (nw *network) updateAllowed(c *nl.Conn) error {
	if !nw.isolation.isWanted() {
		return nil
	}

	br, err := c.Link(bridgeName)
	if errdefs.IsNotFound(err) {
		return nil // no port forwards
	}
	if err != nil {
		return err
	}
	if nw.isolation.table == nil {
		if nw.isolation.table, err = isolate.NewTable(); err != nil {
			return err
		}
	}

	var joined []netdriver.Member
	for id, local := range nw.endpoints {
		joined = append(joined, netdriver.Member{ID: id, MAC: local.endpoint.MAC, Group: local.endpoint.Group})
	}
	gateway, _ := nl.MAC(br.MAC)
	return nw.isolation.table.Set(allowedMACs(*nw.isolation.want, joined, gateway))
}

// groupOf returns the group of a local endpoint, which is empty if the endpoint is unknown.
func (nw *network) groupOf(id netdriver.EndpointID) string {
	if local, isJoined := nw.endpoints[id]; isJoined {
		return local.endpoint.Group
	}
	for _, m := range nw.isolation.want.Local {
		if m.ID == id {
			return m.Group
		}
	}
	return ""
}

// allowedMACs returns the MACs that each group on this host may exchange frames with.
//
// A MAC follows its address, which another group may get next. As on the bridge, an endpoint that has joined here wins over the
// remote ones. Those win over want.Local, which may list an endpoint that has left. If several of the same rank have a MAC, nobody
// knows which is stale, and all must be allowed.
func allowedMACs(want netdriver.Isolation, joined []netdriver.Member, gateway nl.HardwareAddr) map[string][]nl.HardwareAddr {
	holders := map[nl.HardwareAddr][]string{}
	for _, rank := range [][]netdriver.Member{want.Local, want.Remote, joined} {
		isListed := map[nl.HardwareAddr]bool{}
		for _, m := range rank {
			mac, ok := nl.MAC(m.MAC)
			if !ok {
				continue
			}
			if !isListed[mac] {
				holders[mac] = nil
			}
			isListed[mac] = true
			holders[mac] = append(holders[mac], m.Group)
		}
	}

	allowed := map[string][]nl.HardwareAddr{}
	for _, local := range slices.Concat(joined, want.Local) {
		if allowed[local.Group] != nil {
			continue
		}
		macs := []nl.HardwareAddr{gateway}
		isStranger := func(group string) bool { return !want.Allows(local.Group, group) }
		for mac, groups := range holders {
			if !slices.ContainsFunc(groups, isStranger) {
				macs = append(macs, mac)
			}
		}
		allowed[local.Group] = macs
	}
	return allowed
}
