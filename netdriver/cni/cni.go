// Package cni is the driver of networks whose endpoints are created by CNI plugins, such as flannel, Calico or the
// reference plugins.
//
// The plugins manage addresses, routes and ports, and Join returns their result. The kernel does not show what a plugin
// created for which endpoint, so the driver writes a record to disk before the first plugin runs. That guarantees an
// eventual DEL for every ADD, even after a crash.
package cni

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/cni/pkg/version"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// Config configures a Driver.
type Config struct {
	Log      *slog.Logger
	Dir      string        // for endpoint records and libcni's cache
	AddLimit time.Duration // time limit for ADD across a network's plugins; default 30 s
	// Step, if set, is called at the named points at which tests inject failures. An error fails that step.
	Step func(name string) error
	// Barred, if set, is called before each plugin runs. An error prevents the run and gives the reason.
	Barred func() error
}

// Driver runs plugins in the calling thread's namespace.
type Driver struct {
	log      *slog.Logger
	dir      string
	addLimit time.Duration
	step     func(name string) error
	exec     *runner
	busy     sync.Map // the containers whose lock is held, so that plugins run for each one at a time; see lock

	mu    sync.Mutex
	names map[string]*sync.RWMutex // by configuration name; GC takes the lock exclusively
}

var _ netdriver.Driver = (*Driver)(nil)

// New returns a Driver.
func New(c Config) *Driver {
	log := c.Log.With("component", "cni")
	if c.Step == nil {
		c.Step = func(string) error { return nil }
	}
	if c.Barred == nil {
		c.Barred = func() error { return nil }
	}
	return &Driver{
		log:      log,
		dir:      c.Dir,
		addLimit: cmp.Or(c.AddLimit, addTime),
		step:     c.Step,
		exec:     &runner{log: log, barred: c.Barred},
		names:    map[string]*sync.RWMutex{},
	}
}

// Type returns "cni".
func (d *Driver) Type() string { return netdriver.TypeCNI }

// client returns a libcni client that searches the network's plugin directories.
func (d *Driver) client(c conf) *libcni.CNIConfig {
	return libcni.NewCNIConfigWithCacheDir(c.bin, filepath.Join(d.dir, "cache"), d.exec)
}

// lockFor returns the lock for a CNI configuration name, which several networks may share.
func (d *Driver) lockFor(name string) *sync.RWMutex {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.names[name] == nil {
		d.names[name] = &sync.RWMutex{}
	}
	return d.names[name]
}

// Check validates the network's options and CNI configuration.
func (d *Driver) Check(n netdriver.Network) error {
	_, err := parse(n.Options)
	return err
}

// Ensure does nothing, because CNI has operations only for endpoints.
func (d *Driver) Ensure(context.Context, netdriver.Network) error { return nil }

// Remove retries DEL for the network's remaining endpoints. Network-wide resources, such as the bridge plugin's bridge,
// are left alone because others may use them.
func (d *Driver) Remove(ctx context.Context, n netdriver.Network) error {
	left, err := d.records(func(r *record) bool { return r.Network == n.ID })
	for _, r := range left {
		if derr := d.withRecord(ctx, r.Endpoint, d.delete); derr != nil {
			err = errors.Join(err, fmt.Errorf("%w; delete %s if there is nothing left to clean up", derr, d.recordPath(r.Endpoint)))
		}
	}
	return err
}

// Prune is like Remove for all networks not in keep. It also deletes partly written records, so it must not run
// concurrently with Join.
func (d *Driver) Prune(ctx context.Context, keep []netdriver.NetworkID) error {
	partial, err := filepath.Glob(filepath.Join(d.recordDir(), tempPrefix+"*"))
	for _, f := range partial {
		err = errors.Join(err, os.Remove(f))
	}
	if err != nil {
		return err
	}

	left, err := d.records(func(r *record) bool { return !slices.Contains(keep, r.Network) })
	for _, r := range left {
		err = errors.Join(err, d.withRecord(ctx, r.Endpoint, d.delete))
	}
	return err
}

// Join runs ADD, unless the endpoint exists. The plugins choose the settings that e leaves unset, and the Attachment
// reports them. If e has no gateways, the first Join keeps the sandbox's existing default routes, or the plugins'
// default routes if the sandbox had none. A later Join sets the default routes as e specifies.
func (d *Driver) Join(ctx context.Context, n netdriver.Network, e netdriver.Endpoint, s netdriver.Sandbox) (netdriver.Attachment, error) {
	defer d.lock(s.ID)()
	made, err := d.join(ctx, n, e, s)
	if err != nil {
		return netdriver.Attachment{}, err
	}
	return made.attachment(e), nil
}

