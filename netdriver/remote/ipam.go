package remote

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"
)

// Docker's options for address requests.
const (
	OptionEndpointName = "com.docker.network.endpoint.name"
	OptionMAC          = "com.docker.network.endpoint.macaddress"
	keyRequestType     = "RequestAddressType"
	keyGateway         = "com.docker.network.gateway"
)

type ipamCapabilities struct {
	RequiresMACAddress    bool
	RequiresRequestReplay bool
}

// Allocator is the client of a docker IPAM plugin. The plugin keeps its own state, so the caller must release every
// pool and address that it has requested.
type Allocator struct{ plugin *plugin }

func (a *Allocator) call(ctx context.Context, limit time.Duration, method string, in, out any) error {
	return a.plugin.call(ctx, limit, ipamDriver, method, in, out)
}

// NeedsMAC reports whether RequestAddress requires OptionMAC.
func (a *Allocator) NeedsMAC(ctx context.Context) (bool, error) {
	c, err := a.capabilities(ctx)
	return c.RequiresMACAddress, err
}

// NeedsReplay reports whether the plugin needs all requests replayed when the daemon starts.
func (a *Allocator) NeedsReplay(ctx context.Context) (bool, error) {
	c, err := a.capabilities(ctx)
	return c.RequiresRequestReplay, err
}

func (a *Allocator) capabilities(ctx context.Context) (ipamCapabilities, error) {
	to, err := a.plugin.describe(ctx, ipamDriver)
	if err != nil {
		return ipamCapabilities{}, err
	}
	return to.ipam, nil
}

// Space returns the plugin's default local or global address space.
func (a *Allocator) Space(ctx context.Context, global bool) (string, error) {
	var answer struct{ LocalDefaultAddressSpace, GlobalDefaultAddressSpace string }
	if err := a.call(ctx, a.plugin.cfg.Timeout, "GetDefaultAddressSpaces", nil, &answer); err != nil {
		return "", err
	}
	if global {
		return answer.GlobalDefaultAddressSpace, nil
	}
	return answer.LocalDefaultAddressSpace, nil
}

// PoolRequest holds the parameters of RequestPool.
type PoolRequest struct {
	Space   string
	Prefix  netip.Prefix // invalid lets the plugin choose
	Range   netip.Prefix // limits dynamic allocation; invalid means all of Prefix
	Options map[string]string
	V6      bool
}

// Pool is an address pool allocated by a plugin.
type Pool struct {
	ID      string
	Prefix  netip.Prefix
	Gateway netip.Prefix // set if the plugin returned one with the pool; it may lie outside Prefix
}

// RequestPool allocates a pool.
func (a *Allocator) RequestPool(ctx context.Context, w PoolRequest) (Pool, error) {
	in := struct {
		AddressSpace, Pool, SubPool string
		Options                     map[string]string
		V6                          bool
	}{AddressSpace: w.Space, Options: w.Options, V6: w.V6}
	if in.Options == nil {
		in.Options = map[string]string{}
	}
	if w.Prefix.IsValid() {
		in.Pool = w.Prefix.String()
	}
	if w.Range.IsValid() {
		in.SubPool = w.Range.String()
	}

	var answer struct {
		PoolID, Pool string
		Data         map[string]string
	}
	if err := a.call(ctx, a.plugin.cfg.Timeout, "RequestPool", in, &answer); err != nil {
		return Pool{}, err
	}

	p, err := parsePool(answer.PoolID, answer.Pool, answer.Data[keyGateway], w.V6)
	if err != nil {
		err = invalidAnswer(a.plugin.name, ipamDriver, "RequestPool", err)
		if answer.PoolID != "" {
			err = errors.Join(err, a.ReleasePool(ctx, answer.PoolID))
		}
		return Pool{}, err
	}
	return p, nil
}

// maxID limits the length of a pool ID, which we have to store.
const maxID = 4 << 10

func parsePool(id, pool, gw string, v6 bool) (Pool, error) {
	p := Pool{ID: id}
	var err error
	if p.Prefix, err = netip.ParsePrefix(pool); err != nil || p.Prefix.Addr().Is6() != v6 || p.Prefix.Addr().Is4In6() {
		return p, fmt.Errorf("its pool %q is not a prefix of the family", printable(pool))
	}

	p.Prefix = p.Prefix.Masked()
	if id == "" || len(id) > maxID {
		return p, fmt.Errorf("its pool's identity has %d bytes, which should be 1 to %d", len(id), maxID)
	}

	if gw != "" {
		if p.Gateway, err = netip.ParsePrefix(gw); err != nil {
			return p, fmt.Errorf("its gateway %q is not an address with a prefix length", printable(gw))
		}
	}
	return p, nil
}

// ReleasePool undoes RequestPool.
func (a *Allocator) ReleasePool(ctx context.Context, id string) error {
	return a.plugin.notify(ctx, ipamDriver, "ReleasePool", struct{ PoolID string }{id})
}

// RequestAddress allocates the address asked from a pool, or any address if asked is invalid.
func (a *Allocator) RequestAddress(ctx context.Context, pool string, asked netip.Addr, options map[string]string) (netip.Prefix, error) {
	in := struct {
		PoolID, Address string
		Options         map[string]string
	}{PoolID: pool, Options: options}
	if asked.IsValid() {
		in.Address = asked.String()
	}

	var answer struct{ Address string }
	if err := a.call(ctx, a.plugin.cfg.Timeout, "RequestAddress", in, &answer); err != nil {
		return netip.Prefix{}, err
	}

	p, err := netip.ParsePrefix(answer.Address)
	switch {
	case err != nil || p.Addr().Is4In6():
		err = fmt.Errorf("%q is not an address with a prefix length", printable(answer.Address))
	case asked.IsValid() && p.Addr() != asked:
		_ = a.ReleaseAddress(ctx, pool, p.Addr()) // the wrong answer is the error to report
		err = fmt.Errorf("it gave %s where %s was asked for", p.Addr(), asked)
	default:
		return p, nil
	}
	return netip.Prefix{}, invalidAnswer(a.plugin.name, ipamDriver, "RequestAddress", err)
}

// RequestGateway is RequestAddress for a network's gateway.
func (a *Allocator) RequestGateway(ctx context.Context, pool string, asked netip.Addr) (netip.Prefix, error) {
	return a.RequestAddress(ctx, pool, asked, map[string]string{keyRequestType: keyGateway})
}

// ReleaseAddress undoes RequestAddress.
func (a *Allocator) ReleaseAddress(ctx context.Context, pool string, addr netip.Addr) error {
	return a.plugin.notify(ctx, ipamDriver, "ReleaseAddress", struct{ PoolID, Address string }{pool, addr.String()})
}
