package balance

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nft"
)

// tableName is the name of the table in each sandbox.
const tableName = "minictl_services"

// notTCP is the name of the table's counter of new flows other than TCP's. While it is zero, the removal of a backend
// needs no search of conntrack for stale UDP flows.
const notTCP = "not_tcp"

const reg1 = nft.Reg1

// kernel is a connection to nftables in one sandbox. It stays open, because closing is slow.
type kernel struct {
	conn *nft.Conn
	gen  uint32 // the generation (the kernel's count of the namespace's transactions) after our last transaction
	sets uint32 // the last set ID used
}

// dial opens a connection inside the sandbox at path.
func dial(path string) (*kernel, error) {
	c, err := nft.DialAt(path)
	if err != nil {
		return nil, err
	}
	return &kernel{conn: c}, nil
}

func (k *kernel) close() { k.conn.CloseInBackground() }

func table() *nftables.Table {
	return &nftables.Table{Name: tableName, Family: nftables.TableFamilyINet}
}

func (k *kernel) present() (bool, error) {
	_, err := k.conn.ListTableOfFamily(tableName, nftables.TableFamilyINet)
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return false, fmt.Errorf("find table %s: %w", tableName, err)
	}
	return err == nil, nil
}

// stampChain returns a chain that no packet enters. The comment of its one rule is the stamp: a hash of the spec last
// written, with the generation of that transaction. It tells a restarted daemon whether the table is still right.
func stampChain() *nftables.Chain { return &nftables.Chain{Name: "stamp", Table: table()} }

func stampComment(w Spec, gen uint32) []byte {
	return userdata.AppendString(nil, userdata.TypeComment, stamp(w, gen))
}

// holds reports whether the namespace's last transaction was one that made the table equal w.
func (k *kernel) holds(w Spec) bool {
	rules, err := k.conn.GetRules(table(), stampChain())
	return err == nil && len(rules) == 1 && bytes.Equal(rules[0].UserData, stampComment(w, k.gen))
}

var families = []nft.Family{nft.IPv4, nft.IPv6}

// set returns the verdict map from a family's service addresses to their chains.
func (k *kernel) set(f nft.Family) *nftables.Set {
	k.sets++
	return &nftables.Set{
		Table:    table(),
		ID:       k.sets,
		Name:     "services" + f.Suffix,
		IsMap:    true,
		KeyType:  f.AddrType,
		DataType: nftables.TypeVerdict,
	}
}

// replace rewrites the whole table in one transaction, unless it is right. It keeps the base chains: a packet that slipped between
// the old hook and a new one would leave its connection untranslated.
func (k *kernel) replace(w Spec, sandbox string) (err error) {
	if k.gen, err = k.conn.Generation(); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			k.gen = 0 // or the next repair would take the table for untouched
		}
	}()

	there, err := k.present()
	if err != nil || there && k.holds(w) {
		return err
	}

	t := table()
	k.conn.AddTable(t)

	var counters map[string]uint64
	if there {
		if err := k.clear(t); err != nil {
			return err
		}
		if counters, err = nft.Counters(k.conn.Conn, t); err != nil {
			return err
		}
	}
	if _, ok := counters[notTCP]; !ok {
		k.conn.AddObj(nft.Counter(t, notTCP))
	}

	var sets []*nftables.Set
	for _, f := range families {
		s := k.set(f)
		if err := k.conn.AddSet(s, nil); err != nil {
			return fmt.Errorf("add set %s: %w", s.Name, err)
		}
		sets = append(sets, s)
	}

	for _, c := range hooks(t) {
		k.conn.AddChain(c)
		for i, f := range families {
			k.conn.AddRule(&nftables.Rule{Table: t, Chain: c, Exprs: dispatch(f, sets[i])})
		}
	}
	if err := k.addSourceChain(); err != nil {
		return err
	}

	return k.change(Spec{}, w, sandbox)
}

// dispatch returns the rule that sends a packet to the chain of its destination address.
func dispatch(f nft.Family, services *nftables.Set) []expr.Any {
	// The state always matches in a nat chain. Testing it keeps conntrack on after the last DNAT rule is removed, so
	// that open connections to the last backend survive.
	state := nft.CtBits(expr.CtKeySTATE, expr.CtStateBitNEW|expr.CtStateBitRELATED)

	lookup := nft.MapLookup(services)
	lookup.DestRegister = unix.NFT_REG_VERDICT
	return slices.Concat(state, f.Match(), []expr.Any{f.Load(f.Dst, reg1), lookup})
}

