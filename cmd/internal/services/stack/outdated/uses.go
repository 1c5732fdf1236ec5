package outdated

import (
	"cmp"
	"slices"

	"github.com/containerd/platforms"
	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

// State is what the cluster has of the stacks.
type State struct {
	Services []Service         // of the stacks to check
	Releases []*object.Release // of all stacks, because one may run what another has built
	Hosts    []ocispec.Platform
	Logins   map[string]string // see api.OutdatedRequest
}

// Service is a stack's service, with its stored credentials as in X-Registry-Auth.
type Service struct {
	Spec swarm.ServiceSpec
	Auth string
}

func (s Service) stack() string { return s.Spec.Labels[api.LabelStack] }
func (s Service) image() string { return s.Spec.TaskTemplate.ContainerSpec.Image }

// use is a service's dependence on a tag. It has an Error from the start if the releases do not tell what to look up.
type use struct {
	api.OutdatedImage
	platforms []ocispec.Platform // on which the service can run
}

// usesOf returns the tags that a service follows: that of its image, or those of the bases if a deploy has built the image.
func (s State) usesOf(service Service) (uses []use) {
	written := image.DigestOf(service.Spec.Labels[api.LabelStackImage])
	if written != "" && written == image.DigestOf(service.image()) {
		return nil
	}

	common := use{platforms: s.platformsOf(service.Spec)}
	common.Stack = service.stack()
	common.Service = service.Spec.Name
	common.HasReleases = slices.ContainsFunc(s.Releases, func(r *object.Release) bool { return r.Stack == common.Stack })

	// The base of a build may be another build.
	for refs, n := []string{service.image()}, 0; n < len(refs); n++ {
		u := common
		u.Tag = image.TagOf(refs[n])
		u.Running = image.DigestOf(refs[n])
		u.IsBase = n > 0

		switch build := s.buildOf(u.Running); {
		case u.Tag == "" || image.IsID(refs[n]):
		case build == nil:
			uses = append(uses, u)
		case !hasRecordedBases(*build):
			u.Error = "the bases of its build are not recorded: minictl deploy --build records those that the Dockerfile names"
			uses = append(uses, u)
		default:
			for _, base := range slices.Concat(build.BaseRefs, build.RemoteBases) {
				if !slices.Contains(build.PinnedBases, base) && !slices.Contains(refs, base) {
					refs = append(refs, base)
				}
			}
		}
	}
	return uses
}

// buildOf returns the latest build that has made an image, or nil. It prefers one with recorded bases.
func (s State) buildOf(d digest.Digest) (latest *api.ReleaseImage) {
	for _, release := range s.Releases {
		for _, build := range release.Images {
			if !build.IsBuilt() || image.DigestOf(build.Ref) != d {
				continue
			}
			isBetter := latest == nil || hasRecordedBases(build) && (!hasRecordedBases(*latest) || build.Built.After(latest.Built))
			if isBetter {
				latest = &build
			}
		}
	}
	return latest
}

// hasRecordedBases tells a build FROM scratch from one whose Dockerfile the client has not seen, such as that of a remote context.
func hasRecordedBases(build api.ReleaseImage) bool {
	isKnown := build.Inputs != "" || len(build.Bases)+len(build.RemoteBases) > 0
	return isKnown && len(build.BaseRefs) == len(build.Bases)
}

// platformsOf returns the platforms for which hosts would pull a service's image.
func (s State) platformsOf(spec swarm.ServiceSpec) []ocispec.Platform {
	if named, err := platforms.Parse(spec.Labels[api.LabelPlatform]); err == nil {
		return []ocispec.Platform{named}
	}

	allowed := cmp.Or(spec.TaskTemplate.Placement, &swarm.Placement{}).Platforms
	return slices.DeleteFunc(slices.Clone(s.Hosts), func(host ocispec.Platform) bool {
		return len(allowed) > 0 && !slices.ContainsFunc(allowed, func(p swarm.Platform) bool {
			return p.Architecture == "" || image.Processor(ocispec.Platform{Architecture: p.Architecture}) == image.Processor(host)
		})
	})
}

// credentialsFor returns the credentials to try for the uses of one tag: those that their stacks have stored for its registry, and
// then the client's, which may be none.
func (s State) credentialsFor(uses []*use) (credentials []string) {
	registry := image.RegistryOf(uses[0].Tag)
	for _, service := range s.Services {
		isOfUser := slices.ContainsFunc(uses, func(u *use) bool { return u.Stack == service.stack() })
		if isOfUser && service.Auth != "" && image.RegistryOf(service.image()) == registry && !slices.Contains(credentials, service.Auth) {
			credentials = append(credentials, service.Auth)
		}
	}
	if login := s.Logins[registry]; !slices.Contains(credentials, login) {
		credentials = append(credentials, login)
	}
	return credentials
}
