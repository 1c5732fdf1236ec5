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
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// The client of protocol 3 keeps a stack's state in Swarm configs: one for each release, one as a lock, and
// one for the stack's home, the host with the project's files. The label api.LabelDeploy gives each config's role.
//
// This file reads those configs. They stay as they are, so that the old client keeps working, until a newer client
// deploys or rolls back the stack. The transaction that stores the new release also moves the history out of the configs.
//
// A release is one numbered version of a stack's services. A stack's history lists its releases.

// roleHome is the role of the config that records a stack's home.
const roleHome = "home"

// The labels of the old client's configs.
const (
	labelNumber = "io.minictl.deploy.release" // a release's number
	labelState  = "io.minictl.deploy.state"   // "done" if a release has succeeded
	labelHolder = "io.minictl.deploy.holder"  // who holds the lock
	labelHome   = "io.minictl.deploy.home"    // the home's host name
	labelFolder = "io.minictl.deploy.folder"  // the project's folder on the home
)

// allStacks, in place of a stack's name, selects every stack.
const allStacks = ""

// legacyRole returns the stack that a config belongs to, and the config's role.
func legacyRole(config *object.Config) (stackName, role string) {
	role = config.Spec.Labels[api.LabelDeploy]
	if role == roleHome {
		// This config lacks the stack's label, so that `stack rm` does not remove it.
		return strings.TrimSuffix(config.Spec.Name, ".home"), role
	}
	return config.Spec.Labels[api.LabelStack], role
}

// legacyReleaseNumber returns the number of the release in a config, or 0 if the config holds no release.
func legacyReleaseNumber(config *object.Config) int {
	number, _ := strconv.Atoi(config.Spec.Labels[labelNumber])
	return number
}

// loadLegacyHistories reads the cluster's configs, and converts them with legacyHistories.
func (s *Stacks) loadLegacyHistories(ctx context.Context, stackName string) (map[string]*history, error) {
	configs, err := object.Configs(ctx, s.store(), store.ReadLocal)
	if err != nil {
		return nil, err
	}
	return legacyHistories(configs, stackName)
}

// legacyHistories converts the configs of the named stack, or of allStacks, to histories by stack name. Saving such a
// history deletes the configs that it was made from.
func legacyHistories(configs []*object.Config, stackName string) (map[string]*history, error) {
	// The home's config has no number, and so comes before the releases, which may override it.
	slices.SortFunc(configs, func(a, b *object.Config) int { return cmp.Compare(legacyReleaseNumber(a), legacyReleaseNumber(b)) })

	histories := map[string]*history{}
	for _, config := range configs {
		owner, role := legacyRole(config)
		isHistory := role == roleHome || role == api.RoleRelease
		isSelected := stackName == allStacks || owner == stackName
		if !isHistory || !isSelected {
			continue
		}

		if histories[owner] == nil {
			histories[owner] = newHistory(owner)
		}
		h := histories[owner]
		h.pendingOps = append(h.pendingOps, deleteConfigOps(config)...)

		if role == roleHome {
			labels := config.Spec.Labels
			h.StackSite = api.StackSite{Home: labels[labelHome], Folder: labels[labelFolder], WritesHostPaths: true}
			continue
		}

		// One damaged release must not break the list of all stacks.
		if err := h.addLegacyRelease(config); err != nil && stackName != allStacks {
			return nil, err
		}
	}
	return histories, nil
}

// addLegacyRelease decodes the release in a config, and appends it to the history.
func (h *history) addLegacyRelease(config *object.Config) error {
	spec, err := object.Unpack[api.ReleaseSpec](config.Spec.Data)
	if err != nil || slices.ContainsFunc(spec.Services, isMalformed) {
		return fmt.Errorf("read config %s: it is damaged: remove it with minictl config rm", config.Spec.Name)
	}

	number := max(legacyReleaseNumber(config), h.latestRelease().Number+1)
	release := api.Release{Number: number, State: api.ReleaseSuperseded, Time: config.Created}
	if config.Spec.Labels[labelState] == "done" {
		release.State = api.ReleaseDeployed
		h.setSpec(number, spec)
	}
	h.Releases = append(h.Releases, release)

	if spec.Home != "" {
		h.Home = spec.Home
		h.Folder = spec.Folder
	}
	return nil
}

// deleteConfigOps returns the store operations that delete a config and its content.
func deleteConfigOps(config *object.Config) []store.Op {
	return []store.Op{
		{Key: object.KeyConfig + config.ID, Delete: true},
		{Key: object.KeyConfigData + config.ID, Delete: true},
	}
}

// loadLegacyConfigs returns the configs that have the given role in the named stack, or in allStacks.
func (s *Stacks) loadLegacyConfigs(ctx context.Context, stackName, role string) ([]*object.Config, error) {
	configs, err := object.Configs(ctx, s.store(), store.ReadLocal)
	if err != nil {
		return nil, err
	}
	return xslices.Filter(configs, func(config *object.Config) bool {
		owner, configRole := legacyRole(config)
		return configRole == role && (stackName == allStacks || owner == stackName)
	}), nil
}

// legacyLockHolder returns who is deploying a stack with the old client, or "" if nobody is.
func (s *Stacks) legacyLockHolder(ctx context.Context, stackName string) (string, error) {
	locks, err := s.loadLegacyConfigs(ctx, stackName, api.RoleLock)
	if err != nil || len(locks) == 0 {
		return "", err
	}
	return cmp.Or(locks[0].Spec.Labels[labelHolder], "an older minictl"), nil
}
