package composefile

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
	"github.com/minictl/minictl/cmd/internal/cli/xkeys"
	"github.com/minictl/minictl/runtime/textfile"
)

// Options are docker compose's flags that choose a project.
type Options struct {
	Files    []string
	Name     string
	Dir      string // --project-directory
	Profiles []string
	EnvFiles []string
	Stdin    io.Reader // for -f -
	// Services are those that the command names, which are active whatever their profile. Scale overrides numbers of replicas.
	Services []string
	Scale    map[string]int
	// Proxy holds the variables for the proxies in docker's configuration file. Services get those that they do not set.
	Proxy map[string]*string
	// AsWritten leaves jobs and pre_start hooks as they are, instead of making services of them. The project is then only for printing.
	AsWritten bool
	// Stored returns the variables that the cluster keeps for a stack. It is called before the slow part of loading. Optional.
	Stored func(stack string) (api.StackVariables, error)
	// HasEmptyName is set if -p was given without a name.
	HasEmptyName bool
}

// Project is a set of compose files, merged and with their variables filled in.
type Project struct {
	Name     string
	Dir      string
	Warnings []string
	Copies   []xcopies.Wish
	// What COMPOSE_REMOVE_ORPHANS and COMPOSE_IGNORE_ORPHANS ask for.
	RemoveOrphans, IgnoreOrphans bool

	options   Options
	model     *types.Project // a mount's source is relative if it was written so; all other paths are absolute
	jobs      types.Jobs     // as written; model has them as services
	files     []types.ConfigFile
	named     bool // by a flag or a variable
	namedIn   string
	variables variableSources
	problems  []problem // found while loading, and reported with those of the translation

	missingDockerfiles map[string]string // by service

	// For Source.
	profiles []string // those that were asked for, and not only switched on by a service's name
	inputs   []api.ProjectInput
}

// Load reads a project as docker compose does, which includes the process's environment and working directory.
func Load(ctx context.Context, o Options) (*Project, error) {
	p := &Project{options: o, missingDockerfiles: map[string]string{}}
	done := make(chan error, 1)
	go func() { // neither the loader nor a read of standard input heeds a context
		var err error
		logged := warningsOf(func() { err = p.load(ctx, o) })
		p.Warnings = append(logged, p.Warnings...)
		done <- err
	}()

	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case err := <-done:
		if unset := p.unsetVariables(); err != nil && len(unset) > 0 { // a likely cause, as in ${DATA}:/data
			return nil, fmt.Errorf("%w\nThese variables are not set: %s", err, strings.Join(unset, ", "))
		}
		if err != nil {
			return nil, err
		}
		return p, nil
	}
}

// With reads the project again, with more services active.
func (p *Project) With(ctx context.Context, services []string) (*Project, error) {
	o := p.Options()
	o.Services = slices.Concat(o.Services, services)
	return Load(ctx, o)
}

// Options returns those that read the project once more, also if it has come from standard input.
func (p *Project) Options() Options {
	o := p.options
	o.Stored = func(string) (api.StackVariables, error) { return p.variables.stored, nil }
	if i := slices.IndexFunc(p.files, func(f types.ConfigFile) bool { return f.Filename == "-" }); i >= 0 {
		o.Stdin = bytes.NewReader(p.files[i].Content)
	}
	return o
}

func (p *Project) load(ctx context.Context, o Options) error {
	env, err := p.read(o)
	if err != nil {
		return err
	}
	if err := p.addStored(env); err != nil {
		return err
	}

	if err := p.checkIncludes(env); err != nil {
		return err
	}

	profiles := o.Profiles
	if len(profiles) == 0 {
		profiles = list(env[consts.ComposeProfiles])
	}
	p.profiles = profiles
	origin := &origins{dir: p.Dir, pwd: env["PWD"], onLookup: p.variables.noteUse}
	model, err := parse(ctx, types.ConfigDetails{WorkingDir: p.Dir, ConfigFiles: p.files, Environment: env}, origin, func(o *loader.Options) {
		// A stored variable must not rename the stack that it belongs to.
		o.SetProjectName(p.Name, p.named || p.variables.hasStored())
		o.Profiles = profiles
	})
	if err != nil {
		return p.located(p.explainRoutes(explain(err, p.files)))
	}

	if !o.AsWritten {
		p.convertJobs(model)
		p.convertPreStart(model, o.Scale)
	}
	if model, err = enable(model, o); err != nil {
		return err
	}

	p.Name = model.Name
	p.model = model
	p.RemoveOrphans, _ = strconv.ParseBool(env["COMPOSE_REMOVE_ORPHANS"]) // as in compose, anything else is false
	p.IgnoreOrphans, _ = strconv.ParseBool(env["COMPOSE_IGNORE_ORPHANS"])

	var fromEnvFiles expansion
	for name, s := range sorted(model.Services) {
		p.recordServiceInputs(s)
		p.readEnvFiles(&s, &fromEnvFiles)
		p.readLabelFiles(&s)
		p.dropBuild(&s)
		s.Environment = types.MappingWithEquals{}.OverrideBy(o.Proxy).OverrideBy(s.Environment)
		model.Services[name] = s
	}
	p.joinLinked()
	p.readCopies()
	p.warnOfRoutes()
	p.warnOfStrayKeys()
	return nil
}

