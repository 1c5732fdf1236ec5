package api

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"
)

// ReleasesKept is how many of a stack's successful releases a rollback can go to.
const ReleasesKept = 10

// MaxShownNotes limits Stack.ShownNotes, in which the newest come first.
const MaxShownNotes = 200

// MaxStackName leaves room for the names of a stack's services, networks and secrets.
const MaxStackName = 48

// Stack is an application that minictl deploy has deployed. It is the response of GET /cluster/stacks/NAME.
type Stack struct {
	Name string
	StackSite
	Releases []Release     `json:",omitempty"` // oldest first; none once the stack is removed
	Rollout  *StackRollout `json:",omitempty"` // the latest, also if it has ended
	// ShownNotes identifies the notes that deploys have printed. Only clients read it.
	ShownNotes []uint32 `json:",omitempty"`
	// Left has the mounts and the placement of the services that wrote to hosts' paths when the stack was last removed.
	Left []swarm.ServiceSpec `json:",omitempty"`
	// LeftRoutes has the names of the routes that the stack had when it was last removed.
	LeftRoutes []string `json:",omitempty"`
	// ClosedPorts are those of all services. They are not part of the stored record.
	ClosedPorts []ClosedPort `json:",omitempty"`
	// Policy is not part of the stored record either.
	Policy StackPolicy `json:",omitzero"`
	// Operation is the verb of the operation that is under way, if there is one. It is not stored here either.
	Operation Verb `json:",omitempty"`
}

// HasActiveRollout reports whether the record's rollout is in progress.
func (s Stack) HasActiveRollout() bool { return s.Rollout != nil && !s.Rollout.State.Ended() }

// Running returns the release that runs or is on its way, or nil.
func (s Stack) Running() *Release {
	if n := len(s.Releases); n > 0 && s.Releases[n-1].State == ReleaseDeploying {
		return &s.Releases[n-1]
	}
	return s.Current()
}

// Current returns the last release that succeeded, or nil.
func (s Stack) Current() *Release {
	for i, r := range slices.Backward(s.Releases) {
		if r.State == ReleaseDeployed {
			return &s.Releases[i]
		}
	}
	return nil
}

// StackSite says which host is a stack's home and from where the stack was deployed, and has what the next deploy needs to know.
type StackSite struct {
	// Home is the host that stands in for compose's one machine, and Folder the project's folder there,
	// if relative mounts are its files.
	Home   string `json:",omitempty"`
	Folder string `json:",omitempty"`
	// HomeIsChosen is set if the user has named Home. All services then prefer that host.
	HomeIsChosen bool `json:",omitempty"`
	// FirstHost is the host that the services prefer until a release has succeeded. From then on they stay with each other.
	FirstHost string `json:",omitempty"`
	// WritesHostPaths is set if a service writes to a path of Home. The cluster knows nothing else of that data,
	// so the site outlasts the stack.
	WritesHostPaths bool `json:"WritesHome,omitempty"`
	// Source is the project's folder on the machine that deployed it, as MACHINE:PATH.
	Source string `json:",omitempty"`
	// Repository is the git repository that has Source.
	Repository Repository `json:",omitzero"`
	// NamedIn says where the stack's name came from: NamedInCommand, NamedInDotEnv, or the path of a compose file in the project's folder.
	// For a project that is named after its folder, it is the first compose file. It is empty if that is not known.
	NamedIn string `json:",omitempty"`
	// EnvFileVariables has the names of the variables that the client has read from an env_file. Only clients read it.
	EnvFileVariables EnvFileVariables `json:",omitempty"`
	// RelativeMounts has the relative mounts by their paths, such as ./uploads.
	RelativeMounts map[string]RelativeMount `json:",omitempty"`
	// TagTimes says when the services' images got their tags, by NAME:TAG@DIGEST. Only a tag that was set later replaces an image: a
	// host's tag does not advance when another host deploys or pulls.
	TagTimes map[string]time.Time `json:",omitempty"`
	// GivenAttributes has an entry for each service whose compose file sets attributes of files. Only clients read it.
	GivenAttributes map[string]GivenAttributes `json:",omitempty"`
}

// Values of StackSite.NamedIn.
const (
	NamedInCommand = "-p" // or in a variable, so that the same files may run under other names too
	NamedInDotEnv  = ".env"
)

// TaggedAt returns the entry of TagTimes for a service's image. If no deploy has chosen the image, the service's last update counts.
func (s StackSite) TaggedAt(spec swarm.ServiceSpec, updated time.Time) time.Time {
	if tagged, isKnown := s.TagTimes[spec.TaskTemplate.ContainerSpec.Image]; isKnown {
		return tagged
	}
	return updated
}

