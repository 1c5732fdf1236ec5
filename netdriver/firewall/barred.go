package firewall

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/minictl/minictl/netdriver/nft"
)

// Tunnel is the VXLAN packets that one host sends into one network.
type Tunnel struct {
	From netip.Addr
	VNI  uint32
}

// SetBarred drops the packets of some tunnels, although they come from hosts of the cluster. That keeps a worker out of
// a network that it may not use. It has an effect only together with SetMembers.
func (f *Firewall) SetBarred(ctx context.Context, tunnels []Tunnel) error {
	err := f.change(ctx, "bar tunnels", func(sp *spec) error {
		sp.barred = slices.Clone(tunnels)
		return nil
	})
	if err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	return f.barInside()
}

// GuardTunnel applies the rules of SetBarred in the WireGuard device's network namespace too, where VXLAN packets
// arrive decrypted on udpPort. namespace is a path; an empty path stops the updates.
func (f *Firewall) GuardTunnel(_ context.Context, namespace string, udpPort uint16) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.inside = inside{namespace: namespace, port: udpPort}
	// Between Hold and Sync a restarted daemon is still rebuilding the spec, so an empty list may be incomplete.
	if f.held && len(f.spec.barred) == 0 {
		return nil // an earlier daemon's rules stay until Sync
	}

	return f.barInside()
}

// inside is the state of our table in the namespace that was passed to GuardTunnel.
type inside struct {
	namespace string
	port      uint16
	written   []Tunnel // the tunnels that the table drops
	ignored   string   // a difference that remained after a rewrite, and so causes no further rewrite
}

// plan returns the table that bars tunnels in the namespace, or nil if there is to be none.
func (in inside) plan(t *nftables.Table, tunnels []Tunnel) *layout {
	var l layout
	rules := l.barredRules(t, families[0], in.port, tunnels) // addresses inside WireGuard are always IPv4
	if len(rules) == 0 {
		return nil
	}

	l.input(t, rules...)
	return &l
}

// differs describes the first difference between the namespace's table and what was written, or returns "".
func (in inside) differs() (string, error) {
	l := in.plan(&nftables.Table{Name: tableName, Family: nftables.TableFamilyINet}, in.written)
	if l == nil { // no rules were written, so none can be missing
		return "", nil
	}

	c, err := nft.DialAt(in.namespace)
	if err != nil {
		return "", err
	}
	defer c.CloseInBackground()

	return l.differs(c.Conn)
}

// RepairTunnel rewrites the table in GuardTunnel's namespace if another program has changed it. It returns a
// description of the difference, or "".
func (f *Firewall) RepairTunnel(context.Context) (diff string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if diff, err = f.inside.differs(); err != nil {
		return "", fmt.Errorf("read the rules in %s: %w", f.inside.namespace, err)
	}
	if diff == "" || diff == f.inside.ignored {
		return "", nil
	}

	if err := f.barInside(); err != nil {
		return diff, err
	}
	f.inside.ignored, err = f.inside.differs()
	return diff, err
}

// barInside rewrites the table in GuardTunnel's namespace, or removes it if no tunnel is barred. Callers hold mu.
func (f *Firewall) barInside() error {
	if f.inside.namespace == "" {
		return nil
	}

	c, err := nft.DialAt(f.inside.namespace)
	if err != nil {
		return fmt.Errorf("bar tunnels: %w", err)
	}
	defer c.CloseInBackground()

	t := &nftables.Table{Name: tableName, Family: nftables.TableFamilyINet}
	c.AddTable(t)
	c.DelTable(t) // added first, because deleting a missing table would fail the transaction

	if l := f.inside.plan(t, f.spec.barred); l != nil {
		c.AddTable(t)
		err = errors.Join(queueCounters(c.Conn, t, true), l.queue(c.Conn, t, nil))
	}
	if err == nil {
		err = c.Flush()
	}
	if err != nil {
		return fmt.Errorf("bar tunnels in %s: %w", f.inside.namespace, err)
	}

	f.inside.written = f.spec.barred
	return nil
}

// The VNI is 3 bytes of the VXLAN header, which follows UDP's 8 (RFC 7348 section 5).
const (
	vniOffset = 8 + 4
	vniLen    = 3
)

// barredRules returns the rules that drop a family's barred tunnels, one for each network: nft has no type for a VNI in a set's key.
func (l *layout) barredRules(t *nftables.Table, f fam, port uint16, tunnels []Tunnel) (rules [][]expr.Any) {
	from := map[uint32][]netip.Addr{}
	for _, tunnel := range tunnels {
		if f.Contains(tunnel.From) {
			from[tunnel.VNI] = append(from[tunnel.VNI], tunnel.From)
		}
	}

	for _, vni := range slices.Sorted(maps.Keys(from)) {
		s := l.set(&nftables.Set{Table: t, Name: fmt.Sprintf("barred%s_%d", f.Suffix, vni), KeyType: f.AddrType}, addressElements(f, from[vni]))
		rules = append(rules, rule(f.Match(), udpTo(port), hasVNI(vni), []expr.Any{f.Load(f.Src, reg1), in(s)}, dropFor(dropIsolation)))
	}
	return rules
}

func hasVNI(vni uint32) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: reg1, Base: expr.PayloadBaseTransportHeader, Offset: vniOffset, Len: vniLen},
		equals(binary.BigEndian.AppendUint32(nil, vni)[4-vniLen:]...),
	}
}
