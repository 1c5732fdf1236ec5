package api

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"
)

// StackData is the part of a StackDeploy that concerns data: what the user consents to, and what only the client could find out.
type StackData struct {
	StorageConsent
	// RenewAnonymous lets paths that have data get another anonymous volume.
	RenewAnonymous bool `json:",omitempty"`

	// IsOtherProject is set if the stack's Source is another project of the same name. That is a hazard.
	IsOtherProject bool `json:"Namesake,omitempty"`
	// IsNamedAfterFolder is set if neither the files nor the user have named the project.
	IsNamedAfterFolder bool `json:",omitempty"`
	// MovedStacks were deployed from a folder of their own name that the client no longer finds. It may have become the project's.
	MovedStacks []string `json:",omitempty"`
	// EphemeralVolumePaths are the paths, by service, where the running replicas have a volume that is removed together with them.
	EphemeralVolumePaths map[string][]string `json:"Unkept,omitempty"`
	// Replaced are the writable directories and written files of hosts, by service, that were replaced under the running replicas.
	Replaced map[string][]string `json:",omitempty"`
	// UnknownImageServices names the services whose image is not available, so that its volumes are not known.
	UnknownImageServices []string `json:"Unsure,omitempty"`
	// Seeds has the host of each volume that the client is going to fill.
	Seeds map[string]string `json:",omitempty"`
	// SingleFileMounts are the paths, by service, that get a single file of the project rather than a directory.
	SingleFileMounts map[string][]string `json:"Files,omitempty"`
	// Remains has what docker compose has left, by host.
	Remains map[string]Remains `json:",omitempty"`
	// Hostnames are those that replicas take over from Docker's containers, and then keep.
	Hostnames []ReplicaHostname `json:",omitempty"`
}

// ReplicaHostname is the host name of one replica of a service.
type ReplicaHostname struct {
	Service  string // full name
	Slot     int
	Hostname string
}

// Remains is what docker compose has left of a project on a host. GET /system/docker/PROJECT returns the part
// that is in Docker's own engine.
type Remains struct {
	Containers []ComposeContainer `json:",omitempty"`
	// Volumes are the directories of Docker's named volumes that have files, by name.
	Volumes map[string]string `json:",omitempty"`
	// Outdated names the host's volumes that were copied from Docker, and of which Docker has newer data.
	Outdated []string `json:",omitempty"`
}

// ComposeContainer is a container of docker compose up.
type ComposeContainer struct {
	Name      string
	Service   string // as in the files
	Number    int
	Docker    bool              `json:",omitempty"` // the container is in Docker's engine, and not in minictl
	Anonymous []AnonymousVolume `json:",omitempty"`
}

// Of reports whether the container was made for the same compose service as spec.
func (c ComposeContainer) Of(spec swarm.ServiceSpec) bool {
	return c.Service == spec.TaskTemplate.ContainerSpec.Labels[LabelComposeService]
}

// AnonymousVolume is an unnamed volume that a container mounts at Target. Dir is its directory, if Docker's engine has it.
type AnonymousVolume struct {
	Target, Name string
	Dir          string `json:",omitempty"`
}

// Docker compose's labels for the containers that it has made. No image has them.
const (
	LabelComposeHash   = "com.docker.compose.config-hash"
	LabelComposeNumber = "com.docker.compose.container-number"
)

// ParseComposeContainer describes a container, and reports whether docker compose up has made it for project. The description keeps
// only the anonymous volumes.
func ParseComposeContainer(project, name string, labels map[string]string, volumes []AnonymousVolume) (ComposeContainer, bool) {
	number, _ := strconv.Atoi(labels[LabelComposeNumber])
	c := ComposeContainer{Name: strings.TrimPrefix(name, "/"), Service: labels[LabelComposeService], Number: max(number, 1)}
	for _, v := range volumes {
		if RandomName(v.Name) {
			c.Anonymous = append(c.Anonymous, v)
		}
	}
	isFromComposeUp := labels[LabelComposeHash] != "" && labels[LabelComposeOneOff] != "True"
	return c, isFromComposeUp && labels[LabelComposeProject] == project
}

// RandomName reports whether an engine has chosen a volume's name. Only the name shows that a volume is anonymous,
// once compose has passed the volume on to a new container.
func RandomName(volume string) bool {
	return len(volume) == 64 && strings.Trim(volume, "0123456789abcdef") == ""
}

// AnonymousVolumeSuffix ends the name that deploy gives to an anonymous volume. Each replica has its own, also the only
// one: scaling must not rename its data.
const AnonymousVolumeSuffix = ".{{.Task.Slot}}"

// IsAnonymousVolumeOf reports whether a volume has a name that deploy gives to the anonymous volumes of a service.
func IsAnonymousVolumeOf(service, volume string) bool {
	return strings.HasPrefix(volume, service+"_") && anonymousEnd.MatchString(volume)
}

// anonymousEnd matches the hash of a path, the mark of a renewal, and a slot or a host's ID.
var anonymousEnd = regexp.MustCompile(`[_-][0-9a-f]{6}(\.\w+){1,2}$`)

// VolumesFromServices returns the services whose volumes a service mounts through volumes_from.
func VolumesFromServices(spec swarm.ServiceSpec) (names []string) {
	run, _ := RunOptionsOf(spec.TaskTemplate) // invalid ones mean nothing
	for _, from := range run.HostConfig.VolumesFrom {
		if rest, ok := strings.CutPrefix(from, "service:"); ok {
			name, _, _ := strings.Cut(rest, ":")
			names = append(names, name)
		}
	}
	return names
}
