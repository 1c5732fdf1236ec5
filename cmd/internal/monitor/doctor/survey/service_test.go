package survey

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestTraceSaysWhoseANameIs(t *testing.T) {
	var services []*object.Service
	for _, stack := range []string{"shared", "acme"} {
		s := &object.Service{ID: stack}
		s.Spec.Name, s.Spec.Labels = stack+"_redis", map[string]string{api.LabelStack: stack}
		s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "n1", Aliases: []string{"redis"}}}
		s.NameClaims = naming.Claims(s, services, nil)
		services = append(services, s)
	}

	for _, c := range []struct{ stack, name, service, step string }{
		{"shop", "redis", "shared_redis", "shared_redis, which comes first on data; not acme_redis"},
		{"acme", "redis", "acme_redis", "acme_redis, of its own stack; not shared_redis"},
		{"shop", "acme_redis", "acme_redis", ""},
		{"shop", "box", "box", ""},
	} {
		tracer := &tracer{s: &Survey{names: func() naming.Table { return naming.NewTable(services) }}}
		service := tracer.serviceMeant(c.name, doctor.Container{Stack: c.stack, Endpoints: []doctor.Endpoint{{ID: "n1", Network: "data"}}})
		var step string
		for _, s := range tracer.report.Steps {
			step += s.Detail
		}
		if service != c.service || step != c.step {
			t.Errorf("%s of %s means %s, with the step %q", c.name, c.stack, service, step)
		}
	}
}
