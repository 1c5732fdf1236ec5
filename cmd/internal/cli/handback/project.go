package handback

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// outsideDir gets the compose files that were outside the project's directory.
const outsideDir = "outside-project"

// project is what the cluster can hand back of a release.
type project struct {
	api.StackFiles
	stack      string
	variables  api.StackVariables
	loadConfig func(name string) (swarm.ConfigSpec, error)

	tree  tree
	moved map[string]string // the paths in outsideDir, by the original ones

	required []lack // a deploy is refused without these, or changes a service
	optional []lack
}

// lack is something that the cluster cannot hand back.
type lack struct{ path, advice string }

func (p *project) require(path, advice string) { p.required = append(p.required, lack{path, advice}) }

func (p *project) mention(path, advice string) { p.optional = append(p.optional, lack{path, advice}) }

// assemble collects a release's files.
func assemble(
	stack string, files api.StackFiles, variables api.StackVariables, loadConfig func(string) (swarm.ConfigSpec, error),
) (*project, error) {
	p := &project{StackFiles: files, stack: stack, variables: variables, loadConfig: loadConfig, tree: tree{}, moved: map[string]string{}}

	var remote []api.ProjectInput // the mounts whose files only a host has
	for _, input := range files.Source.Inputs {
		isOnHost, err := p.add(input)
		switch {
		case errdefs.IsNotFound(err):
			p.require(input.Path, "its config has been removed from the cluster: restore it")
		case err != nil:
			return nil, fmt.Errorf("read %s: %w", input.Path, err)
		case isOnHost:
			remote = append(remote, input)
		}
	}
	for _, input := range remote {
		p.addRemoteMount(input)
	}

	if names := p.unstored(files.Source.LocalVariables); len(names) > 0 {
		p.require("variables", fmt.Sprintf("%s came from the deploying machine: store each with minictl env set -p %s NAME=VALUE",
			strings.Join(names, ", "), stack))
	}
	return p, nil
}

// add adds an input to the tree or to the lacks, unless it is a mount whose files only a host has.
func (p *project) add(input api.ProjectInput) (isOnHost bool, err error) {
	switch input.Kind {
	case api.InputFile:
		p.addFile(input)
	case api.InputConfig:
		return false, p.addConfig(input)
	case api.InputSync:
		return p.addSync(input)
	case api.InputData, api.InputHost:
		return true, nil
	case api.InputUpload:
		p.require(input.Path, "too large to hand back: restore it, or copy it out of a replica with minictl compose -p "+p.stack+" cp")
	case api.InputSecret:
		p.mention(input.Path, "a secret: --keep-secrets keeps the running one")
	case api.InputBuild:
		p.mention(input.Path, "the sources of a build: --no-build keeps the running image")
	case api.InputEnvFile:
		p.addEnvFile(input)
	}
	return false, nil
}

func (p *project) addFile(input api.ProjectInput) {
	switch {
	case input.IsTooLarge:
		p.require(input.Path, fmt.Sprintf("not stored, because a release keeps %d KiB of files: restore it", api.MaxProjectData>>10))
	case p.isPrivate(input.Path):
		p.require(input.Path, privateAdvice)
	case isInside(input.Path):
		p.tree.add(input.Path, entry{mode: defaultFileMode, data: input.Data})
	default:
		moved := fmt.Sprintf("%s/%d-%s", outsideDir, len(p.moved)+1, path.Base(input.Path))
		p.moved[input.Path] = moved
		p.tree.add(moved, entry{mode: defaultFileMode, data: input.Data})
		// The paths in a file of -f begin in the project's directory, so that file works from anywhere.
		if !slices.Contains(p.Source.ComposeFiles, input.Path) {
			p.require(input.Path, "outside the project's directory: copy "+moved+" there")
		}
	}
}

const privateAdvice = "holds secrets or variables, and is also mounted: restore it"

func (p *project) addEnvFile(input api.ProjectInput) {
	names := strings.Join(input.Variables, ", ")
	if input.Path != ".env" {
		p.require(input.Path, "an env file with "+names+": restore it. minictl service inspect shows the running values")
		return
	}

	// The stored variables stand in for the project's .env.
	if unstored := p.unstored(input.Variables); len(unstored) > 0 || len(p.variables.Variables) == 0 {
		p.require(input.Path, fmt.Sprintf(
			"an env file with the unstored %s: restore it, or store each with minictl env set -p %s NAME=VALUE",
			strings.Join(unstored, ", "), p.stack))
	}
}

func (p *project) addConfig(input api.ProjectInput) error {
	name, file := p.findConfig(input.Config)
	switch {
	case !isInside(input.Path) && name != "":
		p.require(input.Path, "outside the project's directory: restore it. The config "+name+" has its content")
		return nil
	case name == "":
		p.require(input.Path, "no service runs with it, so the cluster does not have it: restore it")
		return nil
	case p.isPrivate(input.Path):
		p.require(input.Path, privateAdvice)
		return nil
	}

	config, err := p.loadConfig(name)
	if err != nil {
		return err
	}
	if config.Labels[api.LabelArchive] == "" {
		p.tree.add(input.Path, entryOfFile(file, config.Data))
		return nil
	}
	files, err := readArchive(config.Data)
	p.addTree(input, files)
	return err
}

