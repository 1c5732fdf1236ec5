package composefile

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/pkg/kvfile"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/textfile"
)

// withDotEnv adds the variables of .env or --env-file to those that are set. Unlike cli.WithDotEnv, it reads UTF-16.
func withDotEnv(o *cli.ProjectOptions) error {
	vars := types.Mapping{}
	for _, path := range o.EnvFiles {
		if err := readVariables(types.EnvFile{Path: path}, vars, o.Environment.Resolve); err != nil {
			return fmt.Errorf("read variables: %w", err)
		}
	}

	o.Environment.Merge(vars)
	return nil
}

// readEnvFiles merges a service's env_file into its environment, which wins. As in compose, the file may be missing if the command
// leaves the service out. total is for all services.
func (p *Project) readEnvFiles(s *types.ServiceConfig, total *expansion) {
	if total.err != nil {
		return // an earlier service has the problem, which refuses the project
	}
	s.Environment = s.Environment.Resolve(p.model.Environment.Resolve)
	p.variables.notePassedThrough(s.Environment)
	own, vars := s.Environment.ToMapping(), s.Environment.ToMapping()
	lookup := func(name string) (string, bool) {
		if value, ok := p.model.Environment[name]; ok {
			return value, true
		}
		return own.Resolve(name)
	}

	for _, f := range s.EnvFiles {
		key := []string{"services", s.Name, "env_file"}
		switch err := p.readEnvFile(s.Name, f, vars, lookup); {
		case errors.Is(err, fs.ErrNotExist) && bool(f.Required) && p.isSelected(s.Name):
			p.problems = append(p.problems, problem{key, p.shown(f.Path) + " does not exist: " + cureForMissing(p.Dir, f.Path)})
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			p.problems = append(p.problems, problem{key, err.Error()})
		}
	}
	s.Environment = vars.ToMappingWithEquals().OverrideBy(s.Environment)

	for name, value := range vars {
		if !total.count(name, value) {
			p.problems = append(p.problems, problem{[]string{"services", s.Name, "env_file"}, total.err.Error()})
			break
		}
	}
}

func cureForMissing(projectDir, envFile string) string {
	if envFile == filepath.Join(projectDir, ".env") {
		return "create it, or store its variables with minictl env import, or add required: false"
	}
	return "create it, or add required: false"
}

// readLabelFiles merges a service's label_file into its labels, which win.
func (p *Project) readLabelFiles(s *types.ServiceConfig) {
	labels := types.Mapping{}
	for _, path := range s.LabelFiles {
		if err := readVariables(types.EnvFile{Path: path}, labels, nil); err != nil {
			p.problems = append(p.problems, problem{[]string{"services", s.Name, "label_file"}, err.Error()})
		}
	}

	maps.Copy(labels, s.Labels)
	s.Labels = types.Labels(labels)
}

// ReadEnvFile returns the variables of a file in the format of .env. Its values can refer to those of lookup.
func ReadEnvFile(path string, lookup dotenv.LookupFn) (types.Mapping, error) {
	vars := types.Mapping{}
	return vars, readVariables(types.EnvFile{Path: path}, vars, lookup)
}

// readVariables adds a file's variables to vars. Its values can refer to those of lookup, and then to those of vars.
func readVariables(f types.EnvFile, vars types.Mapping, lookup dotenv.LookupFn) error {
	text, err := textfile.Read(f.Path)
	if err != nil {
		return err
	}
	return parseVariables(f, text, vars, lookup)
}

// ParseDotEnv returns the variables in the content of a .env, and the warnings of its parser.
func ParseDotEnv(name string, content []byte) (vars map[string]string, warnings []string, err error) {
	text, err := textfile.Decode(content)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", name, err)
	}
	vars = map[string]string{}
	warnings = warningsOf(func() { err = parseVariables(types.EnvFile{Path: name}, text, vars, os.LookupEnv) })
	return vars, warnings, err
}

// DerivedVariables returns the variables in the content of a valid .env whose values refer to other variables.
func DerivedVariables(content []byte) (names []string) {
	text, _ := textfile.Decode(content)
	parseWith := func(value string) types.Mapping {
		vars := types.Mapping{}
		_ = parseVariables(types.EnvFile{}, text, vars, func(string) (string, bool) { return value, true })
		return vars
	}

	other := parseWith("b")
	for name, value := range sorted(parseWith("a")) {
		if value != other[name] {
			names = append(names, name)
		}
	}
	return names
}

// DotEnvLine returns the line of a .env that gives a variable its value.
func DotEnvLine(name, value string) string {
	if regexp.MustCompile(`^[\w@%+=:,./-]*$`).MatchString(value) {
		return name + "=" + value
	}
	return name + `="` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "\n", `\n`, "\r", `\r`).Replace(value) + `"`
}

func parseVariables(f types.EnvFile, text []byte, vars types.Mapping, lookup dotenv.LookupFn) error {
	if !bytes.Contains(text, []byte("\n")) { // lines that end in CR alone would all be one value
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	if f.Format != "raw" {
		return parseExpanding(f, text, vars, lookup)
	}

	lines, err := kvfile.ParseFromReader(bytes.NewReader(text), lookup)
	if err != nil {
		return fmt.Errorf("%s: %w", f.Path, err)
	}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		vars[name] = value
	}
	return nil
}

// parseExpanding parses a file whose values can refer to variables. A value must not grow beyond api.MaxVariableValue that way.
func parseExpanding(f types.EnvFile, text []byte, vars types.Mapping, lookup dotenv.LookupFn) error {
	// What is written out, in this file or elsewhere, may be longer.
	limit := max(api.MaxVariableValue, len(text))
	for _, value := range vars {
		limit = max(limit, len(value))
	}

	var total expansion
	var tooLong string // the first such variable
	check := func(name string) {
		if tooLong == "" && len(vars[name]) > limit {
			tooLong = name
		}
	}
	bounded := total.bounded(func(name string) (value string, isSet bool) {
		check(name)
		if tooLong != "" {
			return "", true
		}
		if lookup != nil {
			value, isSet = lookup(name)
		}
		if !isSet {
			return vars.Resolve(name)
		}
		limit = max(limit, len(value))
		return value, true
	})

	err := dotenv.ParseWithFormat(bytes.NewReader(append(text, '\n')), f.Path, vars, dotenv.LookupFn(bounded), f.Format)
	for name := range sorted(vars) {
		check(name)
	}
	switch {
	case tooLong != "":
		return fmt.Errorf("%s: the value of %s expands to more than %d KiB: check the variables that it refers to, "+
			"or write $$ for a $ that is meant as it is", f.Path, tooLong, api.MaxVariableValue>>10)
	case total.err != nil:
		return fmt.Errorf("%s: %w", f.Path, total.err)
	}
	return err
}
