package api

import (
	"bytes"
	"encoding/json"

	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"
)

// MaxProjectData limits the Data of all of a ProjectSource's inputs together, in bytes.
const MaxProjectData = 256 << 10

// ProjectSource says what a release was made from, so that minictl stack files can hand the project back. Its paths have slashes, and
// are relative to the project's directory where that is possible.
type ProjectSource struct {
	ComposeFiles []string // those of -f, in their order
	Profiles     []string `json:",omitempty"`
	Inputs       []ProjectInput
	// PrivatePaths are the files of secrets and variables. They are never handed back, even if a mount has them.
	PrivatePaths []string `json:",omitempty"`

	// LocalVariables names the variables that the files use, and that only the deploying machine had.
	LocalVariables []string `json:",omitempty"`
	// VariablesDigest is the StackVariables.Digest of the stored variables at the time of the deploy.
	VariablesDigest digest.Digest `json:",omitempty"`
	// Unapplied names the services that the deploy has left as they were, although they may differ from the files.
	Unapplied []string `json:",omitempty"`
}

// ProjectInput is a file or a directory that a project refers to.
type ProjectInput struct {
	Kind InputKind
	Path string
	// Data is the content of an InputFile, or the gzipped tar archive of an InputSync that no config has.
	Data []byte `json:",omitempty"`
	// IsTooLarge is set if Data was left out because of MaxProjectData.
	IsTooLarge bool `json:",omitempty"`
	// IsFile is set for a mount of a single file.
	IsFile bool `json:",omitempty"`

	Config string `json:",omitempty"` // the name of the config that has an InputConfig
	Volume string `json:",omitempty"` // the name of the volume that stands for an InputSync or InputData
	// MountPoints are the entries of the archive that the deploy has added, and that the project does not have.
	MountPoints []string `json:",omitempty"`
	// Variables names those that an InputEnvFile has supplied.
	Variables []string `json:",omitempty"`
}

// InputKind says how a ProjectInput gets into the cluster.
type InputKind string

// The kinds of inputs.
const (
	InputFile    InputKind = "file"     // a compose file, a label_file or a seccomp profile
	InputConfig  InputKind = "config"   // a file of configs, or a small mount in the state MountCopy
	InputUpload  InputKind = "upload"   // a large mount in the state MountCopy
	InputSync    InputKind = "sync"     // a mount in the state MountSync
	InputData    InputKind = "data"     // a mount in the state MountData
	InputHost    InputKind = "host"     // a mount in the state MountHost
	InputSecret  InputKind = "secret"   // a file of secrets
	InputEnvFile InputKind = "env-file" // an env_file
	InputBuild   InputKind = "build"    // a build's context
)

// SealedSource is a ProjectSource as a release stores it. Compose files may hold passwords, so only managers can decrypt it. The zero
// value belongs to a release whose client has sent no source.
type SealedSource struct {
	Sealed []byte `json:",omitempty"`
	// WhyMissing says why the cluster could not store the source.
	WhyMissing string `json:",omitempty"`
}

// Equal reports whether both have the same bytes.
func (s SealedSource) Equal(o SealedSource) bool {
	return bytes.Equal(s.Sealed, o.Sealed) && s.WhyMissing == o.WhyMissing
}

// IsZero reports whether no source was sent.
func (s SealedSource) IsZero() bool { return s.Equal(SealedSource{}) }

// StackFiles is the response of GET /cluster/stacks/NAME/files.
type StackFiles struct {
	Release  int // the one that runs
	Source   ProjectSource
	Services []swarm.ServiceSpec // the release's, which name its configs
	// Changed names the services that no longer are as in the release, as after service update.
	Changed []string `json:",omitempty"`
}

// Digest identifies the variables' names and values.
func (s StackVariables) Digest() digest.Digest {
	encoded, _ := json.Marshal(s.Values()) // strings always encode
	return digest.FromBytes(encoded)
}
