package doctor

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestHubs(t *testing.T) {
	data, other := Endpoint{Network: "data", ID: "1", Hubs: api.Hubs{"monitor", "shared"}}, Endpoint{Network: "other", ID: "2"}
	of := func(stack string, endpoints ...Endpoint) Container {
		return Container{Name: stack + "_web", Host: "host1", Running: true, Stack: stack, Endpoints: endpoints}
	}

	found := Trace{From: of("acme", data), To: of("shop", data)}.CheckSetup()
	if len(found) != 1 || found[0].Code != "network-hub" || !strings.Contains(found[0].Cause, "the hubs monitor and shared") ||
		found[0].Cure != "minictl network update --hub shop data" || found[0].Undo != "" {
		t.Errorf("between two other stacks: %+v", found)
	}
	if found := (Trace{From: of("acme", data), To: of("shared", data)}).CheckSetup(); len(found) > 0 {
		t.Errorf("to a hub: %+v", found)
	}
	if dst, _ := (Trace{From: of("acme", data, other), To: of("shop", data, other)}).Destination(); dst.Network != "other" {
		t.Errorf("with a second network, the trace takes %q", dst.Network)
	}
}
