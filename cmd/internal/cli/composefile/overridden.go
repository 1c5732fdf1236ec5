package composefile

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/checkout"
)

// A stored variable wins over this machine's, so that an outdated .env cannot undo a colleague's change. But a value that the user has
// just given must not be dropped in silence, as in TAG=v2 minictl deploy.

// CheckOverridden refuses the values that were given for this command, and that stored ones would override.
func (p *Project) CheckOverridden(ctx context.Context) error {
	var names []string
	var reasons strings.Builder
	for _, stored := range p.variables.stored.Variables {
		if where := p.whereGivenAnew(ctx, stored); where != "" {
			names = append(names, stored.Name)
			fmt.Fprintf(&reasons, "\n  %s has another value in %s", stored.Name, where)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("the stored variables of %s would override this machine's, so nothing was changed:%s\n"+
		"To use the stored value, remove the other. To use this machine's, store it, or remove the stored one:\n"+
		"    minictl env set -p %[1]s %[3]s\n    minictl env rm -p %[1]s %[3]s", p.Name, &reasons, strings.Join(names, " "))
}

// whereGivenAnew returns where the user has given another value for a stored variable, or "".
func (p *Project) whereGivenAnew(ctx context.Context, stored api.Variable) string {
	if local, isLocal := p.variables.local[stored.Name]; !isLocal || local == stored.Value {
		return ""
	}
	if _, isOfShell := os.LookupEnv(stored.Name); isOfShell && p.takesFromEnvironment(stored) {
		return "the shell"
	}

	file, isInFile := p.variables.inFiles[stored.Name]
	if !isInFile || file.value == stored.Value {
		return ""
	}
	if len(p.options.EnvFiles) > 0 {
		return p.shown(file.path)
	}
	// A .env in git may have mere defaults, and is as new as the checkout. So only a commit that changes this variable counts.
	if checkout.IsCommitted(ctx, file.path) {
		if isChangedByCommit(ctx, file.path, stored) {
			return p.shown(file.path) + ", where a commit has changed it after that was stored\n" +
				"  (to keep it as a default, remove the stored one and store it anew)"
		}
		return ""
	}
	if info, err := os.Stat(file.path); err == nil && info.ModTime().After(stored.Updated) {
		return p.shown(file.path) + ", which was saved after that was stored"
	}
	return ""
}

// isChangedByCommit reports whether a committed file had another value for a variable when the variable was stored. A new line or an
// emptied one is only a default. It is false if git cannot tell.
func isChangedByCommit(ctx context.Context, path string, stored api.Variable) bool {
	former, isKnown := checkout.ContentAt(ctx, path, stored.Updated)
	present, err := os.ReadFile(path)
	if !isKnown || err != nil {
		return false
	}

	before, _, err := ParseDotEnv(path, former)
	now, _, _ := ParseDotEnv(path, present) // Load has reported any error
	formerValue, hadLine := before[stored.Name]
	return err == nil && hadLine && now[stored.Name] != "" && now[stored.Name] != formerValue
}

// takesFromEnvironment reports whether compose would take a variable from the shell. It does not for a line of an env_file, so a
// stored LANG or HOME need not agree with the user's.
func (p *Project) takesFromEnvironment(stored api.Variable) bool {
	for _, s := range p.model.Services {
		if arg := value(s.Build).Args[stored.Name]; arg != nil && *arg == stored.Value {
			return true
		}
	}
	for _, secret := range p.model.Secrets {
		if secret.Environment == stored.Name {
			return true
		}
	}
	for _, config := range p.model.Configs {
		if config.Environment == stored.Name {
			return true
		}
	}
	return p.variables.used[stored.Name]
}

// notePassedThrough records the stored variables that a service's environment names without a value. The loader has filled them in.
func (v *variableSources) notePassedThrough(environment types.MappingWithEquals) {
	for _, stored := range v.stored.Variables {
		if given := environment[stored.Name]; given != nil && *given == stored.Value {
			v.used[stored.Name] = true
		}
	}
}
