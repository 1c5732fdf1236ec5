package firewall

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// The kernel lists rules in its own form: 16-byte registers by their legacy numbers, sets by name only, and
// single-value ranges by both bounds. Both sides are normalized before they are compared. TestAdopts checks that this
// covers every expression in the plan.

// sameRules reports whether the kernel has exactly the wanted rules, in order.
func sameRules(want [][]expr.Any, have []*nftables.Rule) bool {
	return slices.EqualFunc(want, have, func(w []expr.Any, h *nftables.Rule) bool {
		w = slices.DeleteFunc(slices.Clone(w), isUnlisted)
		return slices.EqualFunc(w, h.Exprs, func(a, b expr.Any) bool { return reflect.DeepEqual(normal(a), normal(b)) })
	})
}

// isUnlisted reports whether the library leaves the expression out of the rules that it lists.
func isUnlisted(e expr.Any) bool {
	_, isSocket := e.(*expr.Socket)
	return isSocket
}

// normal returns the canonical form of e. Expression types that need none are returned unchanged.
func normal(e expr.Any) expr.Any {
	switch e := e.(type) {
	case *expr.Meta:
		n := *e
		n.Register = register(n.Register)
		return &n
	case *expr.Payload:
		n := *e
		n.SourceRegister, n.DestRegister = register(n.SourceRegister), register(n.DestRegister)
		return &n
	case *expr.Cmp:
		n := *e
		n.Register = register(n.Register)
		return &n
	case *expr.Bitwise:
		n := *e
		n.SourceRegister, n.DestRegister = register(n.SourceRegister), register(n.DestRegister)
		return &n
	case *expr.Ct:
		n := *e
		n.Register = register(n.Register)
		if n.SourceRegister { // the library does not decode the source register
			n.SourceRegister, n.Register = false, 0
		}
		return &n
	case *expr.Immediate:
		n := *e
		n.Register = register(n.Register)
		return &n
	case *expr.Numgen:
		n := *e
		n.Register = register(n.Register)
		return &n
	case *expr.Exthdr:
		n := *e
		n.SourceRegister, n.DestRegister = register(n.SourceRegister), register(n.DestRegister)
		return &n
	case *expr.Fib:
		n := *e
		n.Register = register(n.Register)
		return &n
	case *expr.Dynset:
		n := *e
		n.SrcRegKey, n.SetID = register(n.SrcRegKey), 0
		return &n
	case *expr.Lookup:
		n := *e
		n.SourceRegister, n.DestRegister, n.SetID = register(n.SourceRegister), register(n.DestRegister), 0
		return &n
	case *expr.NAT:
		n := *e
		n.RegAddrMin, n.RegAddrMax = register(n.RegAddrMin), register(n.RegAddrMax)
		n.RegProtoMin, n.RegProtoMax = register(n.RegProtoMin), register(n.RegProtoMax)
		n.RegAddrMax, n.RegProtoMax = cmp.Or(n.RegAddrMax, n.RegAddrMin), cmp.Or(n.RegProtoMax, n.RegProtoMin)
		n.Specified = false // follows from RegProtoMin
		return &n
	}
	return e
}

// register returns the canonical number of an aliased register (nf_tables.h: NFT_REG_1 is NFT_REG32_00). The 4-byte
// registers, numbered from word0, share their memory with the 16-byte registers, numbered from reg1. So every fourth
// 4-byte register begins a 16-byte register.
func register(r uint32) uint32 {
	if r >= word0 && (r-word0)%4 == 0 {
		return reg1 + (r-word0)/4
	}
	return r
}

// sameChain reports whether two chains have the same type, hook, priority and policy.
func sameChain(want, have *nftables.Chain) bool {
	return want.Type == have.Type && equal(want.Hooknum, have.Hooknum) &&
		equal(want.Priority, have.Priority) && equal(want.Policy, have.Policy)
}

func equal[T comparable](a, b *T) bool {
	return (a == nil && b == nil) || (a != nil && b != nil && *a == *b)
}

// sameSet reports whether two sets have the same flags, key size and value size.
func sameSet(want, have *nftables.Set) bool {
	return want.Interval == have.Interval && want.IsMap == have.IsMap && want.HasTimeout == have.HasTimeout && want.Dynamic == have.Dynamic &&
		want.KeyType.Bytes == have.KeyType.Bytes && want.DataType.Bytes == have.DataType.Bytes
}

// elementKey identifies a set element. One interval's end may have the same key as the next one's start.
type elementKey struct {
	key, keyEnd string
	end         bool
}

func keyOf(e nftables.SetElement) elementKey {
	return elementKey{string(e.Key), string(e.KeyEnd), e.IntervalEnd}
}

// elementsDiffer describes the first difference between two lists of elements, or returns "".
func elementsDiffer(name string, want, have []nftables.SetElement) string {
	there := make(map[elementKey]string, len(have))
	for _, e := range have {
		there[keyOf(e)] = string(e.Val)
	}

	for _, e := range want {
		val, ok := there[keyOf(e)]
		switch {
		case !ok:
			return fmt.Sprintf("set %s lacked an element", name)
		case val != string(e.Val):
			return fmt.Sprintf("map %s had a wrong value", name)
		}
	}

	if len(have) > len(want) {
		return fmt.Sprintf("set %s had an extra element", name)
	}
	return ""
}
