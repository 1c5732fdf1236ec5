package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/apierror"
	"github.com/minictl/minictl/cmd/internal/catalog"
	"github.com/minictl/minictl/cmd/internal/failpoint"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/cmd/internal/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/wire"
)

const (
	firstVNI      = 256
	lastVNI       = 1<<24 - 1
	casAttempts   = 100
	gwICCOption   = "com.docker.network.bridge.enable_icc"
	gwMasqOption  = "com.docker.network.bridge.enable_ip_masquerade"
	gwNameOption  = "com.docker.network.bridge.name"
	defaultOption = "com.docker.network.bridge.default_bridge"
	// defaultBridgeLink is the default bridge's link. It is not docker0, so that both engines can live on one host.
	defaultBridgeLink = "mini0"
)

// NetworkCreate makes a network: a local one on this host, an overlay in the whole cluster.
func (e *Engine) NetworkCreate(ctx context.Context, req network.CreateRequest) (network.CreateResponse, error) {
	n, err := e.newNetwork(ctx, req)
	if err != nil {
		return network.CreateResponse{}, err
	}

	if r, ok := e.driver(n).(resolver); ok {
		if n.Options, err = r.Resolve(ctx, n.Name, n.Options); err != nil {
			return network.CreateResponse{}, err
		}
	}

	switch {
	case n.Global():
		err = e.createGlobal(ctx, n)
	case e.plugged(n):
		err = e.createPlugged(ctx, n)
	default:
		err = e.createLocal(ctx, n)
	}
	if err != nil {
		return network.CreateResponse{}, err
	}
	e.networkEvent(n, events.ActionCreate)

	warnings := slices.DeleteFunc([]string{e.unknownOptions(n), e.hidesMembers(n)}, func(s string) bool { return s == "" })
	return network.CreateResponse{ID: n.ID, Warning: strings.Join(warnings, "; ")}, nil
}

// resolver is a driver whose options name what stands elsewhere: it gives them with what that says now.
type resolver interface {
	Resolve(ctx context.Context, network string, options map[string]string) (map[string]string, error)
}

// newNetwork checks the request and gives the record without what has still to be chosen.
func (e *Engine) newNetwork(ctx context.Context, req network.CreateRequest) (*catalog.Network, error) {
	n := &catalog.Network{
		ID: state.NewID(), Name: req.Name, Created: time.Now().UTC(), Scope: catalog.ScopeLocal, Driver: req.Driver, Internal: req.Internal,
		Attachable: req.Attachable, Options: req.Options, Labels: req.Labels,
	}
	if strings.TrimSpace(n.Name) == "" {
		return nil, apierror.Invalid("network name cannot be empty")
	}
	if n.Driver == "" || n.Driver == "default" {
		n.Driver = netdriver.TypeBridge
	}

	switch {
	case n.Predefined() || n.Name == network.NetworkDefault:
		return nil, apierror.Forbidden("operation is not permitted on predefined %s network", n.Name)
	case n.Driver == netdriver.TypeHost || n.Driver == netdriver.TypeNull:
		return nil, apierror.Forbidden("only one instance of \"%s\" network is allowed", n.Driver)
	case req.ConfigOnly || req.ConfigFrom != nil && req.ConfigFrom.Network != "":
		return nil, apierror.Unsupported("minictl does not support --config-only and --config-from; give the network its options itself")
	case req.Ingress:
		return nil, apierror.Unsupported("minictl does not support --ingress: it makes the network %s itself, with the first service that has a port", ingressName)
	}

	e.defaultOptions(n)
	if n.OnWire() && n.Options[wire.OptionParent] == "" {
		n.Internal = true // it stands on a dummy, which leads nowhere
	}

	err := familyOptions(n.Options, &req)
	if err != nil {
		return nil, err
	}

	if n.Scope, err = e.findDriver(ctx, n); err != nil {
		return nil, err
	}
	if n.Global() {
		n.Attachable = true // any container may join; there are no services to keep it for
	}
	if err := n.CheckScope(req.Scope); err != nil {
		return nil, err
	}

	if err := n.SetIPAM(req); err != nil {
		return nil, err
	}
	return n, e.findManager(ctx, n)
}