// hooks returns the base chains, for the container's own connections and for those that it forwards.
//
// Each hook has two chains. A packet that traverses a chain during a commit sees the old rules with the new set
// elements, and may find no backend. The second chain retries such untranslated packets with the new rules.
func hooks(t *nftables.Table) []*nftables.Chain {
	chain := func(name string, hook *nftables.ChainHook, later nftables.ChainPriority) *nftables.Chain {
		return &nftables.Chain{Name: name, Table: t, Type: nftables.ChainTypeNAT, Hooknum: hook, Priority: new(*nftables.ChainPriorityNATDest + later)}
	}

	return []*nftables.Chain{
		chain("output", nftables.ChainHookOutput, 0), chain("output_again", nftables.ChainHookOutput, 1),
		chain("prerouting", nftables.ChainHookPrerouting, 0), chain("prerouting_again", nftables.ChainHookPrerouting, 1),
	}
}

// clear queues the removal of everything except the empty base chains and named maps.
func (k *kernel) clear(t *nftables.Table) error {
	chains, err := nft.Chains(k.conn.Conn, table())
	if err != nil {
		return err
	}

	sets, err := k.conn.GetSets(t)
	if err != nil {
		return fmt.Errorf("list sets: %w", err)
	}

	k.conn.FlushTable(t)
	for _, s := range sets {
		if !s.Anonymous {
			s.Table = t
			k.conn.FlushSet(s)
		}
	}

	for _, c := range chains {
		if c.Hooknum == nil {
			k.conn.DelChain(c)
		}
	}
	return nil
}

// change updates the table from have to want in one transaction.
func (k *kernel) change(have, want Spec, sandbox string) error {
	for _, s := range plan(have.Services, want.Services) {
		if err := k.queue(s, sandbox); err != nil {
			return fmt.Errorf("set backends of %s: %w", s.address, err)
		}
	}
	if err := k.changeSources(have.Sources, want.Sources); err != nil {
		return fmt.Errorf("set the sources of replicas: %w", err)
	}

	c := k.conn.AddChain(stampChain())
	k.conn.FlushChain(c)
	k.conn.AddRule(&nftables.Rule{
		Table: c.Table, Chain: c, Exprs: []expr.Any{&expr.Verdict{Kind: expr.VerdictReturn}}, UserData: stampComment(want, k.gen+1),
	})

	if err := k.conn.Flush(); err != nil {
		return fmt.Errorf("commit nftables table %s: %w", tableName, err)
	}
	k.gen++ // wrong if another program also made a change, which untouched detects
	return nil
}

// queue adds one step to the transaction.
func (k *kernel) queue(s change, sandbox string) error {
	t, f := table(), nft.FamilyOf(s.address)
	c := &nftables.Chain{Name: chainOf(s.address), Table: t}
	element := []nftables.SetElement{{Key: s.address.AsSlice(), VerdictData: &expr.Verdict{Kind: expr.VerdictGoto, Chain: c.Name}}}
	if s.gone {
		if err := k.conn.SetDeleteElements(k.set(f), element); err != nil {
			return err
		}
		k.conn.FlushChain(c)
		k.conn.DelChain(c)
		return nil
	}

	if s.fresh {
		k.conn.AddChain(c)
	} else {
		k.conn.FlushChain(c)
	}

	rule, err := k.rule(t, f, s.backends, sandbox)
	if err != nil {
		return err
	}
	k.conn.AddRule(&nftables.Rule{Table: t, Chain: c, Exprs: append(matchTCP(expr.CmpOpNeq), nft.Count(notTCP))})
	k.conn.AddRule(&nftables.Rule{Table: t, Chain: c, Exprs: rule})

	if !s.fresh {
		return nil
	}
	return k.conn.SetAddElements(k.set(f), element)
}

func matchTCP(op expr.CmpOp) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: reg1}, &expr.Cmp{Op: op, Register: reg1, Data: []byte{unix.IPPROTO_TCP}}}
}

// onlyTCP reports whether the table is known to have seen no other protocol.
func (k *kernel) onlyTCP() bool {
	counters, err := nft.Counters(k.conn.Conn, table())
	n, ok := counters[notTCP]
	return err == nil && ok && n == 0
}

