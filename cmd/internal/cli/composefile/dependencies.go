package composefile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/errdefs"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
)

// modelToProject is loader.ModelToProject, but checks depends_on itself. The loader searches every path for a cycle, and forty services
// that each depend on two others have hundreds of millions of paths.
func modelToProject(tree map[string]any, options *loader.Options, details types.ConfigDetails) (*types.Project, error) {
	dependents := map[string]any{}
	for name, service := range mapping(tree["services"]) {
		if dependsOn, isSet := mapping(service)["depends_on"]; isSet {
			dependents[name] = map[string]any{"depends_on": dependsOn}
			delete(mapping(service), "depends_on")
		}
	}
	project, err := loader.ModelToProject(tree, options, details)
	if err != nil {
		return nil, err
	}

	unchecked := *options
	unchecked.SkipConsistencyCheck = true
	dependencies, err := loader.ModelToProject(map[string]any{"services": dependents}, &unchecked, details)
	if err != nil {
		return nil, err
	}
	for _, services := range []types.Services{project.Services, project.DisabledServices} {
		for name, s := range services {
			s.DependsOn = dependencies.Services[name].DependsOn
			services[name] = s
		}
	}
	return project, checkDependencies(project)
}

// checkDependencies refuses a missing dependency and a cycle, in compose's words. It visits each service once.
func checkDependencies(project *types.Project) error {
	isChecked := map[string]bool{}

	var visit func(path []string, name string) error
	visit = func(path []string, name string) error {
		if isChecked[name] {
			return nil
		}
		if i := slices.Index(path, name); i >= 0 {
			return fmt.Errorf("dependency cycle detected: %s -> %s", strings.Join(path[i:], " -> "), name)
		}

		path = append(path, name)
		for other, dependency := range sorted(project.Services[name].DependsOn) {
			_, isActive := project.Services[other]
			_, isDisabled := project.DisabledServices[other]
			_, isJob := project.Jobs[other]
			switch {
			case isActive:
				if err := visit(path, other); err != nil {
					return err
				}
			case isDisabled && !dependency.Required:
			case isJob:
				return fmt.Errorf("service %q cannot depend on job %q: services can only depend on other services: %w", name, other, errdefs.ErrInvalid)
			default:
				return fmt.Errorf("service %q depends on undefined service %q: %w", name, other, errdefs.ErrInvalid)
			}
		}
		isChecked[name] = true
		return nil
	}

	for name := range sorted(project.Services) {
		if err := visit(nil, name); err != nil {
			return err
		}
	}
	return nil
}
