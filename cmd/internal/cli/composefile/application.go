package composefile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

// Application is a project in the cluster's terms. Everything has its full name and the stack's label, and is referred to
// by name. The same files on the same Site give the same Application.
type Application struct {
	Name     string
	Services []Service // each after those that it depends on
	Builds   []Build   // each after those whose image it uses
	Uploads  []Upload
	Networks []Network
	Volumes  []Volume
	Copies   []xcopies.Wish // of volumes and of bind mounts
	// Secrets and Configs are named after their content, so a changed file changes the services that use it.
	Secrets []swarm.SecretSpec
	Configs []swarm.ConfigSpec

	// NeedsHome is set if a service needs something of the Site's Home, such as a path, a device or its network.
	NeedsHome bool
	// AssumesHost is set if Home has stood in for the Site's Host in a constraint or a volume, because Host was empty.
	AssumesHost bool
	// WritesHostPaths is set if a service writes to a path of the Site's Home. Unlike a volume, the cluster knows nothing of that data.
	WritesHostPaths bool
	// Mounts are the relative mounts, and RelativeMounts is what the stack stores of them.
	Mounts         []Mount
	RelativeMounts map[string]api.RelativeMount
	// GivenAttributes is that of api.StackSite.
	GivenAttributes map[string]api.GivenAttributes
	// Inactive are the services that the files define under a profile that is off. They are no orphans.
	Inactive []string
	// Notes tell the user what was decided for them, such as why a service stays on one host.
	Notes []string
	// Refusals is what the files say and a deploy cannot bring about, each with the way out. To go on would hide a wrong result.
	Refusals []string
	// Unapplied is like Refusals, for what is harmless, uncertain, or the user's choice. Every deploy must say all of it.
	Unapplied []string
	// Doubts is like Refusals, for what only the user can tell from a harmless difference, and has to confirm.
	Doubts []string
	// LastDeployed and LastCommit are those of the running release, or zero. The caller sets them for ReportHomeMount.
	LastDeployed time.Time
	LastCommit   string

	subjects map[string][]string // the services that a note is about
	deployed []swarm.ServiceSpec // the stack's services before this deploy

	// For Inputs. Both also cover the services that Select leaves out.
	inputs     []api.ProjectInput
	allVolumes []Volume
}

// SingleFileMounts returns the paths, by service, that get a single file rather than a directory.
func (a *Application) SingleFileMounts() map[string][]string {
	out := map[string][]string{}
	for _, s := range a.Services {
		for _, r := range s.Spec.TaskTemplate.ContainerSpec.Configs {
			if !slices.ContainsFunc(a.Configs, func(c swarm.ConfigSpec) bool { return c.Name == r.ConfigName && c.Labels[api.LabelArchive] != "" }) {
				out[s.Spec.Name] = append(out[s.Spec.Name], value(r.File).Name)
			}
		}
	}
	return out
}

// Specs returns the specs of the application's services.
func (a *Application) Specs() (specs []swarm.ServiceSpec) {
	for _, s := range a.Services {
		specs = append(specs, s.Spec)
	}
	return specs
}

// Service is one service of the files. A one-shot service is a replicated job.
type Service struct {
	// Spec has the image as the files name it. Its references to secrets and configs lack their IDs.
	Spec      swarm.ServiceSpec
	DependsOn []api.Dependency
	Pull      string // compose's pull_policy; empty means missing. It is build if the files name no image.
	Platform  string
	AtHome    bool // it is kept on one host: that of its data, or else the Site's Home or Host
	// NeedsMachine is set if it needs something of that host. Otherwise it is only kept with others.
	NeedsMachine bool

	HomeMounts []HomeMount
	// MissingDockerfile is set if the service has a build section, and runs its image instead.
	MissingDockerfile string

	inputs []string // the paths of this very folder that it mounts, and no other service writes to
}

// Build is a service's build section, as the arguments of minictl build.
type Build struct {
	Service    string // full name
	Image      string
	Args       []string // flags, then the context
	Dockerfile string   // dockerfile_inline, for standard input
	Env        []string // NAME=VALUE for the secrets that Args take from the environment; .env may be all that has them
}

// Network is a network that the services use.
type Network struct {
	Name     string
	External bool
	Options  client.NetworkCreateOptions

	ranged      bool // the files give its ip_range
	givesLayout bool // the files give api.LabelOneInterface
}

// Volume is a volume that needs something done before a service mounts it. Hosts create all others on demand.
type Volume struct {
	Name     string
	External bool // it must exist

	// Path is the relative mount that the volume stands for, and Seed writes the tar archive that first fills it, on Host.
	Path string
	Host string
	Seed func(io.Writer) error

	source *origin
}

// IsMissing reports whether the project's folder lacks the path that the volume is filled from.
func (v Volume) IsMissing() bool {
	_, err := os.Stat(v.source.root)
	return errors.Is(err, fs.ErrNotExist)
}

// Site is where an application is deployed.
type Site struct {
	// Home is the host that stands in for compose's one machine. What belongs to a machine stays there: devices, absolute
	// paths, ports on one address. It is the host that the stack was first deployed to.
	Home string
	// HomeNode is the cluster's record of Home, which tells whether it meets a service's constraints. Optional.
	HomeNode *swarm.Node
	// Host is where the project runs. It gets the new volumes and the services that need one host, but nothing of Home. It is empty
	// until the cluster has been asked.
	Host string
	// Folder is the project's folder on Home, if the stack was first deployed from there. Writable relative mounts are then
	// that folder's files, and otherwise volumes.
	Folder string
	// Here is set if this command runs on Home.
	Here bool
	// KeepsBinds leaves even those relative mounts in Folder that could be sent with each deploy.
	KeepsBinds bool
	// ExistingData tells which volumes stand for relative mounts already, and where the data is. Optional.
	ExistingData *ExistingData
}

// ExistingData names the volumes in which a stack has data.
type ExistingData struct {
	Mounted        []string            // by its services
	Left           map[string][]string // by services that were removed, under their full names
	VolumeBindings []VolumeBinding
	// KeptOn is the host that each service is constrained to, by its full name. It is nil if the user chooses the home.
	KeptOn map[string]string

	Services []swarm.ServiceSpec
	Configs  []swarm.Config
	// OtherServices are those outside of the stack.
	OtherServices []swarm.ServiceSpec
	// KeepsAttributes makes files keep the owners and modes that Services have them with; see attributes.go.
	KeepsAttributes bool
	// KeepsSecrets lets Services keep the secrets whose files are missing; see keptsecrets.go.
	KeepsSecrets bool
	// RelativeMounts and GivenAttributes are those of api.StackSite.
	RelativeMounts  map[string]api.RelativeMount
	GivenAttributes map[string]api.GivenAttributes
	// HasOneHost is set if the cluster has no other host that a service could run on.
	HasOneHost bool
}

// VolumeBinding is the cluster's record that ties a service's replica to one host's volume.
type VolumeBinding struct {
	Service, Volume, Host string
	Anonymous             bool // and not one that the service has given up
}

// Released returns the service as a release has it, with its final spec.
func (s Service) Released(spec swarm.ServiceSpec) api.ReleaseService {
	hasConstraints := len(value(spec.TaskTemplate.Placement).Constraints) > 0
	return api.ReleaseService{
		Spec: spec, DependsOn: s.DependsOn, HasGivenConstraints: hasConstraints && !s.AtHome, PinFollowsData: s.AtHome && !s.NeedsMachine,
	}
}
