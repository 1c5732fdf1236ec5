package control

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/platforms"
	"github.com/moby/moby/api/types/swarm"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/sparse"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/runtime/image"
)

// setPlatforms keeps a spec's tasks off the hosts that cannot run its image. known are the image's platforms, if the caller has them.
func (c *Control) setPlatforms(ctx context.Context, spec *swarm.ServiceSpec, was *object.Service, known []ocispec.Platform, auth string) {
	task, named := &spec.TaskTemplate, spec.Labels[api.LabelPlatform]
	if was != nil && task.ContainerSpec.Image == imageOf(was) && named == was.Spec.Labels[api.LabelPlatform] {
		// Stack files carry no platforms. An unchanged one must not count as an update.
		if len(placementOf(task).Platforms) == 0 {
			restrict(task, placementOf(&was.Spec.TaskTemplate).Platforms)
		}
		return
	}

	if len(known) == 0 && c.ImagePlatforms != nil {
		known = c.ImagePlatforms(ctx, task.ContainerSpec.Image, c.openAuth(auth))
	}

	supported := hostsFor(known)
	if only, ok := namedPlatform(spec); ok && schedule.Supports(supported, only) {
		supported = []swarm.Platform{only}
	}
	restrict(task, supported)
}

// namedPlatform returns the platform of the hosts that a service's compose file asks for, if it does.
func namedPlatform(spec *swarm.ServiceSpec) (swarm.Platform, bool) {
	p, err := platforms.Parse(spec.Labels[api.LabelPlatform])
	return hostsFor([]ocispec.Platform{p})[0], err == nil
}

// restrict keeps a task off the platforms that its image lacks. If none of its own remain, it gets the image's.
func restrict(task *swarm.TaskSpec, supported []swarm.Platform) {
	if len(supported) == 0 {
		return
	}

	p := placementOf(task)
	p.Platforms = slices.DeleteFunc(slices.Clone(p.Platforms), func(has swarm.Platform) bool { return !schedule.Supports(supported, has) })
	if len(p.Platforms) == 0 {
		p.Platforms = supported
	}
	task.Placement = &p
}

// hostsFor returns the platforms of the hosts that run an image.
func hostsFor(all []ocispec.Platform) (out []swarm.Platform) {
	for _, p := range all {
		if next := (swarm.Platform{OS: p.OS, Architecture: image.Processor(p)}); !slices.Contains(out, next) {
			out = append(out, next)
		}
	}
	return out
}

// asSent returns a service's spec without the platforms that the daemon has added. After a rollback they are another image's than
// those in Inferred.
func asSent(s *object.Service) swarm.ServiceSpec {
	spec := s.Spec
	if p := placementOf(&spec.TaskTemplate); len(s.Inferred) > 0 && len(p.Platforms) > 0 {
		p.Platforms = nil
		spec.TaskTemplate.Placement = &p
	}
	return spec
}

// Reach is where a service's image can run, if not on all hosts that its constraints allow.
type Reach struct {
	Note    string
	Refusal string // if that is nowhere, and the request is what makes it so
}

// Foresee gives a spec the platforms that it would get in place of was, which may be nil, and says what they mean for its replicas.
// An image without a digest is yet to be built or pulled, and is taken to be like the present one.
func (c *Control) Foresee(ctx context.Context, spec *swarm.ServiceSpec, was *object.Service, nodes []swarm.Node) Reach {
	if image.DigestOf(spec.TaskTemplate.ContainerSpec.Image) != "" {
		c.setPlatforms(ctx, spec, was, nil, "")
		return reachOf(spec, was, nodes)
	}

	if was != nil {
		restrict(&spec.TaskTemplate, placementOf(&was.Spec.TaskTemplate).Platforms)
	}
	return Reach{}
}

