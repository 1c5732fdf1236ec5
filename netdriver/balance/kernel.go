package balance

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// tableName is the table's in every sandbox.
const tableName = "minictl_services"

// socketBuffer is the room for one transaction and its answers, in bytes.
const socketBuffer = 8 << 20

const reg1 = 1 // the first of the kernel's 16-byte registers

// kernel is a connection to nftables in one sandbox. It stays open: closing one after a deletion waits up to 30 ms.
type kernel struct {
	conn *nftables.Conn
	raw  *netlink.Conn // the same socket
	gen  uint32        // the generation of the namespace's rules after our last transaction
	sets uint32        // numbers given to sets
}

// dial opens a connection inside the sandbox at path.
func dial(path string) (*kernel, error) {
	ns, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	k := &kernel{}
	k.conn, err = nftables.New(nftables.AsLasting(), nftables.WithNetNSFd(int(ns.Fd())), nftables.WithSockOptions(func(c *netlink.Conn) error {
		k.raw = c
		return errors.Join(c.SetWriteBuffer(socketBuffer), c.SetReadBuffer(socketBuffer))
	}))
	if err != nil {
		return nil, fmt.Errorf("open nftables: %w", err)
	}
	return k, nil
}

// close does not wait: the kernel takes its time over a socket that has deleted something.
func (k *kernel) close() { go func() { _ = k.conn.CloseLasting() }() }

func table() *nftables.Table {
	return &nftables.Table{Name: tableName, Family: nftables.TableFamilyINet}
}

func (k *kernel) present() (bool, error) {
	all, err := k.conn.ListTablesOfFamily(nftables.TableFamilyINet)
	if err != nil {
		return false, fmt.Errorf("list tables: %w", err)
	}
	return slices.ContainsFunc(all, func(t *nftables.Table) bool { return t.Name == tableName }), nil
}

// family holds what differs between the two IP families.
type family struct {
	suffix  string
	nfproto byte
	dst     uint32 // offset of the destination in the IP header (RFC 791, RFC 8200)
	size    uint32 // of an address, in bytes
	typ     nftables.SetDatatype
}

func families() []family {
	return []family{{"4", unix.NFPROTO_IPV4, 16, 4, nftables.TypeIPAddr}, {"6", unix.NFPROTO_IPV6, 24, 16, nftables.TypeIP6Addr}}
}

func familyOf(a netip.Addr) family {
	if a.Is4() {
		return families()[0]
	}
	return families()[1]
}

// set is the map of the family's addresses to their chains.
func (k *kernel) set(f family) *nftables.Set {
	k.sets++
	return &nftables.Set{Table: table(), ID: k.sets, Name: "services" + f.suffix, IsMap: true, KeyType: f.typ, DataType: nftables.TypeVerdict}
}

// replace makes the table anew in one transaction, whatever it was before. Its hooks stay where they are: a packet that comes
// between the end of one and the beginning of the next would have its connection go where nobody is.
func (k *kernel) replace(w Wish, sandbox string) error {
	there, err := k.present()
	if err != nil {
		return err
	}

	t := table()
	k.conn.AddTable(t)
	if there {
		if err := k.clear(t); err != nil {
			return err
		}
	}

	var sets []*nftables.Set
	for _, f := range families() {
		s := k.set(f)
		if err := k.conn.AddSet(s, nil); err != nil {
			return fmt.Errorf("add set %s: %w", s.Name, err)
		}
		sets = append(sets, s)
	}

	for _, c := range hooks(t) {
		k.conn.AddChain(c)
		for i, f := range families() {
			k.conn.AddRule(&nftables.Rule{Table: t, Chain: c, Exprs: []expr.Any{
				// True of all that comes here. The kernel follows connections only as long as some rule asks for their state, and
				// those to the last backend go on when the address leads nowhere any more.
				&expr.Ct{Key: expr.CtKeySTATE, Register: reg1},
				&expr.Bitwise{SourceRegister: reg1, DestRegister: reg1, Len: 4, Mask: native(expr.CtStateBitNEW | expr.CtStateBitRELATED), Xor: native(0)},
				&expr.Cmp{Op: expr.CmpOpNeq, Register: reg1, Data: native(0)},
				&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: reg1}, &expr.Cmp{Op: expr.CmpOpEq, Register: reg1, Data: []byte{f.nfproto}},
				&expr.Payload{DestRegister: reg1, Base: expr.PayloadBaseNetworkHeader, Offset: f.dst, Len: f.size},
				&expr.Lookup{SourceRegister: reg1, DestRegister: 0, IsDestRegSet: true, SetName: sets[i].Name, SetID: sets[i].ID},
			}})
		}
	}

	if err := k.commit(plan(nil, w), sandbox); err != nil {
		return err
	}

	k.gen, err = k.generation()
	return err
}

func native(v uint32) []byte { return binary.NativeEndian.AppendUint32(nil, v) }

// hooks are where connections begin: the container's own, and those that it forwards.
func hooks(t *nftables.Table) []*nftables.Chain {
	return []*nftables.Chain{
		{Name: "output", Table: t, Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookOutput, Priority: nftables.ChainPriorityNATDest},
		{Name: "prerouting", Table: t, Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityNATDest},
	}
}