// rule returns the last rule of a service's chain: DNAT to a backend, or a TCP reset if there are no backends.
func (k *kernel) rule(t *nftables.Table, f nft.Family, backends []netip.Addr, sandbox string) ([]expr.Any, error) {
	if len(backends) == 0 {
		// Only TCP: a rejected datagram fails its sendto with EPERM, which senders of logs and metrics do not expect.
		return append(matchTCP(expr.CmpOpEq), &expr.Reject{Type: unix.NFT_REJECT_TCP_RST}), nil
	}

	// Each sandbox starts at its own backend, or the first would serve all clients that connect only once.
	choose, err := k.choose(t, f, rotated(backends, filepath.Base(sandbox)))
	return append(choose, &expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(f.NFProto), RegAddrMin: reg1}), err
}

// choose returns expressions that load the next backend's address, round robin.
func (k *kernel) choose(t *nftables.Table, f nft.Family, backends []netip.Addr) ([]expr.Any, error) {
	if len(backends) == 1 {
		return []expr.Any{&expr.Immediate{Register: reg1, Data: backends[0].AsSlice()}}, nil
	}

	k.sets++
	s := &nftables.Set{
		Table:     t,
		ID:        k.sets,
		Name:      "__map%d",
		Anonymous: true,
		Constant:  true,
		IsMap:     true,
		KeyType:   nftables.TypeInteger,
		DataType:  f.AddrType,
	}
	var elements []nftables.SetElement
	for i, b := range backends {
		elements = append(elements, nftables.SetElement{Key: binary.BigEndian.AppendUint32(nil, uint32(i)), Val: b.AsSlice()})
	}

	if err := k.conn.AddSet(s, elements); err != nil {
		return nil, err
	}

	return []expr.Any{
		&expr.Numgen{Register: reg1, Modulus: uint32(len(backends)), Type: unix.NFT_NG_INCREMENTAL},
		&expr.Byteorder{SourceRegister: reg1, DestRegister: reg1, Op: expr.ByteorderHton, Len: 4, Size: 4}, // nft lists keys as big-endian
		nft.MapLookup(s),
	}, nil
}

func (k *kernel) remove() error {
	t := table()
	k.conn.AddTable(t) // lets the delete succeed if the table is already gone
	k.conn.DelTable(t)
	if err := k.conn.Flush(); err != nil {
		return fmt.Errorf("remove nftables table %s: %w", tableName, err)
	}
	return nil
}

// untouched reports whether the namespace's ruleset is unchanged since our last transaction.
func (k *kernel) untouched() (bool, error) {
	gen, err := k.conn.Generation()
	return gen == k.gen, err
}

// differs reports whether the table has other numbers of chains, rules or elements than w needs. If it does not,
// differs records the current generation.
func (k *kernel) differs(w Spec) (bool, error) {
	gen, err := k.conn.Generation()
	if err != nil {
		return false, err
	}

	there, err := k.present()
	if err != nil || !there {
		return true, err
	}

	chains, err := nft.Chains(k.conn.Conn, table())
	if err != nil {
		return false, err
	}
	if len(chains) != len(hooks(table()))+len(w.Services)+2 { // with the sources and the stamp
		return true, nil
	}

	for _, c := range chains {
		rules, err := k.conn.GetRules(table(), c)
		if err != nil {
			return false, fmt.Errorf("list chain %s: %w", c.Name, err)
		}
		want := 2 // a service's chain has the notTCP counter, and the DNAT or reject rule
		switch {
		case c.Name == sourceChain().Name:
			want = 1 + len(families) // the notTCP counter, and an SNAT rule for each family
		case c.Hooknum != nil:
			want = len(families)
		case c.Name == stampChain().Name:
			want = 1
		}
		if len(rules) != want {
			return true, nil
		}
	}

	elements := 0
	for _, f := range families {
		for _, set := range []*nftables.Set{k.set(f), k.sourceMap(f)} {
			in, err := k.conn.GetSetElements(set)
			if err != nil {
				return true, nil // the map was removed or replaced
			}
			elements += len(in)
		}
	}

	if elements != len(w.Services)+len(w.Sources) {
		return true, nil
	}

	k.gen = gen
	return false, nil
}
