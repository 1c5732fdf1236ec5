package composefile

import "github.com/minictl/minictl/cmd/internal/api/labelcheck"

// refuseIdleLabels refuses the io.minictl.* labels that would have no effect. The daemon does so too, but for one object at a time,
// when others may have been created.
func (t *translation) refuseIdleLabels() {
	refuse := func(mistakes labelcheck.Mistakes, key ...string) {
		for _, m := range mistakes {
			t.problems.refuse(key, "%s", m.Text)
		}
	}

	for name, s := range t.model.Services {
		for _, m := range labelcheck.InServiceLabels(value(s.Deploy).Labels, s.Labels) {
			key := "labels"
			if m.Place == labelcheck.Service {
				key = "deploy.labels"
			}
			t.reporterFor(name).refuse(key, "%s", m.Text)
		}
		refuse(labelcheck.In(labelcheck.Container, value(s.Build).Labels), "services", name, "build", "labels")
		for _, v := range s.Volumes {
			refuse(labelcheck.In(labelcheck.Volume, value(v.Volume).Labels), "services", name, "volumes")
		}
	}
	for name, n := range t.model.Networks {
		refuse(labelcheck.InNetwork(n.Labels, n.DriverOpts), "networks", name)
	}
	for name, v := range t.model.Volumes {
		refuse(labelcheck.In(labelcheck.Volume, v.Labels), "volumes", name, "labels")
	}
	for name, s := range t.model.Secrets {
		refuse(labelcheck.In(labelcheck.Secret, s.Labels), "secrets", name, "labels")
	}
	for name, c := range t.model.Configs {
		refuse(labelcheck.In(labelcheck.Config, c.Labels), "configs", name, "labels")
	}
}
