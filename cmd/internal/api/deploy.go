package api

import (
	"time"

	"github.com/minictl/minictl/runtime/image"
)

// LabelDeploy, with the value RoleFile, marks the secrets and configs that minictl deploy has made from a project's files.
const LabelDeploy, RoleFile = "io.minictl.deploy", "file"

// IsDeployedFile reports whether a secret or config has that mark.
func IsDeployedFile(labels map[string]string) bool { return labels[LabelDeploy] == RoleFile }

// LabelPreStartOf marks, in the API, the one-shot service of a pre_start hook. It names the hook's service as the compose file does.
const LabelPreStartOf = "io.minictl.deploy.pre-start-of"

// LabelPlatform on a service is the platform that its compose file names. The service runs only on that
// platform, even if its image has several.
const LabelPlatform = "io.minictl.platform"

// LabelSpread, with the value true, places a compose service as Swarm would, without regard to the rest of its project.
const LabelSpread = "io.minictl.spread"

// JoinedImage is the response of POST /cluster/images/join. It describes an index of the images that hosts of several
// architectures have built or loaded under one tag. It is empty for any other tag.
type JoinedImage struct {
	Ref      string         `json:",omitempty"` // with the digest of the index
	Tagged   time.Time      `json:",omitzero"`  // when the last of the images got the tag
	Requests image.Requests `json:",omitzero"`  // for any of the images
	Note     string         `json:",omitempty"` // tells the user which hosts the images come from
}

// HostTag is the response of GET /cluster/images/base. It says why the host has a tag, and is empty if the host lacks the tag.
type HostTag struct {
	Requests image.Requests `json:",omitzero"`
	// IsCachedBase is set if the host has the tag only because a build has fetched it from a registry.
	IsCachedBase bool `json:"IsCached"`
}

// The limits of a release, in bytes of JSON.
const (
	// MaxRelease is for all services together. Variables count once for each service that gets them.
	MaxRelease = 32 << 20
	// MaxPackedRelease is for the same after compression, which leaves one copy of what services share. A deploy's transaction has
	// three such lists: the release, its steps, and their rollback.
	MaxPackedRelease = 288 << 10
	// MaxReleaseService is for one service, whose record has its present and its previous spec.
	MaxReleaseService = 448 << 10
)

// DeployNeeds lists the images and volumes that a deploy is about to use, and that no release or service names yet.
type DeployNeeds struct {
	Images  []string `json:"images,omitempty"`
	Volumes []string `json:"volumes,omitempty"`
}
