package object

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// publishing returns an updated service with a range of n ports, sent in any order, and two others.
func publishing(n int, name string) Service {
	ports := []swarm.PortConfig{{Protocol: "tcp", TargetPort: 65535}, {Protocol: "tcp", TargetPort: 80, PublishedPort: 10001}}
	for _, i := range rand.Perm(n) {
		port := uint32(10000 + i)
		ports = append(ports, swarm.PortConfig{Protocol: "udp", TargetPort: port, PublishedPort: port, PublishMode: "ingress", Name: name})
	}
	SortRanges(ports)

	e := Endpoint{Spec: swarm.EndpointSpec{Ports: ports}}
	for _, port := range ports {
		e.Ports = append(e.Ports, api.ServicePortOf(port))
	}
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

func TestAnyRangeOfPortsFitsTheStore(t *testing.T) {
	const addresses = "@0.0.0.0,[::]"
	for n, name := range map[int]string{0: "", longList/2 - 2: addresses, longList - 3: addresses, longList - 2: "", longList: "", 55536: addresses} {
		s := publishing(n, name)
		if got := through[Service](t, s); !reflect.DeepEqual(got, s) || len(s.Previous.EndpointSpec.Ports) != n+2 {
			t.Errorf("a service with %d ports has changed", n)
		}
		if got := through[Task](t, Task{Endpoint: s.Endpoint}); !reflect.DeepEqual(got.Endpoint, s.Endpoint) {
			t.Errorf("a task with %d ports has changed", n)
		}
	}
}

func TestRangesOfEarlierReleasesAreRead(t *testing.T) {
	// 655,370,000 is port 10000, with 10,000 in its upper half.
	const old = `{"endpoint":{"Ports":[{"TargetPort":80},{"TargetPort":655370000,"PublishedPort":30000}]}}`
	task := through[Task](t, json.RawMessage(old))
	ports := task.Endpoint.Ports
	if len(ports) != 10002 || ports[10001].PortConfig != (swarm.PortConfig{TargetPort: 20000, PublishedPort: 40000}) {
		t.Fatalf("there are %d ports, up to %+v", len(ports), ports[len(ports)-1])
	}

	const want = `"portRanges":{"endpoint":[{"first":{"TargetPort":80},"count":1},{"first":{"TargetPort":10000,"PublishedPort":30000},"count":10001}]}`
	if stored := through[json.RawMessage](t, task); !bytes.Contains(stored, []byte(want)) {
		t.Errorf("the task is stored as %s", stored)
	}
}

func TestShortListsKeepTheirFormat(t *testing.T) {
	s := publishing(2000, "")
	s = Service{Endpoint: Endpoint{Ports: s.Endpoint.Ports[:longList]}}
	if !bytes.Equal(through[json.RawMessage](t, s), through[json.RawMessage](t, plainService(s))) {
		t.Error("a short list of ports is folded")
	}
}
