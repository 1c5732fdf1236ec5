package api

import (
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// LabelDeploy marks the secrets and configs that minictl deploy has made. Its value is their role.
const LabelDeploy = "io.minictl.deploy"

// RoleFile is the role of a secret or config that holds a project's file.
const RoleFile = "file"

// LabelTagged on a service says when its image got its tag. Only a tag that was set later replaces the image: a host's tag does not
// advance when another host deploys or pulls.
const LabelTagged = "io.minictl.deploy.tagged"

// LabelPlatform on a service is the platform that its compose file names. Of an image's several, the service runs only on that one.
const LabelPlatform = "io.minictl.platform"

// JoinedImage is the answer of POST /cluster/images/join: the images that hosts of several processors have made under one tag. It is empty
// for any other tag.
type JoinedImage struct {
	Ref    string    `json:",omitempty"` // with the digest of their index
	Tagged time.Time `json:",omitzero"`  // when the last of them got the tag
	Note   string    `json:",omitempty"` // whose they are
}

// TaggedAt returns the date in a service's LabelTagged. One that stack deploy has made goes by its last update.
func TaggedAt(spec swarm.ServiceSpec, updated time.Time) time.Time {
	if t, err := time.Parse(time.RFC3339Nano, spec.Labels[LabelTagged]); err == nil {
		return t
	}
	return updated
}

// The roles of the configs in which the client of 2bbf4e8 keeps a stack.
const (
	RoleRelease = "release" // gzipped JSON, with the specs at services[].spec
	RoleLock    = "lock"    // exists while a deploy runs
)

// MaxRelease bounds a release's size when it is unpacked, in bytes.
const MaxRelease = 64 << 20

// LabelDeployNeeds on a lock holds DeployNeeds as JSON.
const LabelDeployNeeds = "io.minictl.deploy.needs"

// DeployNeeds is what a deploy is about to use, while no release or service names it yet.
type DeployNeeds struct {
	Images  []string `json:"images,omitempty"`
	Volumes []string `json:"volumes,omitempty"`
}