// besideChecker is a driver not all of whose networks can stand beside each other.
type besideChecker interface {
	CheckBeside(n netdriver.Network, others []netdriver.Network) error
}

// networksOf are the networks of one driver, as it knows them.
func networksOf(all []*catalog.Network, driver string) []netdriver.Network {
	var out []netdriver.Network
	for _, n := range all {
		if n.Driver == driver {
			out = append(out, n.ForDriver())
		}
	}
	return out
}

// Options by which docker switches a network's families on or off, where the request itself does not say.
const (
	optionIPv4 = "com.docker.network.enable_ipv4"
	optionIPv6 = "com.docker.network.enable_ipv6"
)

// familyOptions puts the two options into the request, unless it has its own answer.
func familyOptions(options map[string]string, req *network.CreateRequest) error {
	for name, said := range map[string]**bool{optionIPv4: &req.EnableIPv4, optionIPv6: &req.EnableIPv6} {
		text, ok := options[name]
		if !ok {
			continue
		}
		on, err := strconv.ParseBool(text)
		if err != nil {
			return apierror.Invalid("driver-opt %q is not a valid bool: %q", name, text)
		}
		if *said == nil {
			*said = &on
		}
	}
	return nil
}

func (e *Engine) createLocal(ctx context.Context, n *catalog.Network) error {
	e.netMu.Lock()
	defer e.netMu.Unlock()

	all, err := e.networks.All(ctx)
	if err != nil {
		return err
	}

	all = e.withMaking(all)
	if err := catalog.CheckName(all, n.Name); err != nil {
		return err
	}

	if err := e.choosePool(n, all, e.localBlocks(), e.localULA()); err != nil {
		return err
	}
	if err := e.sparesHost(n); err != nil {
		return err
	}

	d := e.driver(n)
	if err := d.Check(n.ForDriver()); err != nil {
		return err
	}

	if b, ok := d.(besideChecker); ok {
		if err := b.CheckBeside(n.ForDriver(), networksOf(all, n.Driver)); err != nil {
			return err
		}
	}
	if err := errors.Join(failpoint.Step("network-ensure"), d.Ensure(ctx, n.ForDriver())); err != nil {
		return errors.Join(fmt.Errorf("create network %s: %w", n.Name, err), d.Remove(context.WithoutCancel(ctx), n.ForDriver()))
	}

	if err := errors.Join(failpoint.Step("network-keep"), e.networks.Keep(n)); err != nil {
		return errors.Join(err, d.Remove(context.WithoutCancel(ctx), n.ForDriver()))
	}
	return nil
}

// createGlobal decides name, VNI and subnet in one transaction, and returns when every live host knows the network.
func (e *Engine) createGlobal(ctx context.Context, n *catalog.Network) (err error) {
	var u, attempt undo.Steps // of what plugins have decided: once, and anew with each attempt
	defer func() {
		if err != nil {
			attempt.Run(ctx)
			u.Run(ctx)
		}
	}()

	if n.IPAM != "" {
		skip4, skip6, err := e.skipGateway(ctx, n)
		if err == nil {
			err = e.requestPools(ctx, n, skip4, skip6, &u)
		}
		if err != nil {
			return fmt.Errorf("create network %s: %w", n.Name, err)
		}
	}

	asked := slices.Clone(n.Subnets)
	ctx, cancel := e.cl.Deciding(ctx, cluster.Patient)
	defer cancel()

	for range casAttempts {
		n.Subnets = slices.Clone(asked)
		cond, err := e.networks.Generation(ctx)
		if err != nil {
			return e.undecided("create network "+n.Name, err)
		}

		others, _, err := e.networks.Global(ctx, true)
		if err != nil {
			return e.undecided("create network "+n.Name, err)
		}

		if err := e.fillGlobal(ctx, n, others); err != nil {
			return err
		}
		if err := e.allocateGlobal(ctx, n, &attempt); err != nil {
			return err
		}

		ops, err := e.foundation(n)
		if err != nil {
			return err
		}

		if err := failpoint.Step("network-decide"); err != nil {
			return err
		}

		_, err = e.cl.Store().Txn(ctx, store.Txn{If: []store.Cond{cond}, Then: ops})
		failpoint.Reach("network-decided")
		if errdefs.IsConflict(err) { // somebody else made or removed one meanwhile: choose again
			attempt.Run(ctx)
			continue
		}
		if err != nil {
			return e.undecided("create network "+n.Name, err)
		}
		return e.synced(ctx)
	}
	return apierror.Unavailable("create network %s: the cluster's networks keep changing; try again", n.Name)
}

