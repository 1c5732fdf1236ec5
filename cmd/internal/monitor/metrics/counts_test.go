package metrics

import (
	"context"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// restartCount is an engine whose containers have that RestartCount.
type restartCount int

func (restartCount) FollowEvents(context.Context, api.Filters) <-chan events.Message {
	return nil
}

func (n restartCount) ContainerInspect(context.Context, string, bool) (container.InspectResponse, error) {
	return container.InspectResponse{RestartCount: int(n)}, nil
}

func TestStartOfAComposeReplicaByHandIsNoRestart(t *testing.T) {
	replica := events.Actor{ID: "c", Attributes: map[string]string{object.LabelTaskID: "t", api.LabelOwnNames: "true"}}
	c := NewCounts(nil)
	c.count(t.Context(), restartCount(0), events.Message{Type: events.ContainerEventType, Action: events.ActionDie, Actor: replica})
	if c.isRestart(t.Context(), restartCount(0), replica) || !c.isRestart(t.Context(), restartCount(1), replica) {
		t.Error("want only the start that the engine has counted to be a restart")
	}
}
