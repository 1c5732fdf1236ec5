package api

import (
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/runtime/volume/manifest"
)

// A volume that stands for a path of a project follows the edits of that path, until a container writes to it. The edited files are
// a gzipped tar archive in a config, to which all services that mount the volume refer. So they are part of the release. A service
// without such a reference asks for the original files, which the volume was filled with. Before a replica starts, its host
// updates the volume. An empty archive leaves the volume as it is.

// LabelReplacesRestores is the form of ProjectArchive.ReplacesRestores on a config, separated by spaces.
const LabelReplacesRestores = "io.minictl.deploy.files.replaces"

// ProjectArchive is what a release asks such a volume to hold. The zero value asks for the original files.
type ProjectArchive struct {
	Data []byte // a gzipped tar archive
	// ReplacesRestores has the IDs of the restores whose files the user has agreed to lose. A later restore is not among them.
	ReplacesRestores []string
}

// ProjectArchiveOf reads a config with a volume's files.
func ProjectArchiveOf(config swarm.ConfigSpec) ProjectArchive {
	return ProjectArchive{Data: config.Data, ReplacesRestores: strings.Fields(config.Labels[LabelReplacesRestores])}
}

// projectFilesDir, followed by a volume's name, is the target of the reference. No container gets a file there.
const projectFilesDir = "/.minictl/volumes/"

// ProjectFiles is the response of GET /volumes/NAME/project-files.
type ProjectFiles struct {
	// Written is set if the volume holds something else than deploys have put there.
	Written bool `json:",omitempty"`
	// RestoreID is that of the volume's manifest, if that is the only reason for Written.
	RestoreID string `json:",omitempty"`
	// Current is the digest of what the volume holds, and the others are those of its manifest. Each is empty if it is unknown.
	Current, Deployed, Original digest.Digest `json:",omitempty"`
	// Names lists the volume's files and links, and Executables some of them.
	Names, Executables []string `json:",omitempty"`
	// Access has the present owner and permissions of ".", and of the paths in the manifest's Access.
	Access map[string]manifest.FileAccess `json:",omitempty"`
}

// ProjectFilesVolume returns the volume whose files a config holds, or "" if the reference is an ordinary one.
func ProjectFilesVolume(ref *swarm.ConfigReference) string {
	if ref.File == nil || !strings.HasPrefix(ref.File.Name, projectFilesDir) {
		return ""
	}
	return strings.TrimPrefix(ref.File.Name, projectFilesDir)
}

// ProjectFilesConfigs has an entry for each volume of a container that stands for a path of its project. The value is the name of the
// config with the volume's files, or "" for the original files.
func ProjectFilesConfigs(spec *swarm.ContainerSpec) map[string]string {
	configs := map[string]string{}
	for _, m := range spec.Mounts {
		if m.Type == mount.TypeVolume && StandsForPath(spec.Labels[LabelStack], m.Source) {
			configs[m.Source] = ""
		}
	}
	for _, ref := range spec.Configs {
		if _, isMounted := configs[ProjectFilesVolume(ref)]; isMounted {
			configs[ProjectFilesVolume(ref)] = ref.ConfigName
		}
	}
	return configs
}

// ProjectFilesConfigsOf is ProjectFilesConfigs for all of a stack's services.
func ProjectFilesConfigsOf(services []swarm.Service) map[string]string {
	configs := map[string]string{}
	for _, service := range services {
		maps.Copy(configs, ProjectFilesConfigs(service.Spec.TaskTemplate.ContainerSpec))
	}
	return configs
}

// SetProjectFilesConfig sets an entry of ProjectFilesConfigs, if the container mounts the volume.
func SetProjectFilesConfig(spec *swarm.ContainerSpec, volume, config string) {
	if current, isMounted := ProjectFilesConfigs(spec)[volume]; !isMounted || current == config {
		return
	}

	spec.Configs = slices.DeleteFunc(spec.Configs, func(ref *swarm.ConfigReference) bool { return ProjectFilesVolume(ref) == volume })
	if config != "" {
		file := &swarm.ConfigReferenceFileTarget{Name: projectFilesDir + volume, UID: "0", GID: "0", Mode: 0o400}
		spec.Configs = append(spec.Configs, &swarm.ConfigReference{ConfigName: config, File: file})
	}
	// Another order would replace the replicas at the next update of the service, even if that only scales it.
	slices.SortStableFunc(spec.Configs, func(a, b *swarm.ConfigReference) int {
		return strings.Compare(ProjectFilesVolume(a), ProjectFilesVolume(b))
	})
}