// foundation is what the transaction that makes a network writes: its record, and every host's reserve.
func (e *Engine) foundation(n *catalog.Network) ([]store.Op, error) {
	value, err := json.Marshal(n)
	if err != nil {
		return nil, err
	}
	ops := []store.Op{{Key: catalog.KeyNetwork + n.ID, Value: value}, {Key: catalog.KeyNetworks, Value: []byte(n.ID)}}
	reserves, err := e.leases.SetAside(n)
	return append(ops, reserves...), err
}

func (e *Engine) fillGlobal(ctx context.Context, n *catalog.Network, others []*catalog.Network) error {
	local := e.networks.Local()
	if err := catalog.CheckName(append(local, others...), n.Name); err != nil {
		return err
	}

	side := e.leases.Part() // another one may have made networks that nobody here knows
	blocks, ula, err := e.overlayBlocks(ctx)
	if err != nil {
		return e.undecided("create network "+n.Name, err)
	}
	if side != "" {
		blocks, ula = ipam.BlocksApart(blocks, side), ipam.BlocksApart(ula, side)
	}

	if n.Driver == netdriver.TypeOverlay {
		if n.VNI, err = e.chooseVNI(n, others, side); err != nil {
			return err
		}
	}

	if n.IPAM == "" {
		if err := e.choosePool(n, append(others, local...), blocks, ula); err != nil {
			return err
		}
	}
	return e.driver(n).Check(n.ForDriver())
}

// chooseVNI is the VXLAN identifier asked for, if no other network has it, or a free one.
func (e *Engine) chooseVNI(n *catalog.Network, others []*catalog.Network, side string) (uint32, error) {
	asked, err := e.cfg.Overlay.AskedVNI(n.ForDriver())
	if err != nil {
		return 0, err
	}

	used := map[uint32]bool{}
	for _, o := range others {
		if o.VNI == asked && asked != 0 {
			return 0, apierror.Conflict("create network: network %s has the VXLAN identifier %d; choose another one", o.Name, asked)
		}
		used[o.VNI] = true
	}

	if asked != 0 {
		return asked, nil
	}

	vni := freeVNI(used, side)
	if vni == 0 {
		return 0, errdefs.ErrResourceExhausted.WithMessage("create network: every VXLAN identifier is in use")
	}
	return vni, nil
}

// freeVNI is the lowest identifier that is not used, or, apart from another side, one of the upper half, if it has one: the next
// behind a place that follows from this side's name. 0 if there is none.
func freeVNI(used map[uint32]bool, side string) uint32 {
	const half = (lastVNI - firstVNI + 1) / 2
	if side != "" {
		h := fnv.New32a()
		h.Write([]byte(side))
		for i := range uint32(half) {
			if vni := lastVNI - half + 1 + (h.Sum32()%half+i)%half; !used[vni] {
				return vni
			}
		}
	}

	for vni := uint32(firstVNI); vni <= lastVNI; vni++ {
		if !used[vni] {
			return vni
		}
	}
	return 0
}

// synced waits until the live hosts have what was just decided. One that lags gets it later: it is not an error.
func (e *Engine) synced(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	if err := e.cl.Synced(ctx); err != nil {
		e.log.Warn("some hosts have not seen the change yet", "err", err)
	}
	return nil
}

