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
func (pn ImagePinner) setPlatforms(ctx context.Context, spec *swarm.ServiceSpec, was *object.Service, known []ocispec.Platform, auth string) error {
	task, named := &spec.TaskTemplate, spec.Labels[api.LabelPlatform]
	asked := placementOf(task).Platforms
	if was != nil && task.ContainerSpec.Image == imageOf(was) && named == was.Spec.Labels[api.LabelPlatform] {
		// An unchanged stack file must not count as an update, whether or not its client adds platforms.
		if has := placementOf(&was.Spec.TaskTemplate).Platforms; len(asked) == 0 || slices.Equal(asked, has) {
			restrict(task, has)
			return nil
		}
	}

	if len(known) == 0 && pn.imagePlatforms != nil {
		known = pn.imagePlatforms(ctx, task.ContainerSpec.Image, pn.credentials.openAuth(auth))
	}

	supported := hostsFor(known)
	wildcard := slices.IndexFunc(asked, func(p swarm.Platform) bool { return p.Architecture == "" })
	if named == "" && wildcard < 0 {
		restrict(task, supported)
		return nil
	}

	nodes, err := pn.cluster.NodeList(ctx, nil)
	if err != nil {
		return err
	}
	if only, ok := namedPlatform(spec, nodes); ok && schedule.Supports(supported, only) {
		supported = []swarm.Platform{only}
	}

	// Docker's client sends 32-bit arm as any architecture. That does no harm unless a host cannot run the image.
	if wildcard >= 0 && len(supported) > 0 {
		if slices.ContainsFunc(nodes, func(n swarm.Node) bool { return takesTasks(n) && !schedule.Supports(supported, n.Description.Platform) }) {
			task.Placement = new(placementOf(task))
			task.Placement.Platforms = nil
		} else {
			supported = append(supported, asked[wildcard])
		}
	}
	restrict(task, supported)
	return nil
}

// takesTasks reports whether a host's processor counts. That of one which is down does, since it may return.
func takesTasks(n swarm.Node) bool {
	return n.Description.Platform.Architecture != "" && n.Spec.Availability != swarm.NodeAvailabilityDrain
}

// namedPlatform returns the platform that a service's compose file asks for, if a host has it. Any other has no hosts to choose, and
// often comes from a DOCKER_DEFAULT_PLATFORM that was set for something else.
func namedPlatform(spec *swarm.ServiceSpec, nodes []swarm.Node) (swarm.Platform, bool) {
	p, err := platforms.Parse(spec.Labels[api.LabelPlatform])
	named := hostsFor([]ocispec.Platform{p})

	return named[0], err == nil && slices.ContainsFunc(nodes, func(n swarm.Node) bool {
		return n.Description.Platform.Architecture != "" && schedule.Supports(named, n.Description.Platform)
	})
}

