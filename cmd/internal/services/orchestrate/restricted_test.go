package orchestrate

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestRollbackNamesALostPassword(t *testing.T) {
	s := &object.Service{Previous: &swarm.ServiceSpec{}, Update: &swarm.UpdateStatus{}}
	s.Previous.Labels = map[string]string{api.LabelRoutes: "a.com:80"}
	s.Spec.Labels = map[string]string{api.LabelRoutes: "a.com:80,auth=team"}

	(&updater{draft: &draft{}}).rollBack(s, "")
	if !strings.Contains(s.Update.Message, "https://a.com no longer asks for a password") {
		t.Error(s.Update.Message)
	}
}
