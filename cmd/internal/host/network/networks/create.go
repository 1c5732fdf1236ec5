package networks

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/parentlink"
)

// NetworkCreate creates a network: a local one on this host, an overlay in the whole cluster.
func (ns *Networks) NetworkCreate(ctx context.Context, req network.CreateRequest) (network.CreateResponse, error) {
	n, err := ns.parser.parse(ctx, req)
	if err != nil {
		return network.CreateResponse{}, err
	}

	if err := ns.checkManager("create", n); err != nil {
		return network.CreateResponse{}, err
	}

	if r, ok := ns.Drivers.Driver(n).(optionResolver); ok {
		if n.Options, err = r.Resolve(ctx, n.Name, n.Options); err != nil {
			return network.CreateResponse{}, err
		}
	}

	automatic := len(n.Subnets) == 0
	switch {
	case n.ConfigOnly():
		err = ns.Local.createConfig(ctx, n)
	case n.PerHost():
		err = ns.PerHost.create(ctx, n)
	case n.Global():
		err = ns.Global.Create(ctx, n)
	case ns.Drivers.usesPlugins(n):
		err = ns.Local.createWithPlugins(ctx, n)
	default:
		err = ns.Local.create(ctx, n)
	}
	if err != nil {
		return network.CreateResponse{}, err
	}
	ns.Events.Publish(n, events.ActionCreate)

	warnings := []string{ns.Drivers.unknownOptions(n), ns.Routes.hidesMembers(n)}
	if automatic {
		warnings = append(warnings, ns.Subnets.exhaustionWarning(n))
	}
	warnings = slices.DeleteFunc(warnings, func(s string) bool { return s == "" })
	return network.CreateResponse{ID: n.ID, Warning: strings.Join(warnings, "; ")}, nil
}

// checkManager returns Docker's error if this host is a worker and n is a cluster-wide network. verb names the refused
// operation.
func (ns *Networks) checkManager(verb string, n *catalog.Network) error {
	if !n.Global() && !n.PerHost() || !ns.cluster.Self().IsWorker() {
		return nil
	}
	return apierror.Forbidden("Cannot %s a multi-host network from a worker node. Please %[1]s the network from a manager node.", verb)
}

// optionResolver is a driver whose options refer to files. Resolve replaces each reference by the current content.
type optionResolver interface {
	Resolve(ctx context.Context, network string, options map[string]string) (map[string]string, error)
}

// requestParser validates create requests and turns them into network records.
type requestParser struct {
	driverOptions map[string]map[string]string // the daemon's defaults, by driver
	catalog       *catalog.Catalog

	drivers *Drivers
}

// newNetwork validates a request and returns the record, without the subnets and the VNI that are still to be chosen.
func (rp *requestParser) newNetwork(ctx context.Context, req network.CreateRequest) (*catalog.Network, error) {
	n := &catalog.Network{
		ID: state.NewID(), Name: req.Name, Created: time.Now().UTC(), Scope: catalog.ScopeLocal, Driver: req.Driver, Internal: req.Internal,
		Attachable: req.Attachable, Options: req.Options, Labels: req.Labels, ConfigFrom: catalog.ConfigOf(req),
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
	case n.Name == api.EdgeNetwork:
		return nil, apierror.Forbidden("the name %s is reserved for the network that minictl makes with the first route: choose another", n.Name)
	case req.Ingress:
		return nil, apierror.Unsupported("minictl does not support --ingress: "+
			"it makes the network %s itself, with the first service that has a port", catalog.IngressName)
	}

	rp.defaultOptions(n)
	if n.OnWire() && n.Options[parentlink.OptionParent] == "" {
		n.Internal = true // macvlan or ipvlan without a parent uses a dummy link, with no external access
	}

	err := familyOptions(n.Options, &req)
	if err != nil {
		return nil, err
	}

	if _, err := parseAdvertising(n.Options); err != nil {
		return nil, err
	}

	if req.ConfigOnly { // a config-only network has no driver to check
		return n, n.SetIPAM(req)
	}

	n.CloseIfDeployed()
	if err := cmp.Or(n.CheckWorkers(), n.CheckOneInterface()); err != nil {
		return nil, err
	}
	if n.Scope, err = rp.drivers.findDriver(ctx, n); err != nil {
		return nil, err
	}
	if n.Global() {
		n.Attachable = true // unlike in a swarm, any container may join
	}
	if err := n.AskScope(req.Scope); err != nil {
		return nil, err
	}

	if err := n.SetIPAM(req); err != nil {
		return nil, err
	}
	return n, rp.drivers.checkIPAMPlugin(ctx, n)
}

// Options that enable or disable an address family if the request itself does not.
const (
	optionIPv4 = "com.docker.network.enable_ipv4"
	optionIPv6 = "com.docker.network.enable_ipv6"
)

// familyOptions applies optionIPv4 and optionIPv6 to the request. If the request already enables or disables an address
// family, that family's option is deleted instead.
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
		} else {
			delete(options, name)
		}
	}
	return nil
}

// defaultOptions adds the daemon's default driver options to a user-defined network.
func (rp *requestParser) defaultOptions(n *catalog.Network) {
	defaults := rp.driverOptions[n.Driver]
	if len(defaults) == 0 {
		return
	}
	own := n.Options
	n.Options = maps.Clone(defaults)
	maps.Copy(n.Options, own)
}

// optionLister is a driver that can list its options.
type optionLister interface{ Options() []string }

// unknownOptions returns a warning about options that the driver ignores, or "". As in Docker, such options are stored
// anyway, because some users keep notes in them.
func (ds *Drivers) unknownOptions(n *catalog.Network) string {
	d, ok := ds.Driver(n).(optionLister)
	if !ok {
		return ""
	}

	known := append(d.Options(), optionIPv4, optionIPv6)
	if !n.CNI() {
		known = append(known, optionAdvertiseCount, optionAdvertiseEvery)
	}
	var unknown []string
	for key := range n.Options {
		if !slices.Contains(known, key) {
			unknown = append(unknown, key)
		}
	}
	if len(unknown) == 0 {
		return ""
	}

	slices.Sort(unknown)
	return "driver " + n.Driver + " does not know, and keeps without effect: " + strings.Join(unknown, ", ")
}
