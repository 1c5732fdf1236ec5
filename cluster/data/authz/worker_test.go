package authz_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/sanitize"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

// TestWorkerAllowed checks which writes the worker w may make. The manager a is up, and the node c is down.
func TestWorkerAllowed(t *testing.T) {
	t.Parallel()

	at := func(n node.Node, addr string) node.Node {
		n.DataPath = netip.MustParseAddr(addr)
		n.Addr = netip.AddrPortFrom(n.DataPath, 7946)
		return n
	}
	a, w := at(node.Node{ID: "a", Name: "host1", Role: node.Manager}, "10.0.0.1"), at(node.Node{ID: "w", Name: "web", Role: node.Worker}, "10.0.0.2")

	state := map[string]string{
		"network/n":          "{}",
		"takeover":           `{"by":"a","settling":["c","w"]}`,
		"address/n/10.1.0.1": `{"node":"a","endpoint":"e"}`,
		"address/n/10.1.0.2": `{"node":"w","endpoint":"e"}`,
		"address/n/10.1.0.3": `{"node":"c","endpoint":"e"}`,
		"address/n/10.1.0.6": `{"node":`,
		"address/n/10.1.0.5": `{"node":"","endpoint":"s"}`,
	}
	r := &authz.Request{
		Caller: w,
		Get:    func(key string) ([]byte, bool) { v, ok := state[key]; return []byte(v), ok },
		From:   netip.MustParseAddr("10.0.0.3"),
		Nodes:  map[node.ID]node.Node{"a": a, "w": w, "c": at(node.Node{ID: "c"}, "10.0.0.3")},
		Active: map[node.ID]bool{"a": true},
	}

	put := func(key, value string) store.Op { return store.Op{Key: key, Value: []byte(value)} }
	del := func(key string) store.Op { return store.Op{Key: key, Delete: true} }
	record := func(n node.Node, change func(*node.Node)) store.Op {
		key := node.Key(n.ID)
		change(&n)

		b, err := json.Marshal(n)
		if err != nil {
			t.Fatal(err)
		}
		return store.Op{Key: key, Value: b}
	}

	const mine = `{"node":"w","endpoint":"e"}`
	for _, c := range []struct {
		what string
		op   store.Op
		want string // empty: allowed
	}{
		{"move to an unused address", record(w, func(n *node.Node) { *n = at(*n, "10.0.0.22") }), ""},
		{"update own CPUs and machine labels", record(w, func(n *node.Node) { n.CPUs, n.Labels = 999, map[string]string{"disk": "ssd"} }), ""},
		{"move to a manager's address", record(w, func(n *node.Node) { *n = at(*n, "10.0.0.1") }), "the address 10.0.0.1 is host1's"},
		{"move to the request's source address", record(w, func(n *node.Node) { *n = at(*n, "10.0.0.3") }), ""},
		{"move own tunnel to a manager's IPv4-mapped address", record(w, func(n *node.Node) { n.DataPath = netip.MustParseAddr("::ffff:10.0.0.1") }), "is host1's"},
		{"switch to dial-out only", record(w, func(n *node.Node) { n.DialOut = true }), "settled when it joins"},
		{"promote self to manager", record(w, func(n *node.Node) { n.Role = node.Manager }), "not its own to change"},
		{"clear own role", record(w, func(n *node.Node) { n.Role = "" }), "not its own to change"},
		{"rename self to match a constraint", record(w, func(n *node.Node) { n.Name = "db" }), "not its own to change"},
		{"take another node's ID", record(w, func(n *node.Node) { n.ID = "a" }), "no record of this node"},
		{"terminal escape in the version", record(w, func(n *node.Node) { n.Version = "\x1b[2J" }), "control character"},
		{"terminal escape after an overflowing number", put("address/n/10.1.0.2", `{"x":1e999,"node":"w","name":"\u009b2J"}`), "control character"},
		{"join time that cannot be encoded again", put("node/w", strings.Replace(string(record(w, func(*node.Node) {}).Value), "{", `{"joined":"2020-01-01T00:00:00+24:00",`, 1)), "no record"},
		{"malformed node record", put("node/w", "{"), "no record of this node"},
		{"write another node's record", record(a, func(*node.Node) {}), "only updates its own"},
		{"add a node", record(at(node.Node{ID: "x", Name: "x"}, "10.0.0.9"), func(*node.Node) {}), "only updates its own"},
		{"remove a node that is down", del("node/c"), "only updates its own"},
		{"set labels in own node spec", put("node-spec/w", `{"labels":{"db":"yes"}}`), "it is a worker"},

		{"lease a free address", put("address/n/10.1.0.4", mine), ""},
		{"update own lease", put("address/n/10.1.0.2", mine), ""},
		{"delete own lease", del("address/n/10.1.0.2"), ""},
		{"delete a lease that does not exist", del("address/n/10.1.0.4"), ""},
		{"queue for another node's address", put("address/n/10.1.0.1", `{"node":"a","endpoint":"e","heir":{"node":"w"}}`), ""},
		{"replace a corrupt lease", put("address/n/10.1.0.6", mine), ""},
		{"delete a corrupt lease", del("address/n/10.1.0.6"), "takes it by itself"},
		{"lease an address for a service", put("address/n/10.1.0.4", `{"node":"","endpoint":"s"}`), "takes it by itself"},
		{"take another node's lease", put("address/n/10.1.0.1", mine), "the address is node a's"},
		{"take another node's lease in IPv4-mapped form", put("address/n/::ffff:10.1.0.1", mine), "no address"},
		{"take the lease of a node that is down", put("address/n/10.1.0.3", mine), "the address is node c's"},
		{"take a service's lease", put("address/n/10.1.0.5", mine), "the address is node"},
		{"delete a service's lease", del("address/n/10.1.0.5"), "the address is node"},
		{"lease on an unknown network", put("address/m/10.1.0.4", mine), "no such network"},
		{"lease with a field of the wrong type", put("address/n/10.1.0.2", `{"node":"w","static":"yes"}`), "no lease"},
		{"oversized lease", put("address/n/10.1.0.2", mine+strings.Repeat(" ", authz.MaxLease)), "no lease"},

		{"mark a network as used", put("use/n", "e"), ""},
		{"mark an unknown network as used", put("use/m", "e"), "no use of a network"},
		{"create a network", put("network/m", "{}"), "it is a worker"},
		{"delete a network", del("network/n"), "it is a worker"},

		{"remove self from a takeover's settling list", put("takeover", `{"by":"a","settling":["c"]}`), ""},
		{"clear a takeover's settling list", put("takeover", `{"by":"a"}`), "only reports that it has settled"},
		{"takeover record with a duplicate field", put("takeover", `{"by":5,"by":"a","settling":["c"]}`), "only reports that it has settled"},
		{"name self as the node that took over", put("takeover", `{"by":"w","settling":["c"]}`), "only reports that it has settled"},

		{"delete all tokens by prefix", store.Op{Key: "token/", Prefix: true}, "key by key"},
		{"a key without a rule", put("unheard-of/1", "{}"), "no rule allows that"},
	} {
		err := kinds.Base().Policy().Check(r, store.Txn{Then: []store.Op{c.op}})
		if c.want == "" && err != nil || c.want != "" && (!errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", c.what, err, c.want)
		}
	}
}

