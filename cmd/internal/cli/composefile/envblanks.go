package composefile

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/cli/blankvar"
	"github.com/minictl/minictl/runtime/textfile"
)

// A value in .env or in an env_file can have a blank too, as in PASSWORD=$Xk29a. The parser does not tell which value that is, so this
// file reads the files again, with the blanks marked as by markBlanks.

// plainUse matches $NAME and ${NAME}, and also $$ so that its second sign starts no use.
var plainUse = regexp.MustCompile(`\$(?:\$|\w+|\{\w+\})`)

// markDotEnv returns the variables of .env or --env-file that have blanks, unless the shell or a stored variable overrides them.
func (p *Project) markDotEnv(unset []string) types.Mapping {
	overriding := func(name string) (string, bool) {
		_, isOfShell := os.LookupEnv(name)
		if isOfShell || name == "PWD" || p.variables.isStored(name) {
			return p.model.Environment.Resolve(name)
		}
		return "", false
	}

	marked := types.Mapping{}
	for _, path := range p.variables.files {
		readMarked(types.EnvFile{Path: path}, marked, overriding, unset)
	}
	maps.DeleteFunc(marked, func(name, value string) bool {
		_, isOverridden := overriding(name)
		return isOverridden || !isBlankedTo(value, p.model.Environment[name])
	})
	return marked
}

// markEnvFiles returns the variables with blanks that a service has from its env_file.
func (p *Project) markEnvFiles(s types.ServiceConfig, dotEnv types.Mapping, unset []string) types.Mapping {
	actual := s.Environment.ToMapping()
	marked := types.Mapping{}
	lookup := func(name string) (string, bool) {
		for _, source := range []types.Mapping{dotEnv, p.model.Environment, marked} {
			if value, isSet := source[name]; isSet {
				return value, true
			}
		}
		if slices.Contains(unset, name) { // a later line may set it
			return "", false
		}
		return actual.Resolve(name)
	}

	for _, f := range s.EnvFiles {
		readMarked(f, marked, lookup, unset)
	}
	maps.DeleteFunc(marked, func(name, value string) bool { return !isBlankedTo(value, actual[name]) })
	return marked
}

// readMarked is readVariables, with each unset variable's mark as that variable's default. Load has reported any error.
func readMarked(f types.EnvFile, vars types.Mapping, lookup dotenv.LookupFn, unset []string) {
	text, _ := textfile.Read(f.Path)
	withDefaults := plainUse.ReplaceAllStringFunc(string(text), func(use string) string {
		if name := strings.Trim(use, "${}"); slices.Contains(unset, name) {
			return "${" + name + "-\x00" + name + "\x00}"
		}
		return use
	})
	_ = parseVariables(f, []byte(withDefaults), vars, lookup)
}

// isBlankedTo reports whether a marked value has blanks, and is the actual value without them. It is not if it was in single quotes,
// or if something has overridden it.
func isBlankedTo(marked, actual string) bool {
	return marked != actual && markedBlank.ReplaceAllString(marked, "") == actual
}

// secretBlanksInFiles returns the blanks in the secrets of .env, and in those of the env_file of an application's services.
func (p *Project) secretBlanksInFiles(app *Application, dotEnv types.Mapping, unset []string) []blank {
	blanks := secretBlanks([]string{".env"}, dotEnv)
	for _, key := range p.keysInUse(app) {
		if key[0] == "services" {
			marked := p.markEnvFiles(p.model.Services[key[1]], dotEnv, unset)
			maps.DeleteFunc(marked, func(name, value string) bool { return dotEnv[name] == value })
			blanks = append(blanks, secretBlanks(append(key, "env_file"), marked)...)
		}
	}
	return blanks
}

func secretBlanks(key []string, marked types.Mapping) (blanks []blank) {
	for variable, value := range sorted(marked) {
		for _, match := range markedBlank.FindAllStringSubmatch(value, -1) {
			if name := match[1]; blankvar.IsSecret(key, variable+"="+value, name, match[0]) {
				text := name + " is not set, so a secret in " + variable + " would be empty or cut short"
				blanks = append(blanks, blank{problem{key, text}, name})
			}
		}
	}
	return blanks
}
