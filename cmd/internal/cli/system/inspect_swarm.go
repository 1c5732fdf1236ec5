package system

import (
	"context"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/cli/inspect"
)

// swarmKinds returns the types of services and of what belongs to them.
func swarmKinds(ctx context.Context, cl *client.Client) []kind {
	return []kind{
		{"service", inspect.Concurrently(func(ref string) (any, []byte, error) {
			r, err := cl.ServiceInspect(ctx, ref, client.ServiceInspectOptions{InsertDefaults: true})
			return r.Service, r.Raw, err
		})},
		{"task", inspect.Concurrently(func(ref string) (any, []byte, error) {
			r, err := cl.TaskInspect(ctx, ref, client.TaskInspectOptions{})
			return r.Task, r.Raw, err
		})},
		{"secret", inspect.Concurrently(func(ref string) (any, []byte, error) {
			r, err := cl.SecretInspect(ctx, ref, client.SecretInspectOptions{})
			return r.Secret, r.Raw, err
		})},
		{"config", inspect.Concurrently(func(ref string) (any, []byte, error) {
			r, err := cl.ConfigInspect(ctx, ref, client.ConfigInspectOptions{})
			return r.Config, r.Raw, err
		})},
	}
}