func (d *Driver) join(ctx context.Context, n netdriver.Network, e netdriver.Endpoint, s netdriver.Sandbox) (status, error) {
	var none status
	if err := ctx.Err(); err != nil {
		return none, err
	}
	if !sandbox.Exists(s.Path) {
		return none, fmt.Errorf("network %s: open network namespace %s: %w", n.Name, s.Path, errdefs.ErrNotFound)
	}

	r, err := d.load(e.ID)
	if err != nil {
		return none, err
	}
	if r != nil && r.worksIn(s.Path) {
		return d.rejoin(r, n, e)
	}

	c, err := parse(n.Options)
	if err != nil {
		return none, err
	}

	fresh := &record{
		Endpoint: e.ID, Network: n.ID, Name: n.Name, Container: s.ID, Interface: e.Interface, Sandbox: s.Path, Options: n.Options,
	}
	if r != nil { // the endpoint is in another sandbox, or incomplete
		d.log.Info("an endpoint is made again", "network", n.Name, "endpoint", string(e.ID), "interface", e.Interface)
		fresh.Args = r.Args
	} else if fresh.Args, err = c.capabilityArgs(n, e); err != nil {
		return none, err
	}

	if r != nil {
		// add raises the metrics of the sandbox's default routes while ADD runs. PromoteDefaults restores them.
		promote := func() error { return nl.With((*nl.Conn).PromoteDefaults) } // a daemon may have died during ADD
		if err := errors.Join(sandbox.Do(s.Path, promote), d.delete(ctx, r)); err != nil {
			return none, err
		}
	}
	if hasLink(s.Path, e.Interface) {
		return none, fmt.Errorf("network %s: the sandbox already has an interface %s: %w", n.Name, e.Interface, errdefs.ErrAlreadyExists)
	}

	if err := d.exec.barred(); err != nil { // check before saving a record, which only a DEL removes
		return none, err
	}
	// Some plugins confuse the endpoints of one container. makeRoom refuses such a conflict with a working endpoint,
	// and deletes a conflicting endpoint that a failed DEL has left.
	if err := d.makeRoom(ctx, c, fresh); err != nil {
		return none, err
	}

	at, err := d.add(ctx, c, fresh, e)
	if err != nil {
		// Roll back even if the caller has given up.
		return none, errors.Join(err, d.delete(context.WithoutCancel(ctx), fresh))
	}
	return at, nil
}

// worksIn reports whether the endpoint is complete, and in that sandbox.
func (r *record) worksIn(path string) bool {
	return r.Sandbox == path && len(r.Result) > 0 && hasLink(path, r.Interface)
}

// hasLink reports whether a sandbox has the named interface.
func hasLink(path, name string) bool {
	_, err := linkIn(path, name)
	return err == nil
}

func linkIn(path, name string) (nl.Link, error) {
	c, err := nl.At(path)
	if err != nil {
		return nl.Link{}, err
	}
	defer c.Close()
	return c.Link(name)
}

// runtimeConf converts the record for libcni. If the sandbox is gone the path is empty, so that plugins skip it.
func (r *record) runtimeConf() *libcni.RuntimeConf {
	rt := &libcni.RuntimeConf{
		ContainerID: r.Container, NetNS: r.Sandbox, IfName: r.Interface, Args: r.Args.environment(), CapabilityArgs: r.Args.capabilities(),
	}
	if !sandbox.Exists(r.Sandbox) {
		rt.NetNS = ""
	}
	return rt
}

// add runs the plugins' ADD.
func (d *Driver) add(ctx context.Context, c conf, r *record, e netdriver.Endpoint) (status, error) {
	lock := d.lockFor(c.list.Name)
	lock.RLock()
	defer lock.RUnlock()

	if err := errors.Join(d.save(r), d.step("cni-kept")); err != nil {
		return status{}, err
	}

	ctx, done := withTimeLimit(ctx, d.addLimit)
	defer done()

	in, err := nl.At(r.Sandbox)
	if err != nil {
		return status{}, err
	}
	defer in.Close()

	// Plugins expect a sandbox without a default route. If one exists, Calico fails and Weave omits its own.
	err = in.WithDefaultsDemoted(func() error {
		result, err := d.client(c).AddNetworkList(ctx, c.list, r.runtimeConf())
		if err != nil {
			return networkError(r.Name, err)
		}
		if r.Result, err = json.Marshal(result); err != nil {
			return err
		}
		return errors.Join(r.recordGateways(in), d.step("cni-added"))
	})
	if err != nil {
		return status{}, err
	}

	f, err := r.status()
	if err == nil {
		err = r.checkHonoured(f)
	}
	if err == nil && len(e.Gateways()) > 0 {
		err = r.setDefaultRoutes(f, e)
	}
	if err == nil {
		err = d.save(r)
	}
	return f, err
}