// Equal reports whether two sites are the same in all fields.
func (s StackSite) Equal(o StackSite) bool {
	return s.Home == o.Home && s.Folder == o.Folder && s.WritesHostPaths == o.WritesHostPaths &&
		s.HomeIsChosen == o.HomeIsChosen && s.FirstHost == o.FirstHost && s.Source == o.Source && s.Repository == o.Repository &&
		s.NamedIn == o.NamedIn && maps.Equal(s.RelativeMounts, o.RelativeMounts) &&
		maps.EqualFunc(s.EnvFileVariables.ByService(), o.EnvFileVariables.ByService(), slices.Equal) &&
		maps.EqualFunc(s.TagTimes, o.TagTimes, time.Time.Equal) && maps.EqualFunc(s.GivenAttributes, o.GivenAttributes, maps.Equal)
}

// EnvFileVariables lists each file's variables once, however many services read the file.
type EnvFileVariables []EnvFileUse

// EnvFileUse says that some services, by their names in the compose file, have read a file with these variables.
type EnvFileUse struct {
	Services, Variables []string
}

// Add records that a service has read a file.
func (e *EnvFileVariables) Add(service string, variables []string) {
	i := slices.IndexFunc(*e, func(use EnvFileUse) bool { return slices.Equal(use.Variables, variables) })
	if i < 0 {
		i = len(*e)
		*e = append(*e, EnvFileUse{Variables: variables})
	}
	(*e)[i].Services = append((*e)[i].Services, service)
}

// ByService returns the sorted variables of each service that has read a file.
func (e EnvFileVariables) ByService() map[string][]string {
	byService := map[string][]string{}
	for _, use := range e {
		for _, service := range use.Services {
			byService[service] = append(byService[service], use.Variables...)
		}
	}
	for _, variables := range byService {
		slices.Sort(variables)
	}
	return byService
}

// GivenAttributes says which attributes a compose file sets for a service's secrets and configs, by their targets.
type GivenAttributes map[string]AttributeSet

// AttributeSet is a choice among the attributes of a file.
type AttributeSet struct{ UID, GID, Mode bool }

// RelativeMount is what a stack stores of a relative bind mount.
type RelativeMount struct {
	State    MountState
	ReadOnly bool // no service can write to the path
}

// MountState says how the hosts provide a relative mount. The first deploy chooses the state. It changes only if the compose files set
// another, or the path becomes writable or read-only.
type MountState string

// The values of the key x-mount.
const (
	MountCopy MountState = "copy" // a read-only config or upload, which every deploy brings up to date
	MountSync MountState = "sync" // a volume that gets the user's local edits, until a container writes to it
	MountData MountState = "data" // a volume that is filled once
	MountHost MountState = "host" // a bind mount of the project's folder on the host that first deployed the stack
)

// Repository tells a project from another of the same name, whichever machine has a checkout of it.
type Repository struct {
	FirstCommit string `json:",omitempty"` // unknown in a shallow clone
	Origin      string `json:",omitempty"` // the end of that remote's URL, as OWNER/NAME
	Folder      string `json:",omitempty"` // the project's, within the repository
}

// SharesHistory reports whether two checkouts are of one repository, and whether they have anything by which to tell.
func (r Repository) SharesHistory(other Repository) (isSame, isKnown bool) {
	if r.FirstCommit != "" && other.FirstCommit != "" {
		return r.FirstCommit == other.FirstCommit, true
	}
	isKnown = r.Origin != "" && other.Origin != ""
	return isKnown && r.Origin == other.Origin, isKnown
}

// Release is one entry of a stack's history.
type Release struct {
	Number int
	State  ReleaseState
	Time   time.Time
	Author string `json:",omitempty"`
	Revision
	From   int    `json:",omitempty"` // the release that a rollback has repeated
	Routes string `json:",omitempty"` // the routes that the release adds (+), changes (~) and removes (-), in a few words
	Error  string `json:",omitempty"`
	// Unverified names the services that were deployed with DeployLimits.NoStart, and that no later deploy has found working.
	Unverified []string `json:",omitempty"`
	// Copies were taken before the release changed anything. Only ID, Volume, Time and Host are set.
	Copies []VolumeCopy `json:",omitempty"`
	// KeptVolumes are the volumes of the services that the release's rollback has kept.
	KeptVolumes []string `json:",omitempty"`
}

// Revision says which state of a git repository is deployed.
type Revision struct {
	Commit  string `json:",omitempty"` // with DirtySuffix if files differed from it
	Branch  string `json:",omitempty"`
	Subject string `json:",omitempty"` // the first line of the commit's message
	// Committed is the commit's time, in seconds since 1970. A shallow clone has nothing else to compare.
	Committed int64 `json:",omitempty"`
	// IsUnpushed is set if no remote was known to have the commit. A shallow clone then cannot assume that it builds on the commit.
	IsUnpushed bool `json:",omitempty"`
}

// DirtySuffix follows the ID of a commit from which the deployed files differ.
const DirtySuffix = "-dirty"

