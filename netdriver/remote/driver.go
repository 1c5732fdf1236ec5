package remote

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// notifyTimeout is the time limit for notifications. It is short, so that a hung plugin does not hold up a removal.
const notifyTimeout = 4 * time.Second

// Driver manages the networks of one docker network plugin, in the calling thread's namespace.
type Driver struct {
	plugin    *plugin
	sandboxes string // the directory of the sandboxes, which are the containers' network namespaces
	timeout   time.Duration

	mu sync.Mutex // one change at a time
	// created holds the networks and endpoints that the plugin was asked to create and has not deleted.
	created map[netdriver.NetworkID]map[netdriver.EndpointID]bool

	nodesMu sync.Mutex
	nodes   map[Node]bool // the members announced to nodesOf
	nodesOf *peer         // the plugin's process at the last SetNodes
}

// Node is a cluster member, as announced to plugins with global connectivity.
type Node struct {
	Addr netip.Addr
	Self bool
}

var _ netdriver.Driver = (*Driver)(nil)

func newDriver(c Config, p *plugin) *Driver {
	return &Driver{
		plugin:    p,
		sandboxes: c.Sandboxes,
		timeout:   c.Timeout,
		created:   map[netdriver.NetworkID]map[netdriver.EndpointID]bool{},
	}
}

// Type returns the plugin's name.
func (d *Driver) Type() string { return d.plugin.name }

// Check accepts every network. The plugin validates its own options.
func (d *Driver) Check(netdriver.Network) error { return nil }

// Capabilities returns the plugin's capabilities, contacting it if necessary.
func (d *Driver) Capabilities(ctx context.Context) (Capabilities, error) {
	to, err := d.plugin.describe(ctx, networkDriver)
	if err != nil {
		return Capabilities{}, err
	}
	return to.network, nil
}

// Adopt records that an earlier daemon created a network and these endpoints in the plugin.
func (d *Driver) Adopt(id netdriver.NetworkID, endpoints ...netdriver.EndpointID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.created[id] == nil {
		d.created[id] = map[netdriver.EndpointID]bool{}
	}
	for _, e := range endpoints {
		d.created[id][e] = true
	}
}

// SkipGateway asks the plugin whether a new network needs no gateway address.
func (d *Driver) SkipGateway(ctx context.Context, n netdriver.Network, v4, v6 bool) (skip4, skip6 bool, err error) {
	caps, err := d.Capabilities(ctx)
	if err != nil || !caps.GwAllocChecker {
		return false, false, err
	}
	var answer struct{ SkipIPv4, SkipIPv6 bool }
	in := struct{ Options map[string]any }{networkOptions(n, v4, v6)}
	err = d.call(ctx, d.timeout, "GwAllocCheck", in, &answer)
	return answer.SkipIPv4, answer.SkipIPv6, err
}

// Allocate calls AllocateNetwork, once per cluster-wide network. It returns the options that every host must pass to
// Ensure.
func (d *Driver) Allocate(ctx context.Context, n netdriver.Network) (map[string]string, error) {
	// The subnets of a cluster-wide network default to the global address space.
	v4, v6 := pools(n, true)
	var answer struct{ Options map[string]string }
	options := n.Options
	if options == nil {
		options = map[string]string{}
	}
	err := d.call(ctx, d.timeout, "AllocateNetwork", allocateNetwork{string(n.ID), options, v4, v6}, &answer)
	if missingMethod(err) {
		return nil, nil
	}
	return answer.Options, err
}

// Free undoes Allocate.
func (d *Driver) Free(ctx context.Context, id netdriver.NetworkID) error {
	err := d.call(ctx, d.timeout, "FreeNetwork", networkRef{string(id)}, nil)
	if missingMethod(err) {
		return nil
	}
	return err
}

func (d *Driver) call(ctx context.Context, limit time.Duration, method string, in, out any) error {
	return d.plugin.call(ctx, limit, networkDriver, method, in, out)
}

// Ensure creates the network in the plugin, unless that has been done.
func (d *Driver) Ensure(ctx context.Context, n netdriver.Network) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ensure(ctx, n)
}