// NetworkRemove removes a network that no container uses.
func (e *Engine) NetworkRemove(ctx context.Context, ref string) error {
	n, err := e.networks.Find(ctx, ref)
	if u := (*catalog.Unconfirmed)(nil); errors.As(err, &u) {
		return u.Undecided // whoever removes is content with what is not there
	}
	if err != nil {
		return err
	}
	if n.Predefined() {
		return apierror.Forbidden("%s is a pre-defined network and cannot be removed", n.Name)
	}

	switch {
	case n.Global():
		err = e.removeGlobal(ctx, n)
	case e.plugged(n):
		err = e.removePlugged(ctx, n)
	default:
		err = e.removeLocal(ctx, n)
	}
	if err != nil {
		return err
	}

	e.networkEvent(n, events.ActionDestroy)
	return nil
}

// short is how much of an identity people are shown.
func short(id string) string { return id[:min(12, len(id))] }

// halfWay is an endpoint that no container has yet, or has no more.
const halfWay = "of a container that starts or stops just now"

func activeEndpoints(n *catalog.Network, holders []string) error {
	return apierror.Forbidden("error while removing network: network %s has active endpoints (%s)", n.Name, strings.Join(holders, ", "))
}

func (e *Engine) removeLocal(ctx context.Context, n *catalog.Network) error {
	e.netMu.Lock()
	defer e.netMu.Unlock()
	if err := e.unused(n); err != nil {
		return err
	}
	if n.CNI() && len(e.attached[n.ID]) > 0 {
		return activeEndpoints(n, []string{halfWay})
	}
	if err := errors.Join(failpoint.Step("network-unmake"), e.driver(n).Remove(ctx, n.ForDriver())); err != nil {
		return fmt.Errorf("remove network %s: %w", n.Name, err)
	}
	failpoint.Reach("network-unmade")
	return e.forgetNetwork(n)
}

// unused refuses a local network that containers have endpoints on.
func (e *Engine) unused(n *catalog.Network) error {
	var holders []string
	for _, use := range e.localUses(n.ID) {
		holders = append(holders, fmt.Sprintf("name:%q id:%q", use.name, short(use.endpoint.ID)))
	}
	if len(holders) > 0 {
		return activeEndpoints(n, holders)
	}
	return nil
}

func (e *Engine) removeGlobal(ctx context.Context, n *catalog.Network) error {
	ctx, cancel := e.cl.Deciding(ctx, cluster.Patient)
	defer cancel()

	for range casAttempts {
		services, err := e.leftByServices(ctx, n)
		if err != nil {
			return err
		}

		record, there, err := store.Get(ctx, e.cl.Store(), catalog.KeyNetwork+n.ID, true)
		if err != nil {
			return e.undecided("remove network "+n.Name, err)
		}
		if !there { // this host had not heard of that yet
			return apierror.NotFound("network %s not found", n.Name)
		}

		txn, users, err := e.leases.Clear(ctx, n)
		if err != nil {
			return e.undecided("remove network "+n.Name, err)
		}

		if len(users) > 0 {
			var holders []string
			for _, u := range users {
				holders = append(holders, fmt.Sprintf("name:%q id:%q", u.Name, short(u.Endpoint)))
			}
			slices.Sort(holders)
			return activeEndpoints(n, holders)
		}

		if err := failpoint.Step("network-remove"); err != nil {
			return err
		}

		txn.If = append(txn.If, store.Cond{Key: catalog.KeyNetwork + n.ID, Rev: record.Rev}, services)
		txn.Then = append(txn.Then, store.Op{Key: catalog.KeyNetwork + n.ID, Delete: true}, store.Op{Key: catalog.KeyNetworks, Value: []byte(n.ID)})
		_, err = e.cl.Store().Txn(ctx, txn)
		failpoint.Reach("network-removed")
		if errdefs.IsConflict(err) {
			continue // a container has taken an address meanwhile, or the network is gone: look again
		}
		if err != nil {
			return e.undecided("remove network "+n.Name, err)
		}

		e.freeGlobal(ctx, n)
		return e.synced(ctx)
	}
	return apierror.Unavailable("remove network %s: it keeps being used; try again", n.Name)
}
