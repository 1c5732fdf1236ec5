package compose

import (
	"context"
	"sync"

	"github.com/moby/moby/api/types/swarm"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/dial"
)

// From a laptop, each request that waits for another costs a round trip. The verbs that people type all day avoid that.

// commonAPIVersion is one that the daemons of all compatible releases speak.
const commonAPIVersion = "1.51"

// answer is the result of a request that is under way, or nil.
type answer[T any] func() (T, error)

// ask starts a request.
func ask[T any](request func() (T, error)) answer[T] {
	result := sync.OnceValues(request)
	go result() //nolint:errcheck // the caller of the answer gets the error
	return result
}

// or waits for the answer. If there is none, it makes the request.
func (a answer[T]) or(request func() (T, error)) (T, error) {
	if a == nil {
		return request()
	}
	return a()
}

// earlyAnswers are those that a quick verb has asked for all at once. They are never refreshed.
type earlyAnswers struct {
	rollouts answer[[]api.Rollout]
	nodes    answer[[]swarm.Node]
	tasks    answer[[]swarm.Task]
	stack    answer[api.Stack]
}

// quickVerb is verb for one that looks at the cluster only once.
func (g *global) quickVerb(cmd *cobra.Command, do func(ctx context.Context, p *project, args []string) error) *cobra.Command {
	run := g.verb(cmd, do).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx := dial.WithoutHandshakes(cmd.Context())
		cmd.SetContext(ctx)
		g.c.APIVersion = commonAPIVersion

		isGuarded := cmd.Flags().Lookup("confirm") != nil
		g.askEarly(ctx, g.files.Name, isGuarded)
		stored := g.storedVariables(ctx)
		g.files.Stored = func(name string) (api.StackVariables, error) {
			g.askEarly(ctx, name, isGuarded)
			return stored(name)
		}
		return run(cmd, args)
	}
	return cmd
}

// askEarly starts the requests for a project's replicas, as soon as its name is known.
func (g *global) askEarly(ctx context.Context, name string, isGuarded bool) {
	p, err := (&global{c: g.c}).newProject(name, nil)
	if err != nil || g.early.rollouts != nil { // open reports the error
		return
	}
	g.early = earlyAnswers{
		rollouts: ask(func() ([]api.Rollout, error) { return p.cluster.Rollouts(ctx, p.filter()) }),
		nodes:    ask(func() ([]swarm.Node, error) { return p.nodes(ctx) }),
		tasks:    ask(func() ([]swarm.Task, error) { return p.tasks(ctx) }),
	}
	if isGuarded {
		g.early.stack = ask(func() (api.Stack, error) { return p.cluster.Stack(ctx, p.name) })
	}
}