func (d *Driver) ensure(ctx context.Context, n netdriver.Network) error {
	if d.created[n.ID] != nil {
		return nil
	}
	v4, v6 := pools(n, n.Global)
	in := createNetwork{string(n.ID), networkOptions(n, len(v4) > 0, len(v6) > 0), v4, v6}
	if err := d.call(ctx, d.timeout, "CreateNetwork", in, nil); err != nil {
		return err
	}
	d.created[n.ID] = map[netdriver.EndpointID]bool{}
	return nil
}

// Remove deletes the network from the plugin. It returns ErrUnavailable or ErrNotFound if the plugin is unreachable, and
// ErrFailedPrecondition if endpoints remain to be deleted.
func (d *Driver) Remove(ctx context.Context, n netdriver.Network) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.created[n.ID] == nil {
		return nil
	}
	if left := len(d.created[n.ID]); left > 0 {
		return fmt.Errorf("plugin %s still has %d endpoints of network %s: %w", d.plugin.name, left, n.Name, errdefs.ErrFailedPrecondition)
	}
	if err := d.notify(ctx, "DeleteNetwork", networkRef{string(n.ID)}); err != nil {
		return err
	}
	delete(d.created, n.ID)
	return nil
}

// notify tells the plugin of a change. It fails only if the message was not delivered: a refusal is logged.
func (d *Driver) notify(ctx context.Context, method string, in any) error {
	return d.plugin.notify(ctx, networkDriver, method, in)
}

// Join has the plugin create the endpoint's interface and moves it into the sandbox. If the interface is already there,
// Join reconfigures it.
//
// The first Join returns the plugin's choices, including its gateways, but does not use those gateways. The caller decides
// which of the sandbox's endpoints gets the default route, and joins that one again with the gateways in e.
func (d *Driver) Join(ctx context.Context, n netdriver.Network, e netdriver.Endpoint, s netdriver.Sandbox) (netdriver.Attachment, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.join(ctx, n, e, s)
}

func (d *Driver) join(ctx context.Context, n netdriver.Network, e netdriver.Endpoint, s netdriver.Sandbox) (at netdriver.Attachment, err error) {
	if err := ctx.Err(); err != nil {
		return at, err
	}

	// Look for the interface of an earlier Join. A missing sandbox gives ErrNotFound too, and must fail the Join.
	have, err := sandbox.FindMoved(s.Path, e.ID)
	switch {
	case err == nil:
		d.created[n.ID] = withEndpoint(d.created[n.ID], e.ID)
		return d.reconfigure(ctx, n, e, s, have)
	case !errdefs.IsNotFound(err) || !sandbox.Exists(s.Path):
		return at, err
	}

	// After a Join, the caller replaces its planned e.Interface with the real name, which is empty if the plugin made no
	// interface. Such an endpoint has nothing to reconfigure.
	if d.created[n.ID][e.ID] && e.Interface == "" {
		return at, nil
	}

	if d.created[n.ID][e.ID] { // the endpoint is in another sandbox, or has lost its interface
		if err := d.leave(ctx, n, e); err != nil {
			return at, err
		}
	}
	if err := d.checkNameFree(e, s); err != nil {
		return at, err
	}

	if err := d.ensure(ctx, n); err != nil {
		return at, err
	}
	defer func() {
		if err == nil {
			return
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*notifyTimeout)
		defer cancel()
		if uerr := d.leave(ctx, n, e); uerr != nil {
			err = fmt.Errorf("%w; and it could not be told to forget the endpoint: %w", err, uerr)
		}
	}()

	chosen, err := d.create(ctx, n, &e)
	if err != nil {
		return at, err
	}

	in := join{endpointRef{string(n.ID), string(e.ID)}, s.Path, endpointOptions(e)}
	var answer joined
	if err := d.call(ctx, d.timeout, "Join", in, &answer); err != nil {
		return at, err
	}

	if err := chosen.parseJoin(answer, e.Address6.IsValid()); err != nil {
		return at, invalidAnswer(d.plugin.name, networkDriver, "Join", err)
	}
	// Turn the plugin's static default routes into gateways.
	if !n.Internal { // an internal network's gateways are not used, so it keeps the routes
		chosen.promoteDefaults()
	}
	chosen.routeSubnets(n, e) // a /32 or /128 address needs explicit routes to the network's subnets

	e.Routes = chosen.routes
	at.Decided = &netdriver.Decided{
		Address:   e.Address,
		Address6:  e.Address6,
		MAC:       e.MAC,
		Gateway:   chosen.gateway,
		Gateway6:  chosen.gateway6,
		Routes:    chosen.routes,
		NoGateway: chosen.noGateway,
	}

	// A plugin may create an endpoint without an interface.
	if chosen.link == "" {
		return at, d.external(ctx, n, e, false)
	}

	at.Interface, at.MTU, err = d.moveIn(ctx, &e, s, chosen)
	at.Decided.MAC = e.MAC // moveIn fills in the link's MAC if e had none
	if err != nil {
		return at, err
	}
	return at, d.external(ctx, n, e, false)
}

