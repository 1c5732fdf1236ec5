package composefile

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The cluster may store variables for a stack. They count as lines of the project's .env, and win over the values of this machine.

// variableSources says where a project's variables have come from.
type variableSources struct {
	stored       api.StackVariables
	storedValues map[string]string
	local        types.Mapping // of the process, and of files
	files        []string      // .env, or those of --env-file

	inFiles map[string]fileValue // the variables of files; read only if there are stored ones
	used    map[string]bool      // the variables that the compose files refer to, and the stored ones that files refer to

	overridden map[string]bool // stored variables that have another value here
	unstored   map[string]bool // used variables that only this machine has

	fromEnvFile  api.EnvFileVariables // the variables that this machine's env_file supplies
	lacksEnvFile []string             // the services with an env_file that is missing
	lacksDotEnv  []string             // the services for whose missing .env the stored variables stand in
}

// fileValue is a variable's value in a file.
type fileValue struct{ path, value string }

func (v *variableSources) hasStored() bool { return len(v.stored.Variables) > 0 }

func (v *variableSources) isStored(name string) bool {
	_, isStored := v.storedValues[name]
	return isStored
}

// noteUse records that the files use a variable.
func (v *variableSources) noteUse(name string) {
	v.used[name] = true
	if _, isLocal := v.local[name]; isLocal && !v.isStored(name) && !api.ChoosesProject(name) {
		v.unstored[name] = true
	}
}

// overlay puts the stored variables over local ones.
func (v *variableSources) overlay(local types.Mapping) {
	for _, stored := range v.stored.Variables {
		if value, isLocal := local[stored.Name]; isLocal && value != stored.Value {
			v.overridden[stored.Name] = true
		}
		local[stored.Name] = stored.Value
	}
}

// addStored fetches the stack's stored variables, and adds them to env.
func (p *Project) addStored(env types.Mapping) (err error) {
	if p.options.Stored == nil || p.Name == "" {
		return nil
	}
	p.variables.stored, err = p.options.Stored(p.Name)
	if err != nil || !p.variables.hasStored() {
		return err
	}
	p.variables.storedValues = p.variables.stored.Values()
	if err := p.variables.rereadFiles(env); err != nil {
		return err
	}
	p.variables.overlay(env)
	return nil
}

// rereadFiles updates the variables that come from files, since their values may refer to a stored variable.
func (v *variableSources) rereadFiles(env types.Mapping) error {
	lookup := func(name string) (string, bool) {
		if value, found := v.storedValues[name]; found {
			v.used[name] = true
			return value, true
		}
		return os.LookupEnv(name)
	}

	fromFiles := types.Mapping{}
	for _, path := range v.files {
		if err := readVariables(types.EnvFile{Path: path}, fromFiles, lookup); err != nil {
			return fmt.Errorf("read variables: %w", err)
		}
		for name, value := range fromFiles {
			if earlier, isKnown := v.inFiles[name]; !isKnown || earlier.value != value {
				v.inFiles[name] = fileValue{path: path, value: value}
			}
		}
	}
	for name, value := range fromFiles {
		if _, isOfProcess := os.LookupEnv(name); !isOfProcess && !api.ChoosesProject(name) {
			env[name] = value
		}
	}
	return nil
}

// readEnvFile adds one env_file of a service to vars. The stored variables complete the project's .env, or stand in for it.
func (p *Project) readEnvFile(service string, f types.EnvFile, vars types.Mapping, lookup dotenv.LookupFn) error {
	sources := &p.variables
	read := types.Mapping{}
	err := readVariables(f, read, func(name string) (string, bool) {
		if value, found := lookup(name); found {
			return value, true
		}
		if value, found := read[name]; found {
			return value, true
		}
		return vars.Resolve(name)
	})

	localNames := slices.Sorted(maps.Keys(read))
	if sources.hasStored() && f.Path == filepath.Join(p.Dir, ".env") {
		sources.overlay(read)
		localNames = slices.DeleteFunc(localNames, sources.isStored)
		for _, name := range localNames {
			sources.noteUse(name)
		}
		if errors.Is(err, fs.ErrNotExist) {
			sources.lacksDotEnv = append(sources.lacksDotEnv, service)
			err = nil
		}
	}
	maps.Copy(vars, read)

	sources.fromEnvFile.Add(service, localNames)
	if errors.Is(err, fs.ErrNotExist) {
		sources.lacksEnvFile = append(sources.lacksEnvFile, service)
	}
	return err
}

// VariablesVersion returns api.StackDeploy.VariablesVersion.
func (p *Project) VariablesVersion() *uint64 { return new(p.variables.stored.Version) }

// LocalVariables returns api.StackDeploy.LocalVariables.
func (p *Project) LocalVariables() map[string][]string {
	byFullName := map[string][]string{}
	for service, names := range p.variables.fromEnvFile.ByService() {
		byFullName[p.FullName(service)] = names
	}
	return byFullName
}

// EnvFileVariables returns api.StackSite.EnvFileVariables.
func (p *Project) EnvFileVariables() api.EnvFileVariables { return p.variables.fromEnvFile }

// VariableNotes says where this machine's variables differ from the stored ones.
func (p *Project) VariableNotes() (notes []string) {
	join := func(names map[string]bool) string { return strings.Join(slices.Sorted(maps.Keys(names)), ", ") }
	if names := p.variables.overridden; len(names) > 0 {
		notes = append(notes, "the stored value wins over this machine's for "+join(names)+": minictl env set changes it")
	}
	if names := p.variables.unstored; len(names) > 0 && p.variables.hasStored() {
		notes = append(notes, "not stored, and so taken from this machine: "+join(names))
	}
	return notes
}

// Sources names what the project was read from, for people.
func (p *Project) Sources() (names []string) {
	for _, f := range p.files {
		names = append(names, p.shown(f.Filename))
	}
	for _, path := range p.variables.files {
		names = append(names, p.shown(path))
	}
	switch count := len(p.variables.stored.Variables); {
	case count == 1:
		names = append(names, "1 stored variable")
	case count > 1:
		names = append(names, fmt.Sprint(count, " stored variables"))
	}
	return names
}
