package api

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/runtime/volume/manifest"
)

// A volume that stands for a path of a project follows the edits of that path, until a container writes to it. The edited files are
// a gzipped tar archive in a config, which all services that mount the volume name in their RunOptions. So they are part of the
// release. Before a replica starts, its host updates the volume. An empty archive leaves the volume as it is.

// VolumeFiles is what a service asks such a volume to hold. The zero value asks for the original files, which it was filled with.
type VolumeFiles struct {
	// Config is the name of the config with the archive. The service refers to it too, but its containers do not get it as a file.
	Config string `json:",omitempty"`
	// ReplacesRestores has the IDs of the restores whose files the user has agreed to lose. A later restore is not among them.
	ReplacesRestores []string `json:",omitempty"`
}

// Equal reports whether both ask for the same.
func (f VolumeFiles) Equal(o VolumeFiles) bool {
	return f.Config == o.Config && slices.Equal(f.ReplacesRestores, o.ReplacesRestores)
}

// ProjectArchive is VolumeFiles with the config's data in place of its name.
type ProjectArchive struct {
	Data             []byte
	ReplacesRestores []string
}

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

// VolumeFilesOf has an entry for each volume of a container that stands for a path of its project.
func VolumeFilesOf(spec *swarm.ContainerSpec) map[string]VolumeFiles {
	options, _ := RunOptionsOf(swarm.TaskSpec{ContainerSpec: spec}) // invalid ones mean nothing
	maps.DeleteFunc(options.VolumeFiles, func(volume string, _ VolumeFiles) bool { return !mountsVolume(spec, volume) })
	return options.VolumeFiles
}

func mountsVolume(spec *swarm.ContainerSpec, volume string) bool {
	return slices.ContainsFunc(spec.Mounts, func(m mount.Mount) bool { return m.Type == mount.TypeVolume && m.Source == volume })
}

// VolumeFilesOfAll is VolumeFilesOf for all of a stack's services.
func VolumeFilesOfAll(services []swarm.Service) map[string]VolumeFiles {
	all := map[string]VolumeFiles{}
	for _, service := range services {
		maps.Copy(all, VolumeFilesOf(service.Spec.TaskTemplate.ContainerSpec))
	}
	return all
}

// VolumeOfConfig returns the volume whose files a config holds, or "" if containers get the config as a file.
func (o RunOptions) VolumeOfConfig(name string) string {
	for volume, files := range o.VolumeFiles {
		if files.Config == name {
			return volume
		}
	}
	return ""
}

// SetVolumeFiles sets an entry of VolumeFilesOf and the reference to its config, if the container mounts the volume.
func SetVolumeFiles(spec *swarm.ContainerSpec, volume string, files VolumeFiles) {
	options, err := RunOptionsOf(swarm.TaskSpec{ContainerSpec: spec})
	if err != nil || !mountsVolume(spec, volume) {
		return
	}

	before := options.VolumeFiles[volume]
	if files.Config != before.Config {
		spec.Configs = slices.DeleteFunc(spec.Configs, func(ref *swarm.ConfigReference) bool { return ref.ConfigName == before.Config })
	}
	if files.Config != before.Config && files.Config != "" {
		// Docker's clients drop a reference without a target when they update a service.
		file := &swarm.ConfigReferenceFileTarget{Name: files.Config, UID: "0", GID: "0", Mode: 0o400}
		spec.Configs = append(spec.Configs, &swarm.ConfigReference{ConfigName: files.Config, File: file})
	}

	if options.VolumeFiles == nil {
		options.VolumeFiles = map[string]VolumeFiles{}
	}
	options.VolumeFiles[volume] = files
	// Another order would replace the replicas at the next update of the service, even if that only scales it.
	slices.SortStableFunc(spec.Configs, func(a, b *swarm.ConfigReference) int {
		return strings.Compare(options.VolumeOfConfig(a.ConfigName), options.VolumeOfConfig(b.ConfigName))
	})

	// The other fields keep their text, because Docker's types would spell out a hundred zero values.
	fields := map[string]json.RawMessage{}
	_ = json.Unmarshal([]byte(spec.Labels[LabelRunOptions]), &fields) // the label may be missing
	fields["VolumeFiles"], _ = json.Marshal(options.VolumeFiles)      // it holds only strings
	label, _ := json.Marshal(fields)
	if spec.Labels == nil {
		spec.Labels = map[string]string{}
	}
	spec.Labels[LabelRunOptions] = string(label)
}