func withEndpoint(m map[netdriver.EndpointID]bool, id netdriver.EndpointID) map[netdriver.EndpointID]bool {
	if m == nil {
		m = map[netdriver.EndpointID]bool{}
	}
	m[id] = true
	return m
}

// checkNameFree returns ErrAlreadyExists if the interface name is taken in the sandbox.
func (d *Driver) checkNameFree(e netdriver.Endpoint, s netdriver.Sandbox) error {
	in, err := nl.At(s.Path)
	if err != nil {
		return err
	}
	defer in.Close()
	_, err = in.Link(e.Interface)
	if err == nil {
		return fmt.Errorf("the sandbox already has an interface %s: %w", e.Interface, errdefs.ErrAlreadyExists)
	}
	if errdefs.IsNotFound(err) {
		return nil
	}
	return err
}

// create calls CreateEndpoint and stores the addresses that the plugin chose in e.
func (d *Driver) create(ctx context.Context, n netdriver.Network, e *netdriver.Endpoint) (chosen choices, err error) {
	in := createEndpoint{endpointRef: endpointRef{string(n.ID), string(e.ID)}, Options: endpointOptions(*e)}
	if e.Address.IsValid() {
		in.Interface.Address = e.Address.String()
	}
	if e.Address6.IsValid() {
		in.Interface.AddressIPv6 = e.Address6.String()
	}
	if len(e.MAC) > 0 {
		in.Interface.MacAddress = e.MAC.String()
	}

	d.created[n.ID] = withEndpoint(d.created[n.ID], e.ID) // even if the response is lost
	var answer struct{ Interface endpointInterface }
	if err := d.call(ctx, d.timeout, "CreateEndpoint", in, &answer); err != nil {
		if refused(err) {
			delete(d.created[n.ID], e.ID)
		}
		return chosen, err
	}

	if err := chosen.parseInterface(in.Interface, answer.Interface); err != nil {
		return chosen, invalidAnswer(d.plugin.name, networkDriver, "CreateEndpoint", err)
	}

	if chosen.address.IsValid() {
		e.Address = chosen.address
	}
	if chosen.address6.IsValid() {
		e.Address6 = chosen.address6
	}
	if chosen.mac != nil {
		e.MAC = chosen.mac
	}
	return chosen, nil
}

// moveIn moves the plugin's link into the sandbox and configures it.
func (d *Driver) moveIn(ctx context.Context, e *netdriver.Endpoint, s netdriver.Sandbox, chosen choices) (name string, mtu int, err error) {
	c, err := nl.Here()
	if err != nil {
		return "", 0, err
	}
	defer c.Close()

	l, err := c.Link(chosen.link)
	if err != nil {
		return "", 0, invalidAnswer(d.plugin.name, networkDriver, "Join", fmt.Errorf("it names the interface %s, "+
			"which this host does not have",
			chosen.link))
	}

	if e.Interface, err = nameIn(s, *e, chosen); err != nil {
		return "", 0, err
	}
	if len(e.MAC) == 0 {
		e.MAC = l.MAC
	}
	if err := sandbox.MoveIn(c, chosen.link, *e, s); err != nil {
		return "", 0, err
	}

	iface := sandbox.Interface{Endpoint: *e, Sandbox: s, MTU: l.MTU}
	if err := sandbox.Configure(ctx, iface); err != nil {
		return "", 0, err
	}
	return e.Interface, l.MTU, sandbox.Announce(ctx, c, iface)
}