// ID identifies a release. Its number alone does not, because a stack that is removed and deployed again starts over at 1.
func (r Release) ID() string { return fmt.Sprintf("%d-%x", r.Number, r.Time.UnixNano()) }

// ReleaseState is how far a release has come.
type ReleaseState string

// The states of a release. All but the first two are final.
const (
	ReleaseDeploying   ReleaseState = "deploying"
	ReleaseRollingBack ReleaseState = "rolling back"
	ReleaseDeployed    ReleaseState = "deployed"
	ReleaseRolledBack  ReleaseState = "rolled back"
	ReleaseFailed      ReleaseState = "failed"     // and there was nothing to go back to, or that has failed too
	ReleaseSuperseded  ReleaseState = "superseded" // by another, before it had ended
)

// Ended reports whether the cluster has stopped working on a release.
func (s ReleaseState) Ended() bool { return s != ReleaseDeploying && s != ReleaseRollingBack }

// ReleaseSpec is what a release runs. It holds no secret's content.
type ReleaseSpec struct {
	StackSite
	Services []ReleaseService // each after the services that it depends on
	// Images were built or newly pulled by deploys. They get their tags while the release is the current one.
	Images []ReleaseImage `json:",omitempty"`
	// Schedules has all of the stack's schedules of copies. If it is nil, the schedules stay as they are.
	Schedules []CopySchedule `json:",omitzero"`
	// Files is set by the daemon, from StackDeploy.Source.
	Files SealedSource `json:",omitzero"`
}

// ReleaseImage records which image a tag refers to in a release.
type ReleaseImage struct {
	Ref   string    // NAME:TAG@DIGEST
	Since time.Time `json:",omitzero"` // when the tag was moved to this image; set by the daemon

	Built time.Time `json:",omitzero"` // zero if it was pulled
	// Inputs is a digest of what the build has read, if that is known, and Bases has the IDs of the images that it has read.
	Inputs digest.Digest `json:",omitempty"`
	Bases  []string      `json:",omitempty"`
	// BaseRefs has the same images as NAME:TAG@DIGEST, to compare with a registry's.
	BaseRefs []string `json:",omitempty"`
	// RemoteBases are the bases that only the builder has had, such as those of another platform. One has no digest if that is unknown.
	RemoteBases []string `json:",omitempty"`
	// PinnedBases are the bases to which the Dockerfile itself gives a digest.
	PinnedBases []string `json:",omitempty"`
}

// IsBuilt reports whether a deploy has built the image.
func (i ReleaseImage) IsBuilt() bool { return !i.Built.IsZero() }

// Equal reports whether both give one tag the result of one build or pull.
func (i ReleaseImage) Equal(o ReleaseImage) bool {
	return i.Ref == o.Ref && i.Inputs == o.Inputs && i.Built.Equal(o.Built) && slices.Equal(i.PinnedBases, o.PinnedBases)
}

// Image returns the entry of Images with a Ref, or nil.
func (r *ReleaseSpec) Image(ref string) *ReleaseImage {
	for i := range r.Images {
		if r.Images[i].Ref == ref {
			return &r.Images[i]
		}
	}
	return nil
}

// Service returns the service of a name, or nil. r may be nil.
func (r *ReleaseSpec) Service(name string) *ReleaseService {
	if r == nil {
		return nil
	}
	for i := range r.Services {
		if r.Services[i].Spec.Name == name {
			return &r.Services[i]
		}
	}
	return nil
}

// ReleaseService is a spec with a pinned image, that names its networks, secrets and configs.
type ReleaseService struct {
	Spec      swarm.ServiceSpec
	DependsOn []Dependency `json:",omitempty"`
	// HasGivenConstraints is set if the constraints are the files' own. Otherwise the deploy has added them, and they follow the data.
	HasGivenConstraints bool `json:",omitempty"`
	// PinFollowsData is set if the constraint that the deploy has added only keeps the replicas with others. Any host will do for that.
	PinFollowsData bool `json:",omitempty"`
}

// Image returns the reference that a service runs.
func (s ReleaseService) Image() string { return s.Spec.TaskTemplate.ContainerSpec.Image }

// Dependency is one entry of compose's depends_on.
type Dependency struct {
	Service   string // full name
	Condition Condition
	Required  bool
	Restart   bool // updating the dependency restarts the dependent
}

// Condition is what a dependent waits for.
type Condition string

// Compose's conditions.
const (
	ConditionStarted   Condition = "service_started"
	ConditionHealthy   Condition = "service_healthy"
	ConditionCompleted Condition = "service_completed_successfully"
)

// RelocationRequest asks that another host take the place of one that deploys have chosen, for services without volumes and as a home.
type RelocationRequest struct {
	From string // a hostname
	To   string `json:",omitempty"` // without it, nothing changes
}

// Relocation describes the services whose constraint names one host.
type Relocation struct {
	Following []string          `json:",omitempty"`
	Staying   map[string]string `json:",omitempty"` // the reason and the cure, by service
}
