// Package removal is the part of compose down that follows the services: it removes a stack's containers, secrets, configs, networks,
// images and volumes, on all hosts. Package stack defines the terms.
package removal

import (
	"context"
	"errors"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/clusterstate"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

// Networks removes the networks that a stack no longer needs.
type Networks interface {
	// NetworkRemove removes a network, unless the network is in use.
	NetworkRemove(ctx context.Context, ref string) error
}

// Copier takes the last copies of volumes.
type Copier interface {
	VolumeCopy(ctx context.Context, req api.VolumeCopyRequest, progress api.Progress) error
	VolumeCopyStatus(ctx context.Context) ([]api.VolumeCopyStatus, error)
}

// Contents removes secrets and configs, and notes that in their stack's journal.
type Contents interface {
	SecretRemove(ctx context.Context, ref string) error
	ConfigRemove(ctx context.Context, ref string) error
}

// Remover removes what an api.Removal names.
type Remover struct {
	Store    store.Store
	Cluster  clusterstate.Reader
	Networks Networks
	Copier   Copier
	Contents Contents
	Peers    rpc.Sender
	// RemoveStack deletes a stack's records.
	RemoveStack func(ctx context.Context, name string, forgetSite bool) error
}

// Remove carries out a plan's removal, and reports its progress in rollout. save stores that report. Without save, this is a dry run.
// After an interruption there is no outcome yet, and the call has to be repeated.
func (r Remover) Remove(
	ctx context.Context, stack string, plan *planning.RolloutPlan, rollout *api.StackRollout, save func(context.Context) error,
) (failure, interruption error) {
	c := &cleanup{Remover: r, name: stack, plan: plan, isDryRun: save == nil, rollout: rollout, save: save}
	failure = c.run(ctx)
	return failure, errors.Join(c.interruption, ctx.Err())
}