// TestWorkerYieldsForNoService: a service's address belongs to no node, so nothing else would tie it to the asker.
func TestWorkerYieldsForNoService(t *testing.T) {
	t.Parallel()

	const key = "address/n/10.1.0.1"
	txn := store.Txn{If: []store.Cond{{Key: key, Rev: 2}}, Then: []store.Op{{Key: key, Value: []byte(`{"node":"","endpoint":"s"}`)}}}

	if err := authz.CheckYield(node.Node{ID: "a", Role: node.Manager}, txn); err != nil {
		t.Errorf("a manager: %v", err)
	}
	if err := authz.CheckYield(node.Node{ID: "w", Role: node.Worker}, txn); !errdefs.IsPermissionDenied(err) {
		t.Errorf("a worker: %v", err)
	}

	txn.Then[0].Value, txn.If = []byte(`{"node":"w"}`), append(txn.If, store.Cond{Key: "token/1"})
	if err := authz.CheckYield(node.Node{ID: "w", Role: node.Worker}, txn); !errdefs.IsPermissionDenied(err) {
		t.Errorf("a worker that asks whether a token exists: %v", err)
	}
}

// countingSealer gives another result each time, as a cipher with a nonce does.
type countingSealer struct {
	calls  byte
	broken bool
}

func (s *countingSealer) Reseal(b []byte) ([]byte, error) {
	if s.broken {
		return nil, errors.New("no key yet")
	}

	s.calls++
	return append(slices.Clone(b), '0'+s.calls), nil
}