// rejoin implements Join for an endpoint that already exists.
func (d *Driver) rejoin(r *record, n netdriver.Network, e netdriver.Endpoint) (status, error) {
	f, err := r.status()
	if err != nil {
		return f, err
	}
	if !slices.Equal(r.Args.Ports, portMappings(e.Ports)) {
		return f, fmt.Errorf("network %s: CNI plugins publish ports when a container joins, and not later: stop it first: %w",
			n.Name, errdefs.ErrNotImplemented)
	}
	return f, r.setDefaultRoutes(f, e)
}

// Leave runs DEL for the endpoint, if it has a record. If that fails, the sandbox still loses the interface, and the caller should
// retry.
func (d *Driver) Leave(ctx context.Context, _ netdriver.Network, e netdriver.Endpoint) error {
	return d.withRecord(ctx, e.ID, d.delete)
}

// delete runs DEL with the arguments of the ADD, and retries once. After an interrupted ADD, the bridge plugin removes
// the interface but fails on rules that were never created. The retry then succeeds. The container's lock must be held.
func (d *Driver) delete(ctx context.Context, r *record) error {
	c, err := parse(r.Options)
	if err != nil {
		return err
	}

	lock := d.lockFor(c.list.Name)
	lock.RLock()
	defer lock.RUnlock()

	ctx, done := withTimeLimit(ctx, commandTime)
	defer done()

	err = d.client(c).DelNetworkList(ctx, c.list, r.runtimeConf())
	if err != nil && ctx.Err() == nil {
		d.log.Warn("DEL is tried again", "network", r.Name, "endpoint", string(r.Endpoint), "err", err)
		err = d.client(c).DelNetworkList(ctx, c.list, r.runtimeConf())
	}
	if err != nil {
		return errors.Join(networkError(r.Name, err), d.abandon(r))
	}

	if err := d.step("cni-deleted"); err != nil {
		return err
	}
	return d.forget(r.Endpoint)
}

// abandon deletes an endpoint's interface after a failed DEL. It also clears the record's sandbox, because another
// endpoint may use the interface's name by the time DEL is retried.
func (d *Driver) abandon(r *record) (err error) {
	if r.Sandbox == "" {
		return nil
	}
	if l, findErr := linkIn(r.Sandbox, r.Interface); findErr == nil {
		err = sandbox.Do(r.Sandbox, func() error { return nl.With(func(in *nl.Conn) error { return in.Delete(l.Index) }) })
	}
	r.Sandbox = ""
	return errors.Join(err, d.save(r))
}

// Endpoints returns the network's endpoints for which ADD has started and DEL has not succeeded.
func (d *Driver) Endpoints(n netdriver.Network) ([]netdriver.EndpointID, error) {
	all, err := d.records(func(r *record) bool { return r.Network == n.ID })
	var ids []netdriver.EndpointID
	for _, r := range all {
		ids = append(ids, r.Endpoint)
	}
	return ids, err
}

// Verify runs CHECK for an endpoint. It returns nil if the configuration's version lacks CHECK or disables it.
func (d *Driver) Verify(ctx context.Context, _ netdriver.Network, id netdriver.EndpointID) error {
	return d.withRecord(ctx, id, d.verify)
}

func (d *Driver) verify(ctx context.Context, r *record) error {
	if len(r.Result) == 0 || r.Sandbox == "" { // ADD did not complete, or a DEL has failed
		return nil
	}

	c, err := parse(r.Options)
	if err != nil {
		return err
	}

	lock := d.lockFor(c.list.Name)
	lock.RLock()
	defer lock.RUnlock()

	ctx, done := withTimeLimit(ctx, commandTime)
	defer done()

	err = d.client(c).CheckNetworkList(ctx, c.list, r.runtimeConf())
	if err == nil || errors.Is(err, libcni.ErrorCheckNotSupp) {
		return nil
	}
	return networkError(r.Name, err)
}

// Collect runs GC (since CNI 1.1), so that plugins release resources that belong to none of our endpoints. A
// configuration that is shared with another runtime must set disableGC.
func (d *Driver) Collect(ctx context.Context, n netdriver.Network) error {
	c, err := parse(n.Options)
	if err != nil {
		return err
	}

	if can, err := version.GreaterThanOrEqualTo(c.list.CNIVersion, "1.1.0"); err != nil || !can {
		return err
	}

	lock := d.lockFor(c.list.Name)
	lock.Lock()
	defer lock.Unlock()

	all, err := d.records(func(r *record) bool {
		o, err := parse(r.Options)
		return err == nil && o.list.Name == c.list.Name
	})
	if err != nil {
		return err
	}

	valid := []types.GCAttachment{}
	for _, r := range all {
		valid = append(valid, types.GCAttachment{ContainerID: r.Container, IfName: r.Interface})
	}

	ctx, done := withTimeLimit(ctx, commandTime)
	defer done()

	if err := d.client(c).GCNetworkList(ctx, c.list, &libcni.GCArgs{ValidAttachments: valid}); err != nil {
		return networkError(n.Name, err)
	}
	return nil
}

