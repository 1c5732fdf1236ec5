package stack

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// The client of 2bbf4e8 kept a stack's releases, lock and home in configs. They stay as they are, so that it goes on working, until
// a newer one deploys or rolls back that stack. The transaction that does so moves them.
const (
	roleHome = "home"

	labelNumber = "io.minictl.deploy.release"
	labelState  = "io.minictl.deploy.state"
	labelHolder = "io.minictl.deploy.holder"
	labelHome   = "io.minictl.deploy.home"
	labelFolder = "io.minictl.deploy.folder"
)

// roleOf returns the stack that a config serves, and as what.
func roleOf(c *object.Config) (stack, role string) {
	if role = c.Spec.Labels[api.LabelDeploy]; role == roleHome { // it lacks the stack's label, to outlast stack rm
		return strings.TrimSuffix(c.Spec.Name, ".home"), role
	}
	return c.Spec.Labels[api.LabelStack], role
}

// legacy returns the histories that configs hold, by their stack's name: of one, or of all for "".
func (k *Stacks) legacy(ctx context.Context, only string) (map[string]*history, error) {
	configs, err := object.Configs(ctx, k.store(), false)
	if err != nil {
		return nil, err
	}
	return legacyHistories(configs, only)
}

func legacyHistories(configs []*object.Config, only string) (map[string]*history, error) {
	number := func(c *object.Config) int {
		n, _ := strconv.Atoi(c.Spec.Labels[labelNumber]) // a home has none, and so comes first
		return n
	}
	slices.SortFunc(configs, func(a, b *object.Config) int { return cmp.Compare(number(a), number(b)) })

	all := map[string]*history{}
	for _, c := range configs {
		name, role := roleOf(c)
		if role != roleHome && role != api.RoleRelease || only != "" && name != only {
			continue
		}

		h := cmp.Or(all[name], &history{Stack: object.Stack{Stack: api.Stack{Name: name}}, specs: map[int]*api.ReleaseSpec{}})
		all[name], h.ops = h, append(h.ops, dropConfig(c)...)
		if role == roleHome {
			h.StackSite = api.StackSite{Home: c.Spec.Labels[labelHome], Folder: c.Spec.Labels[labelFolder], WritesHome: true}
			continue
		}

		spec, err := object.Unpack[api.ReleaseSpec](c.Spec.Data)
		if err != nil || slices.ContainsFunc(spec.Services, damaged) {
			if only == "" {
				continue
			}
			return nil, fmt.Errorf("read config %s: it is damaged: remove it with minictl config rm", c.Spec.Name)
		}

		r := api.Release{Number: max(number(c), h.last().Number+1), State: api.ReleaseSuperseded, Time: c.Created}
		if c.Spec.Labels[labelState] == "done" {
			r.State, h.specs[r.Number], h.added = api.ReleaseDeployed, spec, append(h.added, r.Number)
		}
		if h.Releases = append(h.Releases, r); spec.Home != "" {
			h.Home, h.Folder = spec.Home, spec.Folder
		}
	}
	return all, nil
}

// damaged reports whether a service has a null where the API has none.
func damaged(s api.ReleaseService) bool {
	c := s.Spec.TaskTemplate.ContainerSpec
	return c == nil || slices.Contains(c.Secrets, nil) || slices.Contains(c.Configs, nil)
}

func dropConfig(c *object.Config) []store.Op {
	return []store.Op{{Key: object.KeyConfig + c.ID, Delete: true}, {Key: object.KeyConfigData + c.ID, Delete: true}}
}

// configsAs returns the configs that have a role: of one stack, or of all for "".
func (k *Stacks) configsAs(ctx context.Context, stack, role string) ([]*object.Config, error) {
	configs, err := object.Configs(ctx, k.store(), false)
	return slices.DeleteFunc(configs, func(c *object.Config) bool {
		name, has := roleOf(c)
		return has != role || stack != "" && name != stack
	}), err
}

func (k *Stacks) dropConfigs(ctx context.Context, stack, role string) (ops []store.Op, err error) {
	configs, err := k.configsAs(ctx, stack, role)
	for _, c := range configs {
		ops = append(ops, dropConfig(c)...)
	}
	return ops, err
}

// lockHolder returns who deploys a stack with the client of 2bbf4e8, or "".
func (k *Stacks) lockHolder(ctx context.Context, stack string) (string, error) {
	locks, err := k.configsAs(ctx, stack, api.RoleLock)
	if len(locks) == 0 {
		return "", err
	}
	return cmp.Or(locks[0].Spec.Labels[labelHolder], "an older minictl"), err
}
