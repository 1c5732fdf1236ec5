package system

import (
	"context"

	"github.com/moby/moby/client"
)

// swarmKinds returns the types of services and of what belongs to them.
func swarmKinds(ctx context.Context, cl *client.Client) []kind {
	return []kind{
		{"service", func(ref string) (any, []byte, error) {
			r, err := cl.ServiceInspect(ctx, ref, client.ServiceInspectOptions{InsertDefaults: true})
			return r.Service, r.Raw, err
		}},
		{"task", func(ref string) (any, []byte, error) {
			r, err := cl.TaskInspect(ctx, ref, client.TaskInspectOptions{})
			return r.Task, r.Raw, err
		}},
		{"secret", func(ref string) (any, []byte, error) {
			r, err := cl.SecretInspect(ctx, ref, client.SecretInspectOptions{})
			return r.Secret, r.Raw, err
		}},
		{"config", func(ref string) (any, []byte, error) {
			r, err := cl.ConfigInspect(ctx, ref, client.ConfigInspectOptions{})
			return r.Config, r.Raw, err
		}},
	}
}