// findConfig returns the release's config for a name, and a container's file for it, if there is one. A service that the deploy has left
// out may have an earlier version, whose name has another suffix.
func (p *project) findConfig(wanted string) (name string, file *swarm.ConfigReferenceFileTarget) {
	withoutSuffix := func(name string) string { return strings.TrimSuffix(name, path.Ext(name)) }

	var refs []*swarm.ConfigReference
	for _, service := range p.Services {
		refs = append(refs, service.TaskTemplate.ContainerSpec.Configs...)
		for _, name := range routing.Configs(service) {
			refs = append(refs, &swarm.ConfigReference{ConfigName: name})
		}
	}
	for _, ref := range refs {
		if ref.ConfigName == wanted {
			return ref.ConfigName, ref.File
		}
		// A config that another input names is no earlier version.
		isOthers := slices.ContainsFunc(p.Source.Inputs, func(input api.ProjectInput) bool { return input.Config == ref.ConfigName })
		if withoutSuffix(ref.ConfigName) == withoutSuffix(wanted) && !isOthers {
			name, file = ref.ConfigName, ref.File
		}
	}
	return name, file
}

// addSync adds the files that the release asks a volume to hold: the edited ones of a config, or else the original ones.
func (p *project) addSync(input api.ProjectInput) (isOnHost bool, err error) {
	var files tree
	for _, service := range p.Services {
		name := api.VolumeFilesOf(service.TaskTemplate.ContainerSpec)[input.Volume].Config
		if name == "" || len(files) > 0 {
			continue
		}
		config, err := p.loadConfig(name)
		if err != nil {
			return false, err
		}
		if files, err = readArchive(config.Data); err != nil {
			return false, err
		}
	}
	if len(files) == 0 && input.Data != nil {
		if files, err = readArchive(input.Data); err != nil {
			return false, err
		}
	}
	if len(files) == 0 || !isInside(input.Path) {
		return true, nil
	}

	if input.IsFile { // the archive's only entry is named after the file
		files = tree{".": files[path.Base(input.Path)]}
	}
	p.addTree(input, files)
	return false, nil
}

// addTree adds the files of a mount.
func (p *project) addTree(input api.ProjectInput, files tree) {
	for _, name := range files.names() {
		switch full := path.Join(input.Path, name); {
		case slices.Contains(input.MountPoints, name):
		case p.isPrivate(full):
			p.require(full, privateAdvice)
		default:
			p.tree.add(full, files[name])
		}
	}
}

// addRemoteMount explains a mount whose files only a host has. Call it once the tree has all other files.
func (p *project) addRemoteMount(input api.ProjectInput) {
	advice := "stays in the project's folder on its host"
	if input.Volume != "" {
		advice = "stays in its volume: minictl volume export " + input.Volume + " copies it"
	}
	// A deploy would take the few files that are here for an edit, which deletes all others from the volume.
	hasFilesHere := slices.ContainsFunc(p.tree.names(), func(name string) bool { return contains(input.Path, name) })
	isPartial := input.Kind == api.InputSync && hasFilesHere
	needsFile := input.IsFile && input.Volume != "" // a deploy takes a missing path for a directory

	switch {
	case isPartial:
		p.require(input.Path, "is incomplete here, and "+advice)
	case needsFile && (!isInside(input.Path) || p.isPrivate(input.Path)):
		p.require(input.Path, "must exist here as a file, and "+advice)
	case input.IsFile && isInside(input.Path) && !p.isPrivate(input.Path):
		p.tree.add(input.Path, entry{mode: defaultFileMode})
		p.mention(input.Path, "is empty here, and "+advice)
	case !input.IsFile && isInside(input.Path): // it may have create_host_path: false
		p.tree.add(input.Path, entry{mode: fs.ModeDir | defaultDirMode})
		p.mention(input.Path, advice)
	default:
		p.mention(input.Path, advice)
	}
}

func (p *project) isPrivate(name string) bool { return slices.Contains(p.Source.PrivatePaths, name) }

// unstored returns those of some variables that the cluster does not store now.
func (p *project) unstored(names []string) []string {
	stored := p.variables.Values()
	return xslices.Filter(names, func(name string) bool { _, isStored := stored[name]; return !isStored })
}

// isInside reports whether a source's path is in the project's directory, or that directory itself.
func isInside(name string) bool {
	hasDrive := len(name) > 2 && name[1:3] == ":/"
	return fs.ValidPath(name) && !hasDrive
}

// contains reports whether name lies below dir.
func contains(dir, name string) bool {
	isAboveProject := strings.Trim(dir, "./") == "" && name != "."
	return isAboveProject || strings.HasPrefix(name, dir+"/")
}
