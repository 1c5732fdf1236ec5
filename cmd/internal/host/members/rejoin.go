package members

import (
	"context"
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/rejoin"
)

// ClusterRejoinPlan says what ClusterRejoin would stop, or why it would be refused.
func (ms *Members) ClusterRejoinPlan(ctx context.Context, req api.ClusterRejoinRequest) (plan api.ClusterRejoinPlan, err error) {
	if err := checkRejoin(req); err != nil {
		return plan, err
	}

	here := rejoin.Partition{Self: string(ms.cfg.Cluster.Self().ID), HostName: ms.nodeName}
	if here.Tasks, err = rejoin.Running(ctx, ms.cfg.LocalStore.Store(), false); err != nil {
		return plan, err
	}
	for _, c := range ms.cfg.Containers.All() {
		for _, ep := range c.Status().Endpoints {
			if spec := c.Spec(); ep.OnCluster() && !ep.Edge && !object.IsTaskContainer(spec.Name, spec.Config.Labels) {
				here.Endpoints = append(here.Endpoints, rejoin.Endpoint{Container: spec.Name, NetworkID: ep.NetworkID, Network: ep.NetworkName})
			}
		}
	}

	answer, err := ms.cfg.Recovery.Preview(ctx, req.Token, req.Remote, here.Work())
	if err != nil {
		return plan, ms.explainRejoin(req, fmt.Errorf("rejoin cluster: %w", err))
	}
	return here.Plan(answer), nil
}

// ClusterRejoin gives up this host's partition for another one of its cluster.
func (ms *Members) ClusterRejoin(ctx context.Context, req api.ClusterRejoinRequest) error {
	err := checkRejoin(req)
	switch {
	case err != nil:
	case req.Token != "":
		err = ms.cfg.Recovery.RejoinWithToken(ctx, req.Token, req.Remote)
	default:
		err = ms.cfg.Recovery.Rejoin(ctx, req.Remote)
	}
	if err != nil {
		return ms.explainRejoin(req, err)
	}

	ms.cfg.Leases.Wake()
	ms.cfg.Announcer.RepublishAll()
	return ms.cfg.DataPath.Apply(ctx)
}

func checkRejoin(req api.ClusterRejoinRequest) error {
	if req.Token != "" && req.Remote == "" {
		return apierror.Invalid("a token needs the address of a manager: minictl cluster rejoin --token TOKEN ADDRESS")
	}
	return nil
}

func (ms *Members) explainRejoin(req api.ClusterRejoinRequest, err error) error {
	if req.Token != "" {
		return err
	}
	return ms.cfg.Quorum.View().ExplainRejoin(err)
}

// ClusterDismissDropped takes the services that this host has lost by rejoining out of the status.
func (ms *Members) ClusterDismissDropped(context.Context) error {
	if ms.cfg.Witness {
		return nil
	}
	return ms.cfg.Dropped.Dismiss()
}
