package composefile

import (
	"bytes"
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/filetree"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/runtime/textfile"
)

// This file records what a project is made of, for minictl stack files. Project.Source has the inputs that loading reads, and
// Application.Inputs those that the translation reads.

// Source returns the project's compose files as they are now, with its other inputs that do not depend on a site.
func (p *Project) Source() api.ProjectSource {
	r := &sourceReader{project: p, visited: map[[2]string]bool{}}
	for i, f := range p.files {
		name, data := p.sourcePath(f.Filename), f.Content
		if raw, isRegular := readRegular(f.Filename); isRegular && f.Filename != "-" {
			data = raw // f.Content has lost its byte-order mark and its line ends
		} else { // standard input or a pipe
			name = fmt.Sprintf("compose.stdin-%d.yaml", i+1)
		}
		r.source.ComposeFiles = append(r.source.ComposeFiles, name)
		r.add(api.ProjectInput{Kind: api.InputFile, Path: name, Data: data})
		warningsOf(func() { r.followIncludes(f.Content, p.Dir, p.model.Environment) }) // Load has reported the warnings and errors
		r.readServices(f.Content, p.Dir, p.model.Environment)
	}

	for _, input := range p.inputs {
		r.add(input)
	}
	r.addPrivatePaths()
	r.source.Profiles = p.profiles
	r.source.LocalVariables = p.localVariablesInUse(r.passedThrough)
	r.source.VariablesDigest = p.variables.stored.Digest()
	return r.source
}

// checkIncludes follows the includes before the loader does, which sets no bound to their depth, or to how far their env files expand.
func (p *Project) checkIncludes(env types.Mapping) error {
	env = env.Clone()
	env[consts.ComposeProjectName] = p.Name // as the loader does
	r := &sourceReader{project: p, visited: map[[2]string]bool{}}
	for _, f := range p.files {
		if bytes.Contains(f.Content, []byte("include")) {
			r.followIncludes(f.Content, p.Dir, env)
		}
	}
	return r.err
}

// Inputs returns the paths that the translation has read. services are the specs of the release, whose configs need no second copy.
func (a *Application) Inputs(services []api.ReleaseService) []api.ProjectInput {
	inputs := slices.Clone(a.inputs)
	for i, input := range inputs {
		v := xslices.Find(a.allVolumes, func(v *Volume) bool { return v.Name == input.Volume && v.source != nil })
		if input.Kind != api.InputSync || v == nil {
			continue
		}
		inputs[i].MountPoints = v.source.addedMountPoints()

		// No config has the files of a volume that was never edited.
		noFiles := v.source.toConfig(emptyArchive()).Name
		hasConfig := slices.ContainsFunc(services, func(s api.ReleaseService) bool {
			config := api.VolumeFilesOf(s.Spec.TaskTemplate.ContainerSpec)[v.Name].Config
			return config != "" && config != noFiles
		})
		if hasConfig || v.source.hasUnsentFiles {
			continue
		}
		if packed, err := v.source.pack(); err == nil && !isPlaceholder(packed.tree) {
			inputs[i].Data = packed.archive.data
		}
	}
	return inputs
}

// AddInputs adds to a source the inputs that it lacks. Data beyond api.MaxProjectData is left out, so earlier inputs come first. Nor
// is an archive stored that has a private file in it.
func AddInputs(source *api.ProjectSource, inputs ...api.ProjectInput) {
	room := api.MaxProjectData
	for _, input := range source.Inputs {
		room -= len(input.Data)
	}

	for _, input := range inputs {
		isKnown := slices.ContainsFunc(source.Inputs, func(o api.ProjectInput) bool { return o.Kind == input.Kind && o.Path == input.Path })
		if isKnown {
			continue
		}
		if input.Kind == api.InputSync && mayHavePrivateFile(input, source.PrivatePaths) {
			input.Data = nil
		}
		if len(input.Data) > room {
			input.Data = nil
			input.IsTooLarge = true
		}
		room -= len(input.Data)
		source.Inputs = append(source.Inputs, input)
	}
}

// mayHavePrivateFile reports whether the archive of an api.InputSync may have one of the private paths.
func mayHavePrivateFile(input api.ProjectInput, private []string) bool {
	tree, err := filetree.FromArchive(input.Data)
	if err != nil || !fs.ValidPath(input.Path) { // a directory outside the project may have the whole project in it
		return true
	}

	dir := input.Path
	if input.IsFile { // the archive's only entry is named after the file
		dir = path.Dir(dir)
	}
	return slices.ContainsFunc(tree.Files(), func(name string) bool { return slices.Contains(private, path.Join(dir, name)) })
}

