package compose

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// graph has depends_on by the services' full names.
type graph map[string][]api.Dependency

// graph returns the dependencies of the release that runs, or without one those of the files.
func (p *project) graph(ctx context.Context) (graph, error) {
	g, err := p.cluster.StackDependencies(ctx, p.name)
	if len(g) > 0 || p.model == nil || err != nil {
		return g, err
	}

	g = graph{}
	for name, s := range p.model.Model().AllServices() {
		full := p.model.FullName(name)
		for on, d := range s.DependsOn {
			g[full] = append(g[full], api.Dependency{
				Service: p.model.FullName(on), Condition: api.Condition(d.Condition), Required: d.Required, Restart: d.Restart,
			})
		}
	}
	return g, nil
}

// awaitRollout waits until the cluster has rolled a release out, so that a verb chooses among that release's services. Without
// needsQuorum, it trusts a manager that has none.
func (p *project) awaitRollout(ctx context.Context, needsQuorum bool) error {
	if p.name == "" {
		return p.refresh(ctx)
	}
	readStack := p.cluster.Stack
	if needsQuorum {
		readStack = p.cluster.CurrentStack
	}
	_, err := console.AwaitTurn(ctx, p.c.Err, func() (string, error) {
		if stack, err := readStack(ctx, p.name); !stack.HasActiveRollout() {
			return "", err
		}
		return "the deploy of " + p.name + " to end", nil
	})
	if err != nil {
		return err
	}
	return p.refresh(ctx)
}

// edge returns how a depends on b, or nil.
func (g graph) edge(a, b service) *api.Dependency {
	all := g[a.Service.Spec.Name]
	if i := slices.IndexFunc(all, func(d api.Dependency) bool { return d.Service == b.Service.Spec.Name }); i >= 0 {
		return &all[i]
	}
	return nil
}

// closure adds to some services the others that they bring along, directly or through others.
func closure(some, all []service, brings func(in, other service) bool) []service {
	some = slices.Clone(some)
	for i := 0; i < len(some); i++ {
		for _, other := range all {
			if !other.among(some) && brings(some[i], other) {
				some = append(some, other)
			}
		}
	}
	return some
}
