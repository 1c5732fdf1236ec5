package site

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/await"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// startTimeout is how long a restore waits for services to run. A database has to replay its log first.
const startTimeout = 3 * time.Minute

// restoreServices creates each service after its dependencies run, as a deploy does. The order matters because a
// service without a restart policy gets only one attempt to reach its database.
func (s *Site) restoreServices(ctx context.Context, p *Plan, progress api.Progress) error {
	dependencies := map[string][]api.Dependency{}
	for _, release := range p.manifest.Releases() { // the latest wins
		for _, service := range release.Services {
			dependencies[service.Spec.Name] = service.DependsOn
		}
	}

	waitCtx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	names := naming.NewTable(p.services)
	visited := map[string]bool{}
	var errs []error
	var create func(service *object.Service)
	create = func(service *object.Service) {
		name := service.Spec.Name
		if visited[name] || p.present.Services[name] != nil {
			return
		}
		visited[name] = true

		// A name that the service shares with another stack must not lead here until its owner is back.
		for _, owner := range ownersOfNames(names, service) {
			create(p.services[slices.IndexFunc(p.services, func(other *object.Service) bool { return other.Spec.Name == owner })])
		}

		needed := slices.DeleteFunc(slices.Clone(p.services), func(other *object.Service) bool {
			return !slices.ContainsFunc(dependencies[name], func(d api.Dependency) bool { return d.Service == other.Spec.Name })
		})
		for _, other := range needed {
			create(other)
		}
		// Create the service even if a dependency is not ready in time. AwaitServices reports the failures.
		s.Verdicts.Await(waitCtx, p.meantToRun(needed), nil, 0)

		progress.Stream("Creating service " + name + "\n")
		if err := s.Services.Recreate(ctx, service); err != nil {
			// One service must not keep the others from coming back.
			p.blocked[name] = true
			errs = append(errs, fmt.Errorf("create service %s: %w", name, err))
		}
	}
	for _, service := range p.services {
		create(service)
	}
	return errors.Join(errs...)
}

// ownersOfNames returns the services of other stacks that come before a service in one of its names.
func ownersOfNames(names naming.Table, service *object.Service) (owners []string) {
	for _, name := range object.NamesOf(&service.Spec) {
		meaning := names.Lookup("", []naming.Network{{ID: name.Network}}, name.Name)
		if meaning.Owner.Stack != service.Spec.Labels[api.LabelStack] {
			owners = append(owners, meaning.Chosen.Service)
		}
	}
	return owners
}

// AwaitServices fails unless each restored service that is meant to run is ready in time, and stays so.
func (s *Site) AwaitServices(ctx context.Context, p *Plan) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if unready := s.Verdicts.Await(ctx, p.meantToRun(p.services), nil, await.Monitor); len(unready) > 0 {
		return fmt.Errorf("all is restored, but:\n  %s", strings.Join(await.DescribeUnready(unready), "\n  "))
	}
	return nil
}

func (p *Plan) meantToRun(services []*object.Service) (names []string) {
	for _, service := range services {
		if !service.Stopped && !service.Scheduled() && !p.blocked[service.Spec.Name] {
			names = append(names, service.Spec.Name)
		}
	}
	return names
}