// sourcePath returns an absolute path of this client as an api.ProjectSource has it.
func (p *Project) sourcePath(local string) string {
	if rel, err := filepath.Rel(p.Dir, local); err == nil {
		return filepath.ToSlash(rel)
	}
	return filepath.ToSlash(local) // it is on another drive
}

// recordServiceInputs records what a service's env_file, label_file and build take from this machine.
func (p *Project) recordServiceInputs(s types.ServiceConfig) {
	for _, f := range s.EnvFiles {
		vars := types.Mapping{}
		anyValue := func(string) (string, bool) { return "x", true } // only the names count
		if readVariables(f, vars, anyValue) == nil {
			names := slices.Sorted(maps.Keys(vars))
			p.inputs = append(p.inputs, api.ProjectInput{Kind: api.InputEnvFile, Path: p.sourcePath(f.Path), Variables: names})
		}
	}
	for _, file := range s.LabelFiles {
		p.inputs = append(p.inputs, p.fileInput(file))
	}
	if s.Build != nil {
		context := "a remote context" // its URL may have a password
		if filepath.IsAbs(s.Build.Context) {
			context = p.sourcePath(s.Build.Context)
		}
		p.inputs = append(p.inputs, api.ProjectInput{Kind: api.InputBuild, Path: context})
	}
}

// fileInput returns the input for a file that has been read before. Its reader reports any error.
func (p *Project) fileInput(local string) api.ProjectInput {
	data, _ := readRegular(local)
	return api.ProjectInput{Kind: api.InputFile, Path: p.sourcePath(local), Data: data}
}

// readRegular reads a file, unless it is a pipe or a device, which has its content only once.
func readRegular(name string) (data []byte, isRegular bool) {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return nil, false
	}
	data, err := os.ReadFile(name)
	return data, err == nil
}

// localVariablesInUse returns api.ProjectSource.LocalVariables.
func (p *Project) localVariablesInUse(passedThrough []string) []string {
	used := slices.Concat(slices.Collect(maps.Keys(p.variables.unstored)), passedThrough)
	for _, secret := range p.model.Secrets {
		used = append(used, secret.Environment)
	}
	for _, config := range p.model.Configs {
		used = append(used, config.Environment)
	}
	return xslices.SortedUnique(xslices.Filter(used, func(name string) bool {
		_, isLocal := p.variables.local[name]
		return isLocal && !p.variables.isStored(name) && !api.ChoosesProject(name)
	}))
}

// addedMountPoints returns the entries that the tree's archive has only because something is mounted there.
func (t fileTree) addedMountPoints() (names []string) {
	for point := range t.mountPoints {
		for name := point; name != "."; name = path.Dir(name) {
			if _, err := os.Lstat(filepath.Join(t.root, name)); err != nil {
				names = append(names, name)
			}
		}
	}
	return xslices.SortedUnique(names)
}

// recordMount records a relative mount that is a volume or a path of the home.
func (f *folder) recordMount(local string, state api.MountState) {
	kinds := map[api.MountState]api.InputKind{api.MountSync: api.InputSync, api.MountData: api.InputData, api.MountHost: api.InputHost}
	input := api.ProjectInput{Kind: kinds[state]}
	if state != api.MountHost {
		local = f.top(local)
		input.Volume = f.volumeName(local)
	}
	info, err := os.Stat(local)
	input.IsFile = err == nil && !info.IsDir()
	input.Path = f.t.sourcePath(local)
	f.t.app.inputs = append(f.t.app.inputs, input)
}

// sourceReader finds the files that a project includes and extends. The loader does not tell which files it has read, so this follows
// the loader's rules.
type sourceReader struct {
	project *Project
	source  api.ProjectSource
	visited map[[2]string]bool // by a file, and the directory that its paths begin in
	// passedThrough are the variables that an environment names without a value. The loaded model does not tell them from the others.
	passedThrough []string
	depth         int   // of the include that is being followed
	err           error // the first
}

func (r *sourceReader) add(input api.ProjectInput) { AddInputs(&r.source, input) }

// visit adds a compose file whose paths begin in dir, and returns its text. It returns nil the second time.
func (r *sourceReader) visit(file, dir string) []byte {
	data, isRegular := readRegular(file)
	if !isRegular || r.visited[[2]string{file, dir}] {
		return nil
	}
	r.visited[[2]string{file, dir}] = true
	r.add(api.ProjectInput{Kind: api.InputFile, Path: r.project.sourcePath(file), Data: data})
	text, _ := textfile.Decode(data) // the loader has accepted the file
	return text
}

func (r *sourceReader) followIncludes(text []byte, dir string, env types.Mapping) {
	for _, tree := range decodeTrees(text) {
		includes, _ := tree["include"].([]any)
		for _, include := range includes {
			keys := mapping(include)
			if keys == nil {
				keys = map[string]any{"path": include}
			}
			r.followInclude(keys, dir, env)
		}
	}
}