// blankWarning is the only way in which compose-go tells a blank from a variable with a default.
var blankWarning = regexp.MustCompile(`^The "(\w+)" variable is not set`)

// unsetVariables returns the names of all blanks: see blanks.go.
func (p *Project) unsetVariables() (names []string) {
	for _, warning := range p.Warnings {
		// The loader also warns of a stored variable, when it first reads .env.
		if match := blankWarning.FindStringSubmatch(warning); match != nil && !p.variables.isStored(match[1]) {
			names = append(names, match[1])
		}
	}
	return names
}

// read finds and reads the files, and names the project. It returns this machine's variables.
func (p *Project) read(o Options) (types.Mapping, error) {
	found, err := find(o)
	if err != nil {
		return nil, err
	}
	if p.Dir, err = found.GetWorkingDir(); err != nil {
		return nil, err
	}
	if p.files, err = readFiles(found.ConfigPaths, o.Stdin); err != nil {
		return nil, err
	}
	if err := p.checkNesting(); err != nil {
		return nil, err
	}

	env := found.Environment
	given := cmp.Or(o.Name, env[consts.ComposeProjectName])
	p.named = given != ""
	p.Name = cmp.Or(given, writtenName(p.files, env), loader.NormalizeProjectName(filepath.Base(p.Dir)))
	p.namedIn = p.findNameSource(o, env)
	p.variables = variableSources{
		files: found.EnvFiles, local: env.Clone(), inFiles: map[string]fileValue{},
		used: map[string]bool{}, overridden: map[string]bool{}, unstored: map[string]bool{},
	}
	return env, nil
}

// NamedIn returns api.StackSite.NamedIn.
func (p *Project) NamedIn() string { return p.namedIn }

// findNameSource returns the value for NamedIn. A name that the files would give the project anyway counts as theirs.
func (p *Project) findNameSource(o Options, env types.Mapping) string {
	if p.Name == cmp.Or(writtenName(p.files, nil), loader.NormalizeProjectName(filepath.Base(p.Dir))) {
		naming := p.files[0].Filename
		for _, f := range p.files {
			if writtenName([]types.ConfigFile{f}, nil) != "" {
				naming = f.Filename
			}
		}
		if relative, err := filepath.Rel(p.Dir, naming); err == nil {
			return filepath.ToSlash(relative)
		}
		return naming
	}

	isFromCaller := o.Name != "" || len(o.EnvFiles) > 0 || os.Getenv(consts.ComposeProjectName) != "" || os.Getenv("COMPOSE_ENV_FILES") != ""
	if !isFromCaller && env[consts.ComposeProjectName] != "" {
		return api.NamedInDotEnv
	}
	return api.NamedInCommand
}

// StackName returns a project's name. Unlike Load, it needs none of the stored variables.
func StackName(o Options) (string, error) {
	p := &Project{}
	_, err := p.read(o)
	return p.Name, err
}

// EmptyName returns the flag or variable that names the project but is empty, as after a script's mistake, or "".
func (o Options) EmptyName() string {
	value, isSet := os.LookupEnv(consts.ComposeProjectName)
	switch {
	case o.HasEmptyName:
		return "-p"
	case o.Name == "" && isSet && value == "":
		return consts.ComposeProjectName
	}
	return ""
}

// writtenName returns the name that some files give their project, or "". Their errors are left for the loader to report.
func writtenName(files []types.ConfigFile, env types.Mapping) string {
	var name string
	for _, f := range files {
		var top struct{ Name string }
		for documents := yaml.NewDecoder(bytes.NewReader(f.Content)); documents.Decode(&top) == nil; {
			name = cmp.Or(top.Name, name)
		}
	}
	name, _ = substitute(name, new(expansion).bounded(env.Resolve), template.WithoutLogging)
	return loader.NormalizeProjectName(name)
}