// optionIfname lets the user name the interface, overriding the plugin.
const optionIfname = "com.docker.network.endpoint.ifname"

// nameIn chooses the interface's name in the sandbox. In order of preference: the user's name, the plugin's name, the
// name that the daemon planned (e.Interface) if it has the plugin's prefix, and the lowest free name with that prefix.
func nameIn(s netdriver.Sandbox, e netdriver.Endpoint, chosen choices) (string, error) {
	switch {
	case e.Options[optionIfname] != "": // the daemon has planned the user's name
		return e.Interface, nil
	case chosen.name != "":
		return chosen.name, nil
	case chosen.prefix == "" || isNumbered(e.Interface, chosen.prefix):
		return e.Interface, nil
	}

	in, err := nl.At(s.Path)
	if err != nil {
		return "", err
	}
	defer in.Close()

	links, err := in.Links()
	if err != nil {
		return "", err
	}

	for i := 0; ; i++ {
		name := fmt.Sprintf("%s%d", chosen.prefix, i)
		if !slices.ContainsFunc(links, func(l nl.Link) bool { return l.Name == name }) {
			return name, nil
		}
	}
}

// isNumbered reports whether name is prefix followed by a number, as eth0 is for eth.
func isNumbered(name, prefix string) bool {
	number, hasPrefix := strings.CutPrefix(name, prefix)
	return hasPrefix && number != "" && strings.Trim(number, "0123456789") == ""
}

// reconfigure updates an interface that is already in the sandbox. e must include the plugin's earlier choices.
func (d *Driver) reconfigure(
	ctx context.Context, n netdriver.Network, e netdriver.Endpoint, s netdriver.Sandbox, have nl.Link,
) (at netdriver.Attachment, err error) {
	if have.Name != e.Interface {
		return at, fmt.Errorf("the endpoint's interface is %s, not %s: %w", have.Name, e.Interface, errdefs.ErrAlreadyExists)
	}

	wasDefault, err := hasDefaultRoute(s, have)
	if err != nil {
		return at, err
	}
	// A plugin's static default route stays static if it has no next hop, or if the network is internal. That route is
	// always there, so it does not show that the caller had made this endpoint the default.
	if slices.ContainsFunc(e.Routes, isDefaultRoute) {
		wasDefault = false
	}

	if err := sandbox.Configure(ctx, sandbox.Interface{Endpoint: e, Sandbox: s, MTU: have.MTU}); err != nil {
		return at, err
	}
	return netdriver.Attachment{Interface: have.Name, MTU: have.MTU}, d.external(ctx, n, e, wasDefault)
}

// hasDefaultRoute reports whether a default route uses the interface.
func hasDefaultRoute(s netdriver.Sandbox, l nl.Link) (bool, error) {
	in, err := nl.At(s.Path)
	if err != nil {
		return false, err
	}
	defer in.Close()
	for _, v6 := range []bool{false, true} {
		if dev, _, err := in.DefaultRoute(v6); err != nil || dev == l.Index {
			return err == nil, err
		}
	}
	return false, nil
}

// external notifies the plugin when the endpoint becomes, or stops being, the sandbox's default route.
func (d *Driver) external(ctx context.Context, n netdriver.Network, e netdriver.Endpoint, wasDefault bool) error {
	isDefault := len(e.Gateways()) > 0
	ref := endpointRef{string(n.ID), string(e.ID)}
	var err error
	switch {
	case isDefault && !wasDefault:
		err = d.call(ctx, d.timeout, "ProgramExternalConnectivity", external{ref, endpointOptions(e)}, nil)
	case wasDefault && !isDefault:
		err = d.call(ctx, d.timeout, "RevokeExternalConnectivity", ref, nil)
	}
	if missingMethod(err) {
		return nil
	}
	return err
}