func (r *sourceReader) followInclude(keys map[string]any, dir string, env types.Mapping) {
	files := resolvePaths(keys["path"], dir, env)
	if len(files) == 0 {
		return
	}
	if r.depth == maxNesting {
		r.err = cmp.Or(r.err, fmt.Errorf("%s: includes are nested more than %d levels deep: list the files in one include",
			r.project.shown(files[0]), maxNesting))
		return
	}
	r.depth++
	defer func() { r.depth-- }()

	includedDir := filepath.Dir(files[0])
	if given := resolvePaths(keys["project_directory"], dir, env); len(given) > 0 {
		includedDir = given[0]
	}
	envFiles := resolvePaths(keys["env_file"], dir, env)
	if len(envFiles) == 0 && includedDir != r.project.Dir { // the project's own .env is in env already
		envFiles = []string{filepath.Join(includedDir, ".env")}
	}

	envFiles = xslices.Filter(envFiles, func(file string) bool { _, isRegular := readRegular(file); return isRegular })
	vars := types.Mapping{}
	for _, file := range envFiles {
		data, _ := readRegular(file) // as it is, because the loader accepts text that is not UTF-8
		r.err = cmp.Or(r.err, parseExpanding(types.EnvFile{Path: file}, data, vars, env.Resolve))
	}
	for _, file := range envFiles {
		r.add(api.ProjectInput{Kind: api.InputEnvFile, Path: r.project.sourcePath(file), Variables: slices.Sorted(maps.Keys(vars))})
	}

	env = env.Clone().Merge(vars)
	for _, file := range files {
		text := r.visit(file, includedDir)
		r.followIncludes(text, includedDir, env)
		r.readServices(text, includedDir, env)
	}
}

// readServices follows the extends of a file's services, and notes their variables.
func (r *sourceReader) readServices(text []byte, dir string, env types.Mapping) {
	for _, tree := range decodeTrees(text) {
		for _, key := range []string{"services", "jobs"} {
			for _, service := range sorted(mapping(tree[key])) {
				r.passedThrough = append(r.passedThrough, namesWithoutValue(mapping(service)["environment"])...)
				for _, file := range resolvePaths(mapping(mapping(service)["extends"])["file"], dir, env) {
					r.readServices(r.visit(file, filepath.Dir(file)), filepath.Dir(file), env)
				}
			}
		}
	}
}

// addPrivatePaths sets api.ProjectSource.PrivatePaths.
func (r *sourceReader) addPrivatePaths() {
	p := r.project
	files := append([]string{filepath.Join(p.Dir, ".env")}, p.variables.files...)
	for _, secret := range p.model.Secrets {
		files = append(files, secret.File)
	}
	for _, service := range p.model.AllServices() {
		for _, f := range service.EnvFiles {
			files = append(files, f.Path)
		}
	}
	for _, input := range r.source.Inputs {
		if input.Kind == api.InputEnvFile {
			files = append(files, filepath.Join(p.Dir, input.Path))
		}
	}

	var private []string
	realDir, _ := filepath.EvalSymlinks(p.Dir)
	for _, file := range xslices.Filter(files, func(file string) bool { return file != "" }) {
		file, _ = filepath.Abs(file) // --env-file may be relative
		private = append(private, p.sourcePath(file))
		// A mount may have the file that a link points to.
		if target, err := filepath.EvalSymlinks(file); err == nil && within(target, realDir) {
			private = append(private, below(realDir, target))
		}
	}
	r.source.PrivatePaths = xslices.SortedUnique(private)
}

// namesWithoutValue reads an environment, which is a list or a mapping.
func namesWithoutValue(environment any) (names []string) {
	var vars types.MappingWithEquals
	_ = vars.DecodeMapstructure(environment) // it fails if there is none
	for name, given := range vars {
		if given == nil {
			names = append(names, name)
		}
	}
	return names
}

// decodeTrees returns the documents of a compose file.
func decodeTrees(text []byte) (trees []map[string]any) {
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var tree map[string]any
		if decoder.Decode(&tree) != nil {
			return trees
		}
		trees = append(trees, tree)
	}
}

// resolvePaths returns a path or a list of paths as absolute ones, with their variables filled in.
func resolvePaths(value any, dir string, env types.Mapping) (paths []string) {
	items, isList := value.([]any)
	if !isList {
		items = []any{value}
	}
	for _, item := range items {
		text, _ := item.(string)
		text, _ = substitute(text, new(expansion).bounded(env.Resolve), template.WithoutLogging) // the loader reports any error
		if text != "" && !filepath.IsAbs(text) {
			text = filepath.Join(dir, text)
		}
		if text != "" {
			paths = append(paths, text)
		}
	}
	return paths
}
