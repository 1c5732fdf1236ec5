package site

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestBackupHasNoPreviews(t *testing.T) {
	var m Manifest
	for stack, policy := range map[string]string{"shop": `{"Protected": true}`, "pr-1": `{"Lifetime": 5}`} {
		labels := map[string]string{api.LabelStack: stack}
		if stack == "pr-1" {
			labels[api.LabelTemporary] = "true"
		}
		m.Services = append(m.Services, &object.Service{Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: stack + "_web", Labels: labels}}})
		m.Records = append(m.Records, Record{Key: object.KeyPolicy + stack, Value: []byte(policy)}, Record{Key: object.KeyVariables + stack})
	}

	m.dropPreviews()
	if len(m.Services) != 1 || m.Services[0].Spec.Name != "shop_web" || len(m.Records) != 2 || m.Records[1].Key != object.KeyVariables+"shop" {
		t.Errorf("the backup has %+v and %+v", m.Services, m.Records)
	}
}