// restrict keeps a task off the platforms that its image lacks. If none of its own remain, it gets the image's.
func restrict(task *swarm.TaskSpec, supported []swarm.Platform) {
	if len(supported) == 0 {
		return
	}

	p := placementOf(task)
	asked := p.Platforms
	p.Platforms = slices.DeleteFunc(slices.Clone(asked), func(has swarm.Platform) bool {
		// A 32-bit platform matches no host, so it stays only beside its 64-bit kind.
		host := swarm.Platform{OS: has.OS, Architecture: image.Processor(ocispec.Platform{Architecture: has.Architecture})}
		return !schedule.Supports(supported, has) && (!schedule.Supports(supported, host) || !schedule.Supports(asked, host))
	})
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

// asSent returns a service's spec without the platforms that the daemon has added.
func asSent(s *object.Service) swarm.ServiceSpec {
	spec := s.Spec
	if p := placementOf(&spec.TaskTemplate); len(s.Inferred) > 0 && len(p.Platforms) > 0 {
		p.Platforms = nil
		spec.TaskTemplate.Placement = &p
	}
	return spec
}

// Reach is where a service can run, given its image, its devices or its reservations, if not on all hosts that its constraints allow.
type Reach struct {
	Note    string
	Refusal string // if that is nowhere, and the request is what makes it so
}

// PredictPlatforms gives a spec the platforms that it would get in place of was, which may be nil, and says what they mean
// for its replicas. An image without a digest is yet to be built or pulled, and is taken to be like the present one.
func (pn ImagePinner) PredictPlatforms(ctx context.Context, spec *swarm.ServiceSpec, was *object.Service, nodes []swarm.Node) Reach {
	if image.DigestOf(spec.TaskTemplate.ContainerSpec.Image) != "" {
		if err := pn.setPlatforms(ctx, spec, was, nil, ""); err != nil {
			return Reach{Refusal: err.Error()}
		}
		return reachOf(spec, was, nodes)
	}

	if was != nil {
		restrict(&spec.TaskTemplate, placementOf(&was.Spec.TaskTemplate).Platforms)
	}
	return Reach{}
}

// checkReach refuses a spec that no host has the processor for. It returns a warning if only some have.
func (pn ImagePinner) checkReach(ctx context.Context, spec *swarm.ServiceSpec, was *object.Service) ([]string, error) {
	if len(placementOf(&spec.TaskTemplate).Platforms) == 0 || pn.undoing || samePlace(spec, was) {
		return nil, nil
	}

	nodes, err := pn.cluster.NodeList(ctx, nil)
	if err != nil {
		return nil, err
	}

	switch r := reachOf(spec, was, nodes); {
	case r.Refusal != "":
		return nil, apierror.Conflict("%s", r.Refusal)
	case r.Note != "" && !pn.isPlanned: // a deploy's plan has said it
		return []string{r.Note}, nil
	}
	return nil, nil
}

// samePlace reports whether a spec has the image and the placement that its service has.
func samePlace(spec *swarm.ServiceSpec, was *object.Service) bool {
	task := spec.TaskTemplate
	return was != nil && task.ContainerSpec.Image == imageOf(was) && sparse.Equal(task.Placement, was.Spec.TaskTemplate.Placement)
}

// dropPlatform names all that can give a service a platform.
const dropPlatform = "remove its platform (from the compose file, DOCKER_DEFAULT_PLATFORM or the label " + api.LabelPlatform + ")"

// reachOf compares a spec's platforms with the hosts'.
func reachOf(spec *swarm.ServiceSpec, was *object.Service, nodes []swarm.Node) Reach {
	p := placementOf(&spec.TaskTemplate)

	named, asks := namedPlatform(spec, nodes)
	if asks && !schedule.Supports(p.Platforms, named) {
		return Reach{Refusal: fmt.Sprintf("service %s asks for the platform %s, and its image is for %s: %s, or use another image",
			spec.Name, spec.Labels[api.LabelPlatform], platformNames(p.Platforms), dropPlatform)}
	}

	var able, unable, drained []string
	var theirs []swarm.Platform
	for _, host := range nodes {
		switch n, has := (object.Node{Node: host}), host.Description.Platform; {
		case has.Architecture == "" || !schedule.Meets(p.Constraints, n):
		case !takesTasks(host):
			if schedule.Supports(p.Platforms, has) {
				drained = append(drained, n.Name())
			}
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
		cause, cure = "it asks for the platform "+spec.Labels[api.LabelPlatform], dropPlatform
	}
	if len(able) > 0 {
		return Reach{Note: fmt.Sprintf("service %s runs only on %s: %s", spec.Name, someOf(able), cause)}
	}

	if len(drained) > 0 {
		return Reach{Note: fmt.Sprintf("service %s waits, since only drained hosts (%s) can run it: %s", spec.Name, someOf(drained), cause)}
	}

	other := "add a host that has that architecture"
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

	slices.Sort(hosts)
	if len(hosts) > shown {
		return fmt.Sprintf("%s and %d more hosts", strings.Join(hosts[:shown-1], ", "), len(hosts)-shown+1)
	}
	return strings.Join(hosts, ", ")
}
