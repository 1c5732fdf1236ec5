package engine

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/container"
)

// labelTask marks the containers of services.
const labelTask = "com.docker.swarm.task.id"

// ContainerList implements docker ps.
func (in *Inspector) ContainerList(ctx context.Context, o api.ListOptions) ([]mobycontainer.Summary, error) {
	f := o.Filters
	if err := f.Only("id", "name", "label", "status", "exited", "ancestor", "network", "before", "since", "publish", "expose", "volume", "health", "is-task"); err != nil {
		return nil, err
	}

	for s := range f["status"] {
		if err := mobycontainer.ValidateContainerState(mobycontainer.ContainerState(s)); err != nil {
			return nil, apierror.Invalid("invalid filter 'status=%s': %v", s, err)
		}
	}

	for s := range f["health"] {
		if err := mobycontainer.ValidateHealthStatus(mobycontainer.HealthStatus(s)); err != nil {
			return nil, apierror.Invalid("invalid filter 'health=%s': %v", s, err)
		}
	}

	if _, err := f.Bool("is-task"); err != nil {
		return nil, err
	}

	bounds, err := in.listBounds(f)
	if err != nil {
		return nil, err
	}

	links := in.containers.LinkNames()
	networks := in.networkNames(ctx)
	imageSizes := map[string]int64{}
	out := []mobycontainer.Summary{}
	for _, c := range in.containers.All() {
		s, st := c.Spec(), c.Status()
		everything := o.All || o.Limit > 0 || len(f["status"]) > 0 || len(f["exited"]) > 0
		if !everything && !st.Active() || !bounds.Contains(s.Created) || !in.matches(f, &s, &st) {
			continue
		}
		sum := in.summary(&s, &st, networks)
		sum.Names = append(sum.Names, links[s.ID]...)
		if o.Size {
			sum.SizeRw, sum.SizeRootFs = in.containerSizes(ctx, &s, imageSizes)
		}
		out = append(out, sum)
		if o.Limit > 0 && len(out) == o.Limit {
			break
		}
	}
	return out, nil
}

func (in *Inspector) listBounds(f api.Filters) (s filters.Span, err error) {
	for ref := range f["before"] {
		c, err := in.containers.Find(ref)
		if err != nil {
			return s, err
		}
		s.EndAt(c.Spec().Created)
	}

	for ref := range f["since"] {
		c, err := in.containers.Find(ref)
		if err != nil {
			return s, err
		}
		s.StartAt(c.Spec().Created)
	}
	return s, nil
}

func (in *Inspector) matches(f api.Filters, s *container.Spec, st *state.Status) bool {
	ports := func(want string, have map[network.Port]bool) bool {
		r, _ := network.ParsePortRange(want) // an invalid one has no protocol
		for p := range have {
			if p.Proto() == r.Proto() && r.Start() <= p.Num() && p.Num() <= r.End() {
				return true
			}
		}
		return false
	}

	published, exposed := map[network.Port]bool{}, map[network.Port]bool{}
	for p := range s.Config.ExposedPorts {
		exposed[p] = true
	}

	for p, bindings := range in.portMap(s, st) {
		if len(bindings) > 0 {
			published[p], exposed[p] = true, true
			for _, b := range bindings {
				if n, err := strconv.ParseUint(b.HostPort, 10, 16); err == nil {
					hp, _ := network.PortFrom(uint16(n), p.Proto())
					published[hp] = true
				}
			}
		}
	}

	return f.Labels("label", s.Config.Labels) &&
		f.Named("id", s.ID) &&
		(f.Named("name", "/"+s.Name, s.Name) || in.matchesComposeName(f, s)) &&
		f.Is("status", string(st.State)) &&
		f.Any("exited", func(v string) bool {
			return st.State == mobycontainer.StateExited && strconv.Itoa(st.ExitCode) == v
		}) &&
		f.Any("ancestor", func(v string) bool {
			return s.Image == v || s.Image == v+":latest" || s.Image+":latest" == v || s.ImageID == v || strings.HasPrefix(s.ImageID, "sha256:"+v)
		}) &&
		f.Any("network", func(v string) bool {
			return slices.ContainsFunc(st.Endpoints, func(ep state.Endpoint) bool { return ep.NetworkName == v || ep.NetworkID == v }) || s.Networks[v] != nil
		}) &&
		f.Any("volume", func(v string) bool {
			return slices.ContainsFunc(in.mountPoints(s), func(m mobycontainer.MountPoint) bool {
				return m.Name == v || m.Source == v || m.Destination == v
			})
		}) &&
		f.Any("publish", func(v string) bool { return ports(v, published) }) &&
		f.Any("expose", func(v string) bool { return ports(v, exposed) }) &&
		f.Is("health", string(healthSummary(st).Status)) &&
		f.Any("is-task", func(v string) bool { return (v == "true" || v == "1") == (s.Config.Labels[labelTask] != "") })
}

// matchesComposeName reports whether the name filter matches a name of compose that resolves to the container. Such a name is
// not listed in Names, where clients take further entries for links.
func (in *Inspector) matchesComposeName(f api.Filters, s *container.Spec) bool {
	return slices.ContainsFunc(in.containers.ComposeNames(s.Name, s.Config.Labels), func(name string) bool {
		if !f.Named("name", "/"+name, name) {
			return false
		}
		current, err := in.containers.Find(name)
		return err == nil && current.ID == s.ID
	})
}

func (in *Inspector) summary(s *container.Spec, st *state.Status, networks networkNames) mobycontainer.Summary {
	r := mobycontainer.Summary{
		ID: s.ID, Names: []string{"/" + s.Name}, Image: s.Image, ImageID: s.ImageID, Command: commandLine(s.Args()),
		Created: s.Created.Unix(), Labels: s.Config.Labels, State: st.State, Status: st.Text(time.Now()), Ports: []mobycontainer.PortSummary{},
		NetworkSettings: &mobycontainer.NetworkSettingsSummary{Networks: endpointSettings(s, st, networks)},
		Mounts:          in.mountPoints(s),
		Health:          healthSummary(st),
	}
	r.HostConfig.NetworkMode, r.HostConfig.Annotations = string(s.HostConfig.NetworkMode), s.HostConfig.Annotations
	if !st.Running() {
		return r
	}

	for p, bindings := range in.portMap(s, st) {
		bindings = slices.DeleteFunc(bindings, func(b network.PortBinding) bool { return b.HostPort == "" }) // routed
		if len(bindings) == 0 {
			r.Ports = append(r.Ports, mobycontainer.PortSummary{PrivatePort: p.Num(), Type: string(p.Proto())})
		}
		for _, b := range bindings {
			n, _ := strconv.ParseUint(b.HostPort, 10, 16) // our own number
			r.Ports = append(r.Ports, mobycontainer.PortSummary{IP: b.HostIP, PrivatePort: p.Num(), PublicPort: uint16(n), Type: string(p.Proto())})
		}
	}

	slices.SortFunc(r.Ports, func(a, b mobycontainer.PortSummary) int {
		return cmp.Or(cmp.Compare(a.PrivatePort, b.PrivatePort), cmp.Compare(a.PublicPort, b.PublicPort), a.IP.Compare(b.IP))
	})
	return r
}

// commandLine shows a command as docker ps does, with quotes round the arguments that have a space.
func commandLine(args []string) string {
	words := slices.Clone(args)
	for i, w := range words {
		if i > 0 && strings.Contains(w, " ") {
			words[i] = "'" + w + "'"
		}
	}
	return strings.Join(words, " ")
}