// find chooses the files and reads the variables, in docker compose's order.
func find(o Options) (*cli.ProjectOptions, error) {
	pwd, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	envFiles := o.EnvFiles
	if len(envFiles) == 0 {
		envFiles = list(os.Getenv("COMPOSE_ENV_FILES"))
	}

	found, err := cli.NewProjectOptions(o.Files,
		cli.WithWorkingDirectory(o.Dir), cli.WithEnv([]string{"PWD=" + pwd}), cli.WithOsEnv,
		cli.WithEnvFiles(envFiles...), withDotEnv, // it may set COMPOSE_FILE
		cli.WithConfigFileEnv, cli.WithDefaultConfigPath,
		cli.WithEnvFiles(envFiles...), withDotEnv, // the project may be in another folder
	)
	if err == nil && len(found.ConfigPaths) == 0 {
		err = fmt.Errorf("no compose.yaml or docker-compose.yml in %s or above: change to the project's folder, or name its file with -f",
			cmp.Or(o.Dir, pwd))
	}
	return found, err
}

// list splits a variable's value at commas.
func list(text string) []string {
	return strings.FieldsFunc(strings.ReplaceAll(text, ", ", ","), func(r rune) bool { return r == ',' })
}

func readFiles(paths []string, stdin io.Reader) ([]types.ConfigFile, error) {
	var files []types.ConfigFile
	for _, path := range paths {
		f, err := readFile(path, stdin)
		if err != nil {
			return nil, fmt.Errorf("read the compose file: %w", err)
		}
		if len(f.Content) == 0 {
			f.Content = []byte{} // for nil, the loader would read the file itself
		}
		files = append(files, f)
	}
	return files, nil
}

func readFile(path string, stdin io.Reader) (f types.ConfigFile, err error) {
	switch {
	case remote{}.Accept(path):
		return f, errRemote(path)
	case path != "-":
		if f.Filename, err = filepath.Abs(path); err == nil {
			f.Content, err = textfile.Read(f.Filename)
		}
		return f, err
	case stdin == nil:
		return f, errors.New("there is no standard input")
	}

	text, err := io.ReadAll(stdin)
	if err == nil {
		text, err = textfile.Decode(text)
	}
	return types.ConfigFile{Filename: path, Content: text}, err
}

// parse merges the files into a project. It leaves env_file and label_file unread.
func parse(ctx context.Context, details types.ConfigDetails, origin *origins, choose func(*loader.Options)) (_ *types.Project, err error) {
	defer func() {
		if r := recover(); r != nil { // the loader merges and includes before it checks types
			err = fmt.Errorf("%s: a key has the wrong kind of value: %v", details.ConfigFiles[0].Filename, r)
		}
	}()

	var options *loader.Options
	tree, err := loader.LoadModelWithContext(ctx, details, choose, func(o *loader.Options) {
		o.ResolvePaths, o.SkipResolveEnvironment, o.SkipResolveLabels = false, true, true
		o.Interpolate.Substitute = origin.substitute
		o.ResourceLoaders = []loader.ResourceLoader{remote{}}
		options = o
	})
	if err := cmp.Or(origin.expanded.err, err); err != nil {
		return nil, err
	}

	if err := origin.resolve(tree); err != nil {
		return nil, err
	}
	return modelToProject(tree, options, details)
}

// unseen finds the white space that YAML does not take for indentation or after a key, and that an editor does not show.
var unseen = regexp.MustCompile(`^ *\t|^[ -]*(?:[\w.-]+:)? *\x{a0}`)

// explain adds the likely cause to a syntax error. compose's loader names the file only in its text.
func explain(err error, files []types.ConfigFile) error {
	for _, f := range files {
		if !strings.HasPrefix(err.Error(), "failed to parse "+f.Filename) {
			continue
		}
		if i := slices.IndexFunc(strings.Split(string(f.Content), "\n"), unseen.MatchString); i >= 0 {
			return fmt.Errorf("%w\nLine %d has a tab or a no-break space: replace it with plain spaces", err, i+1)
		}
		return xkeys.ExplainSyntax(err, f.Content)
	}
	return err
}

// remote refuses the files that docker compose would download.
type remote struct{}

// Accept implements loader.ResourceLoader.
func (remote) Accept(path string) bool {
	return slices.ContainsFunc([]string{"oci://", "https://", "http://", "git://", "ssh://", "git@"},
		func(prefix string) bool { return strings.HasPrefix(path, prefix) })
}

// Load implements loader.ResourceLoader.
func (remote) Load(_ context.Context, path string) (string, error) { return "", errRemote(path) }

// Dir implements loader.ResourceLoader.
func (remote) Dir(path string) string { return path }

func errRemote(path string) error {
	return fmt.Errorf("%s: compose files from git or a registry are not supported: download it, and name the copy", path)
}
