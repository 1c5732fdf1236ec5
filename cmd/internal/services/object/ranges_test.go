package object

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
)

// publishing returns an updated service with a range of n ports, sent in any order, and two others.
func publishing(n int) Service {
	ports := []swarm.PortConfig{{Protocol: "tcp", TargetPort: 65535}, {Protocol: "tcp", TargetPort: 80, PublishedPort: 10001}}
	for _, i := range rand.Perm(n) {
		port := uint32(10000 + i)
		ports = append(ports, swarm.PortConfig{Protocol: "udp", TargetPort: port, PublishedPort: port, PublishMode: "ingress"})
	}
	SortRanges(ports)

	e := swarm.Endpoint{Ports: ports, Spec: swarm.EndpointSpec{Ports: ports}}
	spec := swarm.ServiceSpec{EndpointSpec: &e.Spec}
	return Service{Spec: spec, Previous: &spec, Endpoint: e, PreviousEndpoint: &e}
}

// through returns v after it was stored, and read as a T.
func through[T any](t *testing.T, v any) (out T) {
	t.Helper()
	op, err := Put("key", v)
	if err == nil {
		err = json.Unmarshal(op.Value, &out)
	}
	if err != nil || len(op.Value) > store.MaxTxn {
		t.Fatalf("%d bytes, %v", len(op.Value), err)
	}
	return out
}

// Any range fits the store, and survives being rewritten by a release that knows no ranges.
func TestPortRanges(t *testing.T) {
	for _, n := range []int{0, longList - 2, longList, 55536} {
		s := publishing(n)
		if got := through[Service](t, through[plainService](t, s)); !reflect.DeepEqual(got, s) {
			t.Errorf("a service with %d ports has changed", n)
		}
		if got := through[Task](t, Task{Endpoint: s.Endpoint}); !reflect.DeepEqual(got.Endpoint, s.Endpoint) {
			t.Errorf("a task with %d ports has changed", n)
		}
	}
}

func TestShortListsKeepTheirFormat(t *testing.T) {
	s := publishing(2000)
	s = Service{Endpoint: swarm.Endpoint{Ports: s.Endpoint.Ports[:longList]}}
	if !bytes.Equal(through[json.RawMessage](t, s), through[json.RawMessage](t, plainService(s))) {
		t.Error("a short list of ports is folded")
	}
}
