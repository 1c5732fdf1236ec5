package authz_test

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// TestAllowed has b ask for changes in a cluster in which a and b are up, and c is not.
func TestAllowed(t *testing.T) {
	t.Parallel()
	record := func(id, name, addr string) string {
		b, err := json.Marshal(node.Node{ID: node.ID(id), Name: name, Addr: netip.AddrPortFrom(netip.MustParseAddr(addr), 7946), DataPath: netip.MustParseAddr(addr)})
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}

	state := map[string]string{
		"node/a": record("a", "host1", "10.0.0.1"), "node/b": record("b", "host2", "10.0.0.2"), "node/c": record("c", "host3", "10.0.0.3"),
		"node-name/host1": `"a"`, "node-name/host2": `"b"`, "node-name/host3": `"c"`,
		"network/n":          "{}",
		"address/n/10.1.0.1": `{"node":"a","endpoint":"e","container":"x","name":"x"}`,
		"address/n/10.1.0.2": `{"node":"b","endpoint":"e","container":"y","name":"y"}`,
		"address/n/10.1.0.3": `{"node":"c","endpoint":"e","container":"z","name":"z"}`,
		"address/n/10.1.0.5": `{"node":"","endpoint":"s","container":"s","name":"s"}`,
		"address/n/10.1.0.8": `{"node":"a","endpoint":"","container":"","name":""}`,
		"address/n/10.1.0.9": `{"node":"a","endpoint":"e","container":"x","name":"x","heir":{"node":"c","container":"z","name":"z"}}`,
	}

	r := &authz.Request{
		Caller: node.Node{ID: "b"},
		Get:    func(key string) ([]byte, bool) { v, ok := state[key]; return []byte(v), ok },
		Active: map[node.ID]bool{"a": true, "b": true},
	}

	put := func(kv ...string) (ops []store.Op) {
		for i := 0; i < len(kv); i += 2 {
			ops = append(ops, store.Op{Key: kv[i], Value: []byte(kv[i+1])})
		}
		return ops
	}

	del := func(keys ...string) (ops []store.Op) {
		for _, key := range keys {
			ops = append(ops, store.Op{Key: key, Delete: true})
		}
		return ops
	}

	for _, c := range []struct {
		what string
		ops  []store.Op
		want string // empty: allowed
	}{
		{"update own record", put("node/b", record("b", "host2", "10.0.0.22")), ""},
		{"change another node's address", put("node/a", record("a", "host1", "10.0.0.2")), "its record is its own"},
		{"make another node a witness", put("node/a", `{"witness":true,`+record("a", "host1", "10.0.0.1")[1:]), "its record is its own"},
		{"change another node's MTU", put("node/a", `{"mtu":576,`+record("a", "host1", "10.0.0.1")[1:]), "its record is its own"},
		{"add an unknown field to another node", put("node/a", `{"new":1,`+record("a", "host1", "10.0.0.1")[1:]), "its record is its own"},
		{"record's ID does not match its key", put("node/b", record("a", "host1", "10.0.0.2")), "no record of this node"},
		{"take another node's name", put("node/b", record("b", "HOST1", "10.0.0.2")), "the name HOST1 is node a's"},
		{"overwrite another node's name key", put("node-name/host1", `"b"`), "the name is node a's"},
		{"delete another node's name key", del("node-name/host1"), "the name is node a's"},
		{"a host joins", put("node/d", record("d", "host4", "10.0.0.4"), "node-name/host4", `"d"`), ""},
		{"register an active node again, unchanged", put("node/a", record("a", "host1", "10.0.0.1"), "node-name/host1", `"a"`), ""},
		{"register an active node under a new name", append(del("node-name/host1"), put("node/a", record("a", "host5", "10.0.0.1"), "node-name/host5", `"a"`)...), "the name is node a's"},
		{"register a down node at a new address", put("node/c", record("c", "host3", "10.0.0.33"), "node-name/host3", `"c"`), ""},
		{"a host is removed", del("address/n/10.1.0.1", "address/n/10.1.0.8", "node-name/host1", "node-spec/a", "node/a"), ""},
		{"labels of any host", put("node-spec/a", "{}"), ""},

		{"lease a free address", put("address/n/10.1.0.4", `{"node":"b","endpoint":"e"}`, "use/n", "e"), ""},
		{"lease an address for a service", put("address/n/10.1.0.4", `{"node":"","endpoint":"s","container":"s"}`), ""},
		{"delete a service's lease", del("address/n/10.1.0.5"), ""},
		{"lease an address for another node", put("address/n/10.1.0.4", `{"node":"a","endpoint":"e"}`), "takes it by itself"},
		{"take another node's lease", put("address/n/10.1.0.1", `{"node":"b","endpoint":"e"}`), "the address is node a's"},
		{"take another node's reserved address", put("address/n/10.1.0.8", `{"node":"b","endpoint":"e"}`), "the address is node a's"},
		{"delete another node's lease", del("address/n/10.1.0.1"), "the address is node a's"},
		{"delete the lease of a node that is down", del("address/n/10.1.0.3"), ""},
		{"delete own lease", del("address/n/10.1.0.2"), ""},
		{"hand own lease to another node", put("address/n/10.1.0.2", `{"node":"a","endpoint":"e"}`), ""},
		{"queue for another node's address", put("address/n/10.1.0.1", `{"node":"a","endpoint":"e","container":"x","name":"x","heir":{"node":"b","container":"y","name":"y"}}`), ""},
		{"replace another node in the queue", put("address/n/10.1.0.9", `{"node":"a","endpoint":"e","container":"x","name":"x","heir":{"node":"b","container":"y","name":"y"}}`), "the address is node a's"},
		{"queue and also change the endpoint", put("address/n/10.1.0.1", `{"node":"a","endpoint":"","container":"x","name":"x","heir":{"node":"b","container":"y","name":"y"}}`), "the address is node a's"},

		{"a network is made", put("network/m", "{}", "networks", "m", "address/m/10.2.0.9", `{"node":"a"}`, "address/m/10.2.0.8", `{"node":"b"}`), ""},
		{"a network is changed", put("network/n", `{"vni":7}`), "a network stays as it was made"},
		{"change a network's labels", put("network/n", `{"labels":{"a":"b"}}`), ""},
		{"a network is removed", del("network/n", "use/n", "address/n/10.1.0.8"), ""},
		{"remove a network with an address in use", del("network/n", "use/n", "address/n/10.1.0.1"), "the address is node a's"},
		{"remove and recreate a network at once", append(del("network/n", "address/n/10.1.0.8"), put("network/n", "{}")...), "may not change"},

		{"new tokens", append([]store.Op{{Key: "token/", Prefix: true}}, put("token/1", "{}")...), ""},
		{"delete all nodes by prefix", []store.Op{{Key: "node", Prefix: true}}, "key by key"},
		{"change the address pools", put("address-pools", "{}"), "when the cluster began"},
		{"a key without a rule", put("unheard-of/1", "{}"), "no rule allows that"},
	} {
		err := kinds.Base().Policy().Check(r, store.Txn{Then: c.ops})
		if c.want == "" && err != nil || c.want != "" && (!errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", c.what, err, c.want)
		}
	}
}

