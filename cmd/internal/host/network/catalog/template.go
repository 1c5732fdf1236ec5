package catalog

import (
	"cmp"
	"context"
	"maps"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/netdriver"
)

// Template reports whether the record only describes networks that are made from it. It has nothing in the kernel, and
// takes no subnet. There are two kinds: a host's config-only network, and the cluster's record of a per-host network.
func (n *Network) Template() bool { return n.Request != nil }

// ConfigOnly reports whether the network holds settings for networks created with --config-from.
func (n *Network) ConfigOnly() bool { return n.Template() && n.Request.ConfigOnly }

// PerHost reports whether the network has a local driver and the scope swarm. Each host makes its own instance, under
// the same ID, for its first container there.
func (n *Network) PerHost() bool { return !n.Global() && n.AskedScope == ScopeSwarm }

// MakeTemplate turns a new record into a template for req.
func (n *Network) MakeTemplate(req network.CreateRequest) {
	n.Request, n.Subnets, n.IPAM, n.Internal = &req, nil, "", req.Internal
	if req.ConfigOnly {
		n.Driver = netdriver.TypeNull
	}
}

// PerHost returns the cluster's templates of per-host networks.
func (c *Catalog) PerHost(ctx context.Context, fresh bool) ([]*Network, error) {
	all, _, err := Read(ctx, c.cfg.LocalStore.Store(), KeyPerHost, fresh)
	return all, err
}

// ConfigOf returns the name of the config-only network that a request refers to, if any.
func ConfigOf(req network.CreateRequest) string {
	return cmp.Or(req.ConfigFrom, &network.ConfigReference{}).Network
}

// CheckConfig refuses settings that cannot be combined with --config-only or --config-from.
func CheckConfig(req network.CreateRequest) error {
	ipam := cmp.Or(req.IPAM, &network.IPAM{})
	addresses := len(ipam.Config)+len(ipam.Options) > 0 || cmp.Or(ipam.Driver, "default") != "default" ||
		req.EnableIPv6 != nil && *req.EnableIPv6 || req.EnableIPv4 != nil && !*req.EnableIPv4

	switch from := ConfigOf(req); {
	case req.ConfigOnly && from != "":
		return apierror.Forbidden("a configuration network cannot depend on another configuration network")
	case req.ConfigOnly && (req.Internal || req.Attachable || cmp.Or(req.Scope, ScopeLocal) != ScopeLocal):
		return apierror.Forbidden("a configuration network holds only addresses and driver options: " +
			"give --internal, --attachable and --scope to the network that uses it")
	case from != "" && (addresses || len(req.Options) > 0):
		return apierror.Forbidden("network %s takes its addresses and driver options from %s: set them there", req.Name, from)
	}
	return nil
}

// Configured fills a request with the settings of the local config-only network that --config-from names, if any.
func (c *Catalog) Configured(req network.CreateRequest) (network.CreateRequest, error) {
	from := ConfigOf(req)
	if from == "" {
		return req, nil
	}

	for _, n := range c.Local() {
		if n.ConfigOnly() && n.Name == from {
			config := n.Request
			req.IPAM, req.EnableIPv4, req.EnableIPv6 = config.IPAM, config.EnableIPv4, config.EnableIPv6
			req.Options = maps.Clone(config.Options)
			return req, nil
		}
	}
	return req, apierror.NotFound("configuration network %q does not exist on this host: "+
		"minictl network create --config-only [OPTIONS] %[1]s", from)
}
