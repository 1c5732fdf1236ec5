package networks_test

import (
	"testing"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
)

// A listener gets the events that match its filter, past ones first.
func TestEvents(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "host")
	n := &catalog.Network{ID: "1", Name: "a", Driver: "overlay"}
	h.Networks.Events.Publish(n, events.ActionCreate)
	stream, err := h.Events.Events(t.Context(), "1", "", api.Filters{"type": {"network": true}})
	if err != nil {
		t.Fatal(err)
	}
	h.Events.Publish(events.Message{Type: events.ImageEventType, Action: events.ActionPull})
	h.Networks.Events.Publish(n, events.ActionDestroy)
	for _, want := range []events.Action{events.ActionCreate, events.ActionDestroy} {
		if m := <-stream.Messages; m.Action != want || m.Actor.Attributes["name"] != "a" {
			t.Errorf("%+v, want %s", m, want)
		}
	}
}
