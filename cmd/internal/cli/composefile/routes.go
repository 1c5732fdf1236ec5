package composefile

import (
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/cli/composefile/yamlpos"
)

// routesAddUp is for those who expect a later file's list to replace an earlier one's.
const routesAddUp = "the lists of several files add up, unless the last says x-routes: !override [...]"

// bareWildcard finds a route that YAML takes for an alias.
var bareWildcard = regexp.MustCompile(`(?m)(x-routes:.*[\[, ]|^ *- +)\*\.`)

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

// setRoutes translates x-routes. They become a label of the service, and must change nothing in its containers.
func (s *service) setRoutes() {
	value, has := s.Extensions[routing.Key]
	s.refuseStrayRoutes(has)

	key := "deploy.labels"
	if has {
		key = routing.Key
	}
	routes, err := routing.Read(value, s.spec.Labels[api.LabelRoutes])
	if err != nil {
		hint := ""
		if len(s.t.files) > 1 {
			hint = "; " + routesAddUp
		}
		s.refuse(key, "%v%s", err, hint)
	}

	routing.RenameSecrets(routes, func(name string) string {
		declared, known := s.t.model.Secrets[name]
		switch {
		case !known && has:
			s.refuse(key, "the secret %s is not declared: add it under the top-level secrets, with its file or with external: true", name)
			return name
		case !known: // a label means the same in every file
			return name
		case bool(declared.External):
			return declared.Name
		}

		r := fileReference{types.FileReferenceConfig{Source: name}, secrets, types.FileObjectConfig(declared)}
		return s.t.addSecret(declared.Name, s.t.read(r))
	})
	s.spec = routing.With(s.spec, routes)
}

// refuseStrayRoutes refuses what was meant as routes. The deploy would succeed, and the site stay dark.
func (s *service) refuseStrayRoutes(has bool) {
	for key := range sorted(s.Extensions) {
		if !has && routing.Resembles(key) {
			s.refuse(key, routing.Misplaced)
		}
	}
	for key := range sorted(s.deploy().Extensions) {
		if routing.Resembles(key) {
			s.refuse("deploy."+key, routing.Misplaced)
		}
	}

	if _, has := s.Labels[api.LabelRoutes]; has {
		s.refuse("labels", routing.Misplaced)
	}
}

// warnOfRoutes names routes at the top of the files, unless that seems to be an anchor which a service uses.
func (p *Project) warnOfRoutes() {
	routed := func(s types.ServiceConfig) bool { _, has := s.Extensions[routing.Key]; return has }
	for key := range sorted(p.model.Extensions) {
		if routing.Resembles(key) && !slices.ContainsFunc(slices.Collect(maps.Values(p.model.AllServices())), routed) {
			p.Warnings = append(p.Warnings, key+": "+routing.Misplaced)
		}
	}
}