// clear takes everything out of the table but its hooks and maps.
func (k *kernel) clear(t *nftables.Table) error {
	chains, err := k.chains()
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

func (k *kernel) chains() ([]*nftables.Chain, error) {
	all, err := k.conn.ListChainsOfTableFamily(nftables.TableFamilyINet)
	if err != nil {
		return nil, fmt.Errorf("list chains: %w", err)
	}
	return slices.DeleteFunc(all, func(c *nftables.Chain) bool { return c.Table.Name != tableName }), nil
}

// change brings the table from one wish to the next, in one transaction.
func (k *kernel) change(have, want Wish, sandbox string) error {
	return k.commit(plan(have, want), sandbox)
}

func (k *kernel) commit(steps []change, sandbox string) error {
	for _, s := range steps {
		if err := k.queue(s, sandbox); err != nil {
			return fmt.Errorf("lead %s: %w", s.address, err)
		}
	}
	if err := k.conn.Flush(); err != nil {
		return fmt.Errorf("commit nftables table %s: %w", tableName, err)
	}
	k.gen++ // unless somebody else has changed something too, which untouched finds out
	return nil
}

// queue adds one step to the transaction.
func (k *kernel) queue(s change, sandbox string) error {
	t, f := table(), familyOf(s.address)
	c := &nftables.Chain{Name: chainOf(s.address), Table: t}
	element := []nftables.SetElement{{Key: s.address.AsSlice(), VerdictData: &expr.Verdict{Kind: expr.VerdictGoto, Chain: c.Name}}}
	if len(s.backends) == 0 {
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
	choose, err := k.choose(t, f, turned(s.backends, filepath.Base(sandbox)))
	if err != nil {
		return err
	}
	k.conn.AddRule(&nftables.Rule{Table: t, Chain: c, Exprs: append(choose, &expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(f.nfproto), RegAddrMin: reg1})})
	if !s.fresh {
		return nil
	}
	return k.conn.SetAddElements(k.set(f), element)
}

// choose loads the next backend's address.
func (k *kernel) choose(t *nftables.Table, f family, backends []netip.Addr) ([]expr.Any, error) {
	if len(backends) == 1 {
		return []expr.Any{&expr.Immediate{Register: reg1, Data: backends[0].AsSlice()}}, nil
	}

	k.sets++
	s := &nftables.Set{Table: t, ID: k.sets, Name: "__map%d", Anonymous: true, Constant: true, IsMap: true, KeyType: nftables.TypeInteger, DataType: f.typ}
	var elements []nftables.SetElement
	for i, b := range backends {
		elements = append(elements, nftables.SetElement{Key: binary.BigEndian.AppendUint32(nil, uint32(i)), Val: b.AsSlice()})
	}

	if err := k.conn.AddSet(s, elements); err != nil {
		return nil, err
	}

	return []expr.Any{
		&expr.Numgen{Register: reg1, Modulus: uint32(len(backends)), Type: unix.NFT_NG_INCREMENTAL},
		&expr.Byteorder{SourceRegister: reg1, DestRegister: reg1, Op: expr.ByteorderHton, Len: 4, Size: 4}, // for nft, which lists keys so
		&expr.Lookup{SourceRegister: reg1, DestRegister: reg1, IsDestRegSet: true, SetName: s.Name, SetID: s.ID},
	}, nil
}

func (k *kernel) remove() error {
	t := table()
	k.conn.AddTable(t) // so that deleting succeeds where somebody was faster
	k.conn.DelTable(t)
	if err := k.conn.Flush(); err != nil {
		return fmt.Errorf("remove nftables table %s: %w", tableName, err)
	}
	return nil
}

// generation is a number that every transaction in the namespace raises, whoever makes it.
func (k *kernel) generation() (uint32, error) {
	got, err := k.raw.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETGEN, Flags: netlink.Request},
		Data:   make([]byte, 4), // struct nfgenmsg
	})
	if err != nil || len(got) != 1 || len(got[0].Data) < 4 {
		return 0, fmt.Errorf("ask for the rules' generation: %d answers: %w", len(got), err)
	}

	d, err := netlink.NewAttributeDecoder(got[0].Data[4:])
	if err != nil {
		return 0, fmt.Errorf("read the rules' generation: %w", err)
	}

	d.ByteOrder = binary.BigEndian
	var gen uint32
	for d.Next() {
		if d.Type() == unix.NFTA_GEN_ID {
			gen = d.Uint32()
		}
	}
	return gen, d.Err()
}

// untouched tells whether nobody has changed any rule in the namespace since our last transaction.
func (k *kernel) untouched() (bool, error) {
	gen, err := k.generation()
	return gen == k.gen, err
}

// differs tells whether the table is not as it was written. Who finds that it is remembers the generation.
func (k *kernel) differs(w Wish, sandbox string) (bool, error) {
	gen, err := k.generation()
	if err != nil {
		return false, err
	}

	there, err := k.present()
	if err != nil || !there {
		return true, err
	}

	chains, err := k.chains()
	if err != nil {
		return false, err
	}
	if len(chains) != len(hooks(table()))+len(w) {
		return true, nil
	}

	for _, c := range chains {
		rules, err := k.conn.GetRules(table(), c)
		if err != nil {
			return false, fmt.Errorf("list chain %s: %w", c.Name, err)
		}
		want := 1
		if c.Hooknum != nil {
			want = len(families())
		}
		if len(rules) != want {
			return true, nil
		}
	}

	elements := 0
	for _, f := range families() {
		in, err := k.conn.GetSetElements(k.set(f))
		if err != nil {
			return true, nil // gone, or another's
		}
		elements += len(in)
	}

	if elements != len(w) {
		return true, nil
	}

	k.gen = gen
	return false, nil
}