// TestCheckYield: a yield may hand over an address and do nothing else.
func TestCheckYield(t *testing.T) {
	t.Parallel()
	cond := []store.Cond{{Key: "network/n", Rev: 1}, {Key: "address/n/10.1.0.1", Rev: 2}}
	take := store.Op{Key: "address/n/10.1.0.1", Value: []byte(`{"node":"b","endpoint":"e"}`)}
	if err := authz.CheckYield(node.Node{ID: "b"}, store.Txn{If: cond, Then: []store.Op{take, {Key: "use/n", Value: []byte("e")}}}); err != nil {
		t.Error(err)
	}

	for what, op := range map[string]store.Op{
		"lease for a third node":    {Key: take.Key, Value: []byte(`{"node":"c"}`)},
		"lease without an owner":    {Key: take.Key, Value: []byte(`{}`)},
		"delete the lease":          {Key: take.Key, Delete: true},
		"lease without a condition": {Key: "address/n/10.1.0.2", Value: take.Value},
		"write a node record":       {Key: "node/a", Value: []byte("{}")},
		"delete by prefix":          {Key: "use/", Prefix: true},
	} {
		if err := authz.CheckYield(node.Node{ID: "b"}, store.Txn{If: cond, Then: []store.Op{take, op}}); !errdefs.IsPermissionDenied(err) {
			t.Errorf("%s: %v", what, err)
		}
	}
}