// checkHonoured verifies that the endpoint got the requested addresses and MAC. Some plugins silently ignore them.
func (r *record) checkHonoured(f status) error {
	refused := func(what, flag, asked, got any) error {
		return fmt.Errorf("network %s: its CNI plugins were asked for the %s %v and gave %v: leave out %s: %w",
			r.Name, what, asked, got, flag, errdefs.ErrInvalidArgument)
	}

	for _, asked := range r.Args.IPs {
		plain, _, _ := strings.Cut(asked, "/")
		a, err := netip.ParseAddr(plain)
		if err != nil {
			return err
		}
		got, flag := f.Address.Addr(), "--ip"
		if a.Is6() {
			got, flag = f.Address6.Addr(), "--ip6"
		}
		if got != a {
			return refused("address", flag, a, got)
		}
	}

	if asked := r.Args.MAC; asked != "" && f.MAC.String() != asked {
		return refused("MAC address", "--mac-address", asked, f.MAC)
	}
	return nil
}

// status is an endpoint's observed state, from the plugins' result and the kernel.
type status struct {
	netdriver.Decided // the addresses, gateways and other settings that the plugins chose
	mtu               int
}

// attachment converts the status to Join's result.
func (f status) attachment(e netdriver.Endpoint) netdriver.Attachment {
	return netdriver.Attachment{Interface: e.Interface, MTU: f.mtu, Decided: &f.Decided}
}

func (r *record) status() (f status, err error) {
	if f.Decided, err = decode(r.Result, r.Interface); err != nil {
		return f, fmt.Errorf("network %s: read the CNI plugins' result: %w", r.Name, err)
	}

	l, err := linkIn(r.Sandbox, r.Interface)
	if errdefs.IsNotFound(err) {
		return f, fmt.Errorf("network %s: its CNI plugins made no interface %s: %w", r.Name, r.Interface, errdefs.ErrInternal)
	}
	if err != nil {
		return f, fmt.Errorf("network %s: %w", r.Name, err)
	}

	f.mtu, f.MAC = l.MTU, l.MAC
	f.Gateway, f.Gateway6 = cmp.Or(f.Gateway, r.Gateway), cmp.Or(f.Gateway6, r.Gateway6)
	return f, nil
}

// recordGateways reads a new endpoint's default gateways from the kernel. Calico creates default routes that its result
// omits, and they must be restorable after another network's have replaced them.
func (r *record) recordGateways(in *nl.Conn) error {
	l, err := in.Link(r.Interface)
	if errdefs.IsNotFound(err) {
		return nil // status reports this
	}
	if err != nil {
		return err
	}

	for v6, gateway := range map[bool]*netip.Addr{false: &r.Gateway, true: &r.Gateway6} {
		dev, via, err := in.DefaultRoute(v6)
		if err != nil {
			return err
		}
		if dev == l.Index {
			*gateway = via
		}
	}
	return nil
}

// setDefaultRoutes adds or removes the default routes through the endpoint. It does not remove a route without a
// gateway, which only the plugins could recreate.
func (r *record) setDefaultRoutes(made status, e netdriver.Endpoint) error {
	in, err := nl.At(r.Sandbox)
	if err != nil {
		return err
	}
	defer in.Close()

	l, err := in.Link(r.Interface)
	if err != nil {
		return err
	}

	for _, f := range []struct {
		v6         bool
		asked, own netip.Addr
		all        netip.Prefix
	}{
		{false, e.Gateway, made.Gateway, netip.PrefixFrom(netip.IPv4Unspecified(), 0)},
		{true, e.Gateway6, made.Gateway6, netip.PrefixFrom(netip.IPv6Unspecified(), 0)},
	} {
		dev, via, err := in.DefaultRoute(f.v6)
		if err != nil {
			return err
		}
		switch {
		case f.asked.IsValid() && dev == l.Index && via == f.asked: // the route is already correct
		case f.asked.IsValid():
			err = in.SetRoute(nl.Route{Index: l.Index, To: f.all, Via: f.asked})
		case f.own.IsValid() && dev == l.Index:
			err = in.DeleteRoute(l.Index, f.all)
		}
		if err != nil {
			return fmt.Errorf("network %s: %w", r.Name, err)
		}
	}
	return nil
}