// checkReach refuses a spec that no host has the processor for. It returns a warning if only some have.
func (c *Control) checkReach(ctx context.Context, spec *swarm.ServiceSpec, was *object.Service) ([]string, error) {
	if len(placementOf(&spec.TaskTemplate).Platforms) == 0 || c.undoing || samePlace(spec, was) {
		return nil, nil
	}

	nodes, err := c.Cluster.NodeList(ctx, nil)
	if err != nil {
		return nil, err
	}

	switch r := reachOf(spec, was, nodes); {
	case r.Refusal != "":
		return nil, apierror.Conflict("%s", r.Refusal)
	case r.Note != "":
		return []string{r.Note}, nil
	}
	return nil, nil
}

// samePlace reports whether a spec has the image and the placement that its service has.
func samePlace(spec *swarm.ServiceSpec, was *object.Service) bool {
	task := spec.TaskTemplate
	return was != nil && task.ContainerSpec.Image == imageOf(was) && sparse.Equal(task.Placement, was.Spec.TaskTemplate.Placement)
}

// reachOf compares a spec's platforms with the hosts'. One that is down counts, since it may return.
func reachOf(spec *swarm.ServiceSpec, was *object.Service, nodes []swarm.Node) Reach {
	p := placementOf(&spec.TaskTemplate)

	named, asks := namedPlatform(spec)
	if asks && !schedule.Supports(p.Platforms, named) {
		return Reach{Refusal: fmt.Sprintf("service %s asks for the platform %s, and its image is for %s: remove its platform (the label %s), "+
			"or use another image", spec.Name, spec.Labels[api.LabelPlatform], platformNames(p.Platforms), api.LabelPlatform)}
	}

	var able, unable []string
	var theirs []swarm.Platform
	for _, host := range nodes {
		switch n, has := (object.Node{Node: host}), host.Description.Platform; {
		case has.Architecture == "" || n.Spec.Availability == swarm.NodeAvailabilityDrain || !schedule.Meets(p.Constraints, n):
		case schedule.Supports(p.Platforms, has):
			able = append(able, n.Name())
		default:
			unable, theirs = append(unable, n.Name()), append(theirs, has)
		}
	}
	if len(unable) == 0 {
		return Reach{}
	}

	cause := "its image is for " + platformNames(p.Platforms)
	cure := fmt.Sprintf("use an image for %s, as a build on %s makes one", platformNames(theirs), slices.Min(unable))
	if asks {
		cause, cure = "it asks for the platform "+spec.Labels[api.LabelPlatform], "remove its platform"
	}
	if len(able) > 0 {
		return Reach{Note: fmt.Sprintf("service %s runs only on %s: %s", spec.Name, someOf(able), cause)}
	}

	other := "add a host that has that processor"
	if len(p.Constraints) > 0 {
		other = "change what keeps it there: " + strings.Join(p.Constraints, ", ")
	}

	text := fmt.Sprintf("no host can run service %s: %s, an unsupported platform on %s (%s): %s, or %s",
		spec.Name, cause, someOf(unable), platformNames(theirs), cure, other)
	if samePlace(spec, was) {
		return Reach{Note: text}
	}
	return Reach{Refusal: text}
}

// platformNames lists platforms as images name them, and leaves out the system if that is Linux.
func platformNames(all []swarm.Platform) string {
	var names []string
	for _, p := range all {
		arch := platforms.Normalize(ocispec.Platform{Architecture: p.Architecture}).Architecture
		names = append(names, strings.Trim(strings.TrimPrefix(p.OS+"/", "linux/")+arch, "/"))
	}

	slices.Sort(names)
	return strings.Join(slices.Compact(names), ", ")
}

// someOf lists the first few hosts, and counts the others.
func someOf(hosts []string) string {
	const shown = 4

	if slices.Sort(hosts); len(hosts) > shown {
		return fmt.Sprintf("%s and %d more hosts", strings.Join(hosts[:shown-1], ", "), len(hosts)-shown+1)
	}
	return strings.Join(hosts, ", ")
}
