package access

import (
	"encoding/json"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// The outlines name what they keep, so that a new field stays with the managers until it is added here.

func serviceOutline(s *object.Service, withImage bool) object.Service {
	out := object.Service{ID: s.ID, Serial: s.Serial, Created: s.Created, Updated: s.Updated, Version: s.Version, Endpoint: s.Endpoint}
	out.Stopped, out.NameClaims = s.Stopped, s.NameClaims
	out.Spec = swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Name: s.Spec.Name, Labels: map[string]string{}},
		TaskTemplate: specOutline(s.Spec.TaskTemplate, s.Options, withImage),
		Mode:         s.Spec.Mode,
	}

	if withImage { // the worker runs it, and must know whether an update takes its storage away. Options may hold passwords
		c := out.Spec.TaskTemplate.ContainerSpec
		for _, m := range volumebinding.Writable(volumebinding.Example(s, 0)) {
			c.Mounts = append(c.Mounts, mount.Mount{Type: m.Type, Source: m.Source})
		}
	}

	if u := s.Spec.UpdateConfig; u != nil {
		out.Spec.UpdateConfig = &swarm.UpdateConfig{Monitor: u.Monitor}
	}

	if s.Update != nil && len(s.Baseline) > 0 { // for the readiness of new replicas
		out.Baseline = s.Baseline
		out.Update = &swarm.UpdateStatus{State: s.Update.State}
	}

	// Labels hold such things as a proxy's passwords.
	for _, label := range []string{
		api.LabelStack, api.LabelRoutes, api.LabelInherits, api.LabelRestartUnhealthy, api.LabelDefaultOrder, api.LabelTemporary,
	} {
		if value, ok := s.Spec.Labels[label]; ok {
			out.Spec.Labels[label] = value
		}
	}
	if delay, _ := object.StopDelay(s.Spec.Labels); delay > 0 {
		out.Spec.Labels[object.LabelStopDelay] = delay.String()
	}
	return out
}

func taskOutline(t *object.Task, withImage bool) object.Task {
	out := object.Task{
		ID: t.ID, Service: t.Service, Name: t.Name, Created: t.Created, Slot: t.Slot, Node: t.Node, For: t.For,
		Spec: specOutline(t.Spec, t.Options, withImage), Version: t.Version, Endpoint: t.Endpoint, Desired: t.Desired,
		Routed: t.Routed, WaitsFor: t.WaitsFor, Delay: t.Delay, Failures: t.Failures, StandbySince: t.StandbySince, // for the proxy's table
	}
	if stack := t.Labels[api.LabelStack]; stack != "" { // for a network's hubs
		out.Labels = map[string]string{api.LabelStack: stack}
	}
	return out
}

// specOutline keeps the networks, names and addresses. The image is for a worker that runs the same one, and may be asked for it.
func specOutline(s swarm.TaskSpec, o object.Options, withImage bool) swarm.TaskSpec {
	out := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{}}
	if withImage {
		out.ContainerSpec.Image = imageOf(s)
	}

	out.ContainerSpec.Labels = optionsOutline(o)
	if c := s.ContainerSpec; c != nil {
		out.ContainerSpec.Hostname = c.Hostname
		if replica.RulesOfContainer(c.Labels).OwnNames {
			out.ContainerSpec.Labels[api.LabelOwnNames] = c.Labels[api.LabelOwnNames]
		}
	}

	for _, n := range s.Networks {
		out.Networks = append(out.Networks, swarm.NetworkAttachmentConfig{Target: n.Target, Aliases: n.Aliases})
	}
	return out
}

// optionsOutline returns the labels for the container's name and fixed addresses, if it has any.
func optionsOutline(o object.Options) map[string]string {
	if o.Name == "" && len(o.Addresses) == 0 {
		return map[string]string{}
	}

	out := api.RunOptions{Name: o.Name, Endpoints: map[string]*network.EndpointSettings{}}
	for name, addrs := range o.Addresses {
		fixed := &network.EndpointIPAMConfig{}
		for _, a := range addrs {
			if a.Is4() {
				fixed.IPv4Address = a
			} else {
				fixed.IPv6Address = a
			}
		}
		out.Endpoints[name] = &network.EndpointSettings{IPAMConfig: fixed}
	}

	label, _ := json.Marshal(out) // names and addresses always encode
	return map[string]string{api.LabelRunOptions: string(label)}
}

func imageOf(s swarm.TaskSpec) string {
	if s.ContainerSpec == nil {
		return ""
	}
	return s.ContainerSpec.Image
}

// statusOutline leaves out the errors, which quote a container's output.
func statusOutline(st *object.Status, _ bool) object.Status {
	out := object.Status{Node: st.Node, State: st.State, Time: st.Time, Container: st.Container, Networks: st.Networks, Closed: st.Closed}
	if st.Down != "" {
		out.Down = "it does not serve"
	}

	out.Run, out.Cause, out.Renewal = st.Run, st.Cause, st.Renewal
	for _, exit := range st.Exits { // for the proxy's table
		out.Exits = append(out.Exits, replica.Run{Number: exit.Number, End: exit.End, Ready: exit.Ready, Cause: exit.Cause, Delay: exit.Delay})
	}
	return out
}

func settingsOutline(s object.Settings) object.Settings {
	return object.Settings{
		Spec: swarm.Spec{TaskDefaults: s.Spec.TaskDefaults}, ChosenFailoverDelay: s.ChosenFailoverDelay, FastPath: s.FastPath,
	}
}