// Leave moves the interface out of the sandbox and deletes the endpoint from the plugin. If the plugin is unreachable,
// Leave still moves the interface and returns ErrUnavailable or ErrNotFound. The caller should retry.
func (d *Driver) Leave(ctx context.Context, n netdriver.Network, e netdriver.Endpoint) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.leave(ctx, n, e); err != nil {
		return fmt.Errorf("leave network %s: %w", n.Name, err)
	}
	return nil
}

func (d *Driver) leave(ctx context.Context, n netdriver.Network, e netdriver.Endpoint) error {
	ref := endpointRef{string(n.ID), string(e.ID)}
	known := d.created[n.ID][e.ID]
	var errs []error
	if known && len(e.Gateways()) > 0 {
		errs = append(errs, d.notify(ctx, "RevokeExternalConnectivity", ref))
	}
	if known && errors.Join(errs...) == nil {
		errs = append(errs, d.notify(ctx, "Leave", ref))
	}

	// The endpoint does not name its sandbox, so try all of them.
	names, err := sandbox.List(d.sandboxes)
	errs = append(errs, err)
	for _, name := range names {
		errs = append(errs, sandbox.MoveOut(filepath.Join(d.sandboxes, name), e.ID))
	}
	if known && errors.Join(errs...) == nil {
		errs = append(errs, d.notify(ctx, "DeleteEndpoint", ref))
	}

	if err := errors.Join(errs...); err != nil {
		return err
	}

	delete(d.created[n.ID], e.ID)
	return nil
}

// Info returns the plugin's operational data about an endpoint, for display.
func (d *Driver) Info(ctx context.Context, n netdriver.NetworkID, e netdriver.EndpointID) (map[string]string, error) {
	var answer struct{ Value map[string]any }
	err := d.call(ctx, min(notifyTimeout, d.timeout), "EndpointOperInfo", endpointRef{string(n), string(e)}, &answer)
	if missingMethod(err) {
		return nil, nil
	}
	out := map[string]string{}
	for k, v := range answer.Value {
		out[printable(k)] = printable(fmt.Sprint(v))
	}
	return out, err
}

// Forwards reports whether the plugin lists published ports for an endpoint. A successful ProgramExternalConnectivity
// is no proof: Calico accepts that call and does nothing.
func (d *Driver) Forwards(ctx context.Context, n netdriver.NetworkID, e netdriver.EndpointID) bool {
	var answer struct {
		Value struct {
			Ports []portMapping `json:"com.docker.network.portmap"`
		}
	}
	err := d.call(ctx, min(notifyTimeout, d.timeout), "EndpointOperInfo", endpointRef{string(n), string(e)}, &answer)
	return err == nil && len(answer.Value.Ports) > 0
}

// SetNodes announces joined and departed members to a plugin with global connectivity. The next call repeats
// undelivered announcements. Refusals are only logged.
func (d *Driver) SetNodes(ctx context.Context, nodes []Node) error {
	d.nodesMu.Lock()
	defer d.nodesMu.Unlock()

	caps, err := d.Capabilities(ctx)
	if err != nil || caps.ConnectivityScope != scopeGlobal {
		return err
	}

	d.plugin.mu.Lock()
	now := d.plugin.peer
	d.plugin.mu.Unlock()
	if d.nodesOf != now {
		d.nodesOf, d.nodes = now, map[Node]bool{} // a restarted plugin knows no members
	}

	for _, node := range nodes {
		if d.nodes[node] {
			continue
		}
		if err := d.discover(ctx, "DiscoverNew", node); err != nil {
			return err
		}
		d.nodes[node] = true
	}

	for _, node := range slices.Collect(maps.Keys(d.nodes)) {
		if slices.Contains(nodes, node) {
			continue
		}
		if err := d.discover(ctx, "DiscoverDelete", node); err != nil {
			return err
		}
		delete(d.nodes, node)
	}
	return nil
}

func (d *Driver) discover(ctx context.Context, method string, n Node) error {
	in := discovery{DiscoveryType: nodeDiscovery}
	in.DiscoveryData.Address, in.DiscoveryData.Self = n.Addr.String(), n.Self
	return d.notify(ctx, method, in)
}
