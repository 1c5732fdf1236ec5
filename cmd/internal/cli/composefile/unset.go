package composefile

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Compose takes an unset variable for an empty one. So a fresh clone, which lacks .env, would wipe the secrets of a running stack.

// CheckUnset refuses an application in which a variable that is not set would empty a value of a running service, or is a harmful
// blank. fromEnvFile is the running stack's api.StackSite.EnvFileVariables.
func (p *Project) CheckUnset(ctx context.Context, app *Application, running map[string]swarm.ServiceSpec, fromEnvFile api.EnvFileVariables) error {
	if err := p.checkRunningValues(ctx, app, running, fromEnvFile.ByService()); err != nil {
		return err
	}
	return p.checkBlanks(ctx, app)
}

func (p *Project) checkRunningValues(
	ctx context.Context, app *Application, running map[string]swarm.ServiceSpec, fromEnvFile map[string][]string,
) error {
	var changed []string
	for name := range sorted(p.model.Services) {
		before, runs := running[p.FullName(name)]
		i := slices.IndexFunc(app.Services, func(s Service) bool { return s.Spec.Name == p.FullName(name) })
		if runs && i >= 0 && !slices.Equal(valuesOf(before), valuesOf(app.Services[i].Spec)) {
			changed = append(changed, name)
		}
	}
	if len(changed) == 0 {
		return nil
	}

	var reasons, names []string
	for service, written := range sorted(p.writtenServices(ctx, changed)) {
		before := running[p.FullName(service)].TaskTemplate.ContainerSpec
		lost := slices.Concat(p.emptiedBy(service, written, before), p.lostWithDotEnv(service, before, fromEnvFile))
		for _, name := range slices.Compact(slices.Sorted(slices.Values(lost))) {
			reasons = append(reasons, fmt.Sprintf("%s is not set here, and %s would lose its value", name, p.FullName(service)))
			names = appendNew(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return errors.New(api.Refused(p.Name, reasons) + fmt.Sprintf("\nTo store the variables for everybody, run this where the .env is:\n"+
		"    minictl env import -p %s .env\nTo empty one on purpose, set it to nothing, as in %s=", p.Name, names[0]))
}

func valuesOf(spec swarm.ServiceSpec) []string {
	container := spec.TaskTemplate.ContainerSpec
	return slices.Concat(container.Env, container.Args)
}

// writtenServices returns the environment and command of some services, with their variables as they are written.
func (p *Project) writtenServices(ctx context.Context, names []string) map[string]types.ServiceConfig {
	services := map[string]types.ServiceConfig{}
	warningsOf(func() { // Load has reported them
		tree, _ := p.written(ctx, p.model.Environment.Clone()) // it fails if a variable names an included file
		for _, name := range names {
			keys := mapping(mapping(tree["services"])[name])
			if keys == nil {
				keys = mapping(mapping(tree["jobs"])[name])
			}
			if keys == nil {
				continue
			}

			var s types.ServiceConfig
			_ = s.Environment.DecodeMapstructure(keys["environment"]) // it fails if there is none
			_ = s.Command.DecodeMapstructure(keys["command"])
			services[name] = s
		}
	})
	return services
}

// emptiedBy returns the unset variables that have had a value in a running service.
func (p *Project) emptiedBy(service string, written types.ServiceConfig, running *swarm.ContainerSpec) []string {
	wanted := p.model.Services[service].Environment
	names := p.unsetIn(strings.Join(written.Command, " "), strings.Join(running.Args, " "), false)
	for key, before := range types.NewMapping(running.Env) {
		text, isWritten := written.Environment[key]
		isSecret := api.LooksSecret(key, before)
		// A name without a value, and an optional file, are ways to say that a variable may be absent. A secret hardly is.
		comesFromOutside := isWritten || slices.Contains(p.variables.lacksEnvFile, service)
		switch {
		case before == "":
		case text != nil:
			names = append(names, p.unsetIn(*text, before, isSecret)...)
		case comesFromOutside && isSecret && wanted[key] == nil:
			names = append(names, key)
		}
	}
	return names
}

// lostWithDotEnv returns the variables that a running service has from the .env of another machine, and that are not stored.
func (p *Project) lostWithDotEnv(service string, running *swarm.ContainerSpec, fromEnvFile map[string][]string) (names []string) {
	if !slices.Contains(p.variables.lacksDotEnv, service) {
		return nil
	}

	recorded, isRecorded := fromEnvFile[service]
	for key, before := range types.NewMapping(running.Env) {
		wasInFile := slices.Contains(recorded, key)
		if !isRecorded { // as after stack deploy
			wasInFile = api.LooksSecret(key, before)
		}
		if wasInFile && before != "" && p.model.Services[service].Environment[key] == nil {
			names = append(names, key)
		}
	}
	return names
}

var useWithDefault = regexp.MustCompile(`\$\{(\w+):?[-+]`)

// unsetIn returns the unset variables of a text, if a running value is that text with something in their place. A variable with an
// empty default counts only in a secret.
func (p *Project) unsetIn(text, running string, isSecret bool) []string {
	const gap = "\x00"
	unset := map[string]bool{}
	hasDefault := map[string]bool{}
	for _, match := range useWithDefault.FindAllStringSubmatch(text, -1) {
		hasDefault[match[1]] = true
	}
	withGaps, err := substitute(text, func(name string) (string, bool) {
		value, isSet := p.model.Environment[name]
		if isSet {
			return value, true
		}
		isEmptySecret := isSecret && (strings.Contains(text, "${"+name+":-}") || strings.Contains(text, "${"+name+"-}"))
		if hasDefault[name] && !isEmptySecret {
			return "", false
		}
		unset[name] = true
		return gap, true
	}, template.WithoutLogging)
	if err != nil || len(unset) == 0 || strings.ReplaceAll(withGaps, gap, "") == running {
		return nil
	}

	pattern := "(?s)^" + strings.ReplaceAll(regexp.QuoteMeta(withGaps), gap, ".*") + "$"
	if matches, _ := regexp.MatchString(pattern, running); !matches { // a text that is not UTF-8 matches nothing
		return nil
	}
	return slices.Collect(maps.Keys(unset))
}
