package composefile

import (
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/cli/composefile/yamlpos"
	"github.com/minictl/minictl/cmd/internal/pkg/htpasswd"
)

// routesAddUp is for those who expect a later file's list to replace an earlier one's.
const routesAddUp = "the lists of several files add up, unless the last says x-routes: !override [...]"

// bareWildcard finds a route that YAML takes for an alias.
var bareWildcard = regexp.MustCompile(`(?m)(x-routes:.*[\[, ]|^ *- +(?:\{? *name: +)?)\*\.`)

// explainRoutes adds to an error of the loader what it cannot take in the files' routes.
func (p *Project) explainRoutes(err error) error {
	listed := map[string]bool{} // by service
	for _, d := range p.documents() {
		if d.Root == nil && bareWildcard.Match(d.Text) {
			return fmt.Errorf("%w\nA route that begins with * must stand in quotes", err)
		}

		_, services := yamlpos.LookUp(d.Root, "services")
		for pair := range slices.Chunk(value(services).Content, 2) {
			switch _, routes := yamlpos.LookUp(pair[len(pair)-1], routing.Key); {
			case routes == nil:
			case routes.Tag == "!!str" && listed[pair[0].Value]:
				return fmt.Errorf("%w\nWrite %s as a list in each file: %s", err, routing.Key, routesAddUp)
			default:
				listed[pair[0].Value] = routes.Tag == "!!seq"
			}
		}
	}
	return err
}

// routeTranslator translates the routes of a service, with the secrets and configs that they name.
type routeTranslator struct {
	given   *types.ServiceConfig
	project *Project

	spec     *swarm.ServiceSpec
	contents contentStore
	report   reporter
}

// setRoutes translates x-routes. They become a label of the service, and must change nothing in its containers.
func (tr *routeTranslator) setRoutes() {
	value, has := tr.given.Extensions[routing.Key]
	tr.refuseStrayRoutes(has)

	key := "deploy.labels"
	if has {
		key = routing.Key
	}
	routes, err := routing.Read(value, tr.spec.Labels[api.LabelRoutes])
	if err != nil {
		hint := ""
		if len(tr.project.files) > 1 {
			hint = "; " + routesAddUp
		}
		tr.report.refuse(key, "%v%s", err, hint)
	}

	passwordSecrets := routing.PasswordSecrets(routing.With(*tr.spec, routes))
	routing.RenameSecrets(routes, func(name string) string { return tr.addRouteSecret(name, slices.Contains(passwordSecrets, name)) })
	routing.RenameConfigs(routes, tr.addErrorPage)
	*tr.spec = routing.With(*tr.spec, routes)
}

// addRouteSecret adds a secret that a route names to the application, and returns its name in the cluster.
func (tr *routeTranslator) addRouteSecret(name string, hasPasswords bool) string {
	declared, known := tr.project.model.Secrets[name]
	if !known {
		tr.refuseUndeclared("secret", name)
		return name
	}
	if declared.External {
		return declared.Name
	}

	problemsBefore := len(*tr.report.problems)
	ref := fileReference{types.FileReferenceConfig{Source: name}, secrets, types.FileObjectConfig(declared)}
	c := tr.contents.read(tr.spec.Name, ref, nil)
	wasRead := len(*tr.report.problems) == problemsBefore && c.runningSecret == ""
	if wasRead && hasPasswords {
		if _, err := htpasswd.Parse(c.data); err != nil {
			tr.report.problems.refuse([]string{secrets, name}, "invalid password file: %v", err)
		}
	}
	return tr.contents.addSecret(declared.Name, c)
}

// addErrorPage adds a config that a route names to the application, and returns its name in the cluster.
func (tr *routeTranslator) addErrorPage(name string) string {
	declared, known := tr.project.model.Configs[name]
	if !known {
		tr.refuseUndeclared("config", name)
		return name
	}
	if declared.External {
		return declared.Name
	}

	ref := fileReference{types.FileReferenceConfig{Source: name}, configs, types.FileObjectConfig(declared)}
	c := tr.contents.read(tr.spec.Name, ref, nil)
	if c.directory() {
		tr.report.problems.refuse([]string{configs, name, "file"}, "an error page is one file, not a directory: put its styles and images inline")
	}
	return tr.contents.addConfig(declared.Name, c)
}

// refuseUndeclared refuses a name in x-routes. A name in the label is the cluster's, since a label means the same in every file.
func (tr *routeTranslator) refuseUndeclared(noun, name string) {
	if _, has := tr.given.Extensions[routing.Key]; has {
		tr.report.refuse(routing.Key, "the %s %s is not declared: add it under the top-level %[1]ss, with its file or with external: true", noun, name)
	}
}

// refuseStrayRoutes refuses what was meant as routes. The deploy would succeed, and the site stay dark.
func (tr *routeTranslator) refuseStrayRoutes(has bool) {
	for key := range sorted(tr.given.Extensions) {
		if !has && routing.Resembles(key) {
			tr.report.refuse(key, routing.Misplaced)
		}
	}
	for key := range sorted(value(tr.given.Deploy).Extensions) {
		if routing.Resembles(key) {
			tr.report.refuse("deploy."+key, routing.Misplaced)
		}
	}
}

// warnOfRoutes names routes at the top of the files, unless that seems to be an anchor which a service uses.
func (p *Project) warnOfRoutes() {
	routed := func(s types.ServiceConfig) bool { _, has := s.Extensions[routing.Key]; return has }
	for key := range sorted(p.model.Extensions) {
		if routing.Resembles(key) && !slices.ContainsFunc(slices.Collect(maps.Values(p.model.AllServices())), routed) {
			p.reportKeyAtTop(key, routing.Misplaced)
		}
	}
}
