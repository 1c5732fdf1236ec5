package control

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A secret or config that an update has taken out of the spec stays for as long as a replica may have to start with it.
func TestRemoveReplacedFiles(t *testing.T) {
	old := web()
	old.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretID: "old"}}
	old.TaskTemplate.ContainerSpec.Configs = []*swarm.ConfigReference{{ConfigID: "old"}}

	for _, tt := range []struct {
		update  swarm.UpdateState // empty until the leader begins it
		oldTask swarm.TaskState
		refusal string
	}{
		{"", "running", "web (a replica still uses it)"},
		{"updating", "shutdown", "web (its unfinished update may be rolled back)"},
		{"paused", "shutdown", "web (its unfinished update may be rolled back)"},
		{"rollback_paused", "running", "web (a replica still uses it)"},
		{"completed", "shutdown", ""},
	} {
		c := newControl(t)
		s := object.Service{ID: "s", Spec: web(), Previous: &old}
		if tt.update != "" {
			s.Update = &swarm.UpdateStatus{State: tt.update}
		}

		put(t, c, object.KeyService+"s", s)
		put(t, c, object.KeyTask+"t", object.Task{ID: "t", Service: "s", Spec: old.TaskTemplate, Desired: tt.oldTask})
		put(t, c, object.KeySecret+"old", object.Secret{ID: "old"})
		put(t, c, object.KeyConfig+"old", object.Config{ID: "old"})
		put(t, c, object.KeyConfigData+"old", "data")

		for _, err := range []error{c.Contents().SecretRemove(t.Context(), "old"), c.Contents().ConfigRemove(t.Context(), "old")} {
			if (err == nil) != (tt.refusal == "") || err != nil && !strings.Contains(err.Error(), tt.refusal+";") {
				t.Errorf("%+v: %v", tt, err)
			}
		}
	}
}