func TestView(t *testing.T) {
	t.Parallel()

	policy := kinds.Base().Policy()
	policy["secret/"] = authz.Rule{
		Read: authz.Filtered,
		Filter: func(v *authz.View) (out []store.Pair) {
			for _, p := range v.Range("secret/mine") {
				if sealed, ok := v.Reseal(p.Value); ok {
					out = append(out, store.Pair{Key: p.Key, Value: sealed})
				}
			}
			return out
		},
	}

	var state []store.Pair
	add := func(keys ...string) {
		for _, key := range keys {
			state = append(state, store.Pair{Key: key, Value: []byte("v"), Rev: store.Revision(len(state) + 1)})
		}
		slices.SortFunc(state, func(a, b store.Pair) int { return strings.Compare(a.Key, b.Key) })
	}

	sealer := &countingSealer{broken: true}
	view := policy.NewView("w", sealer)
	expect := func(when, want string) {
		t.Helper()

		var got []string
		for _, p := range view.ReadablePairs(state) {
			got = append(got, p.Key+"="+string(p.Value))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: the worker sees %q, want %s", when, got, want)
		}
	}

	const open = "ca-roots=v node-spec/w=v node/a=v"
	add("ca", "ca-roots", "ca-roots/x", "node/a", "node-spec/a", "node-spec/w", "node-spec/w2", "secret/mine", "secret/other", "unheard-of")
	expect("without the sealing key", open)

	sealer.broken = false
	expect("with it", open+" secret/mine=v1")

	add("secret/third")
	expect("after a change of another secret", open+" secret/mine=v1")

	state = slices.DeleteFunc(state, func(p store.Pair) bool { return p.Key == "secret/mine" })
	expect("after the deletion", open)
}

// leavingStore is a leader at which the caller leaves the cluster just before each commit.
type leavingStore struct{ *memstore.Store }

func (s leavingStore) LocalRange(ctx context.Context, prefix string) ([]store.Pair, store.Revision, error) {
	return s.Range(ctx, prefix, true)
}

func (s leavingStore) LocalTxn(ctx context.Context, t store.Txn) (store.Revision, error) {
	if _, err := s.Txn(ctx, store.Txn{Then: []store.Op{{Key: node.Key("w"), Delete: true}}}); err != nil {
		return 0, err
	}
	return s.Txn(ctx, t)
}

func TestRefusalOutlastsTheMember(t *testing.T) {
	t.Parallel()

	s := leavingStore{memstore.New()}
	record := `{"id":"w","name":"w","role":"worker","addr":"10.0.0.2:7946","dataPath":"10.0.0.2"}`
	if _, err := s.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: node.Key("w"), Value: []byte(record)}}}); err != nil {
		t.Fatal(err)
	}

	guard := authz.Guard{Policy: kinds.Base().Policy(), Store: s, Refused: func(node.ID, error) {}}
	_, err := guard.Txn(t.Context(), "w", store.Txn{Then: []store.Op{{Key: "token/mine", Value: []byte("{}")}}})

	if left, _, _ := s.Range(t.Context(), "", true); !errdefs.IsPermissionDenied(err) || len(left) > 0 {
		t.Errorf("the store has %v: %v", left, err)
	}
}

func FuzzWorkersValues(f *testing.F) {
	f.Add(`{"by":"a","settling":["c"],"x":{"y":[1e999,"\u001b"]}}`)

	f.Fuzz(func(t *testing.T, value string) {
		var all map[string]json.RawMessage
		if got := authz.Fields([]byte(value)); got != nil && (json.Unmarshal([]byte(value), &all) != nil || !reflect.DeepEqual(got, all)) {
			t.Errorf("the fields are %q, want %q", got, all)
		}

		cleaned, _ := json.Marshal(sanitize.Text(value))
		if err := authz.CheckText(cleaned); err != nil {
			t.Errorf("%s: %v", cleaned, err)
		}
	})
}

func TestAddressesOfHostsThatOnlyDialOut(t *testing.T) {
	at := func(id node.ID, addr string, dialOut bool) node.Node {
		a := netip.MustParseAddr(addr)
		return node.Node{ID: id, Name: string(id), Addr: netip.AddrPortFrom(a, 7946), DataPath: a, DialOut: dialOut}
	}
	const router, home = "203.0.113.1", "192.168.1.10"
	nodes := map[node.ID]node.Node{"forwarded": at("forwarded", router, false), "home": at("home", home, true)}

	for _, c := range []struct {
		what    string
		n       node.Node
		allowed bool
	}{
		{"two dial-out hosts share a private address", at("w", home, true), true},
		{"an ordinary host takes a dial-out host's address", at("w", home, false), true},
		{"a dial-out host claims its router's address, which another member has", at("w", router, true), false},
	} {
		if err := authz.CheckAddresses(c.n, netip.MustParseAddr(router), nodes); (err == nil) != c.allowed {
			t.Errorf("%s: %v", c.what, err)
		}
	}
}
