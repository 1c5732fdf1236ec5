package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

// enter makes the host a member, and remembers the way to it.
func (a *addition) enter(ctx context.Context) error {
	err := a.enterOnce(ctx)
	if err != nil && a.plan.Entry == plan.Join && a.cureEntry(ctx) {
		err = a.enterOnce(ctx)
	}
	return err
}

// enterOnce is not interrupted, so that no member is left that the user does not know of. The daemon undoes what fails.
func (a *addition) enterOnce(ctx context.Context) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), startLimit)
	defer cancel()

	var failure error
	switch a.plan.Entry {
	case plan.Init:
		failure = a.init(ctx)
	case plan.Join:
		failure = a.join(ctx)
	case plan.Stay:
		say(a.c, "%s is a member already.", a.plan.Name)
	}

	// The answer may be all that was lost.
	st, err := a.host.status(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("ask %s whether it is a member: %w\nRepeat this command to find out", a.plan.Name, errors.Join(failure, err))
	case !plan.Clustered(&st) && errors.Is(failure, errUnanswered):
		return fmt.Errorf("add %s: %w\nIt may still be entering a cluster. Repeat this command to find out", a.plan.Name, failure)
	case !plan.Clustered(&st):
		return fmt.Errorf("add %s: %s\nminictl is installed there, and in no cluster. Repeat this command when that is mended",
			a.plan.Name, a.c.Explain(cmp.Or(failure, errors.New("it has just left the cluster"))))
	case failure != nil:
		a.c.Warn([]string{fmt.Sprintf("%s is a member, in spite of this: %v", a.plan.Name, failure)})
	}

	a.host.Status = &st
	if err := a.label(ctx); err != nil {
		a.c.Warn([]string{fmt.Sprintf("the cluster does not know the host's ssh address, until you repeat this command: %v", err)})
	}
	return a.makeContext(ctx)
}

// errUnanswered marks an init or a join whose end is unknown: a daemon goes on after it has lost its client.
var errUnanswered = errors.New("its daemon did not answer")

func entryError(err error) error {
	if clusterapi.Answered(err) {
		return err
	}
	return fmt.Errorf("%w: %w", errUnanswered, err)
}

func (a *addition) init(ctx context.Context) error {
	res, err := a.host.cluster.Init(ctx, api.ClusterInitRequest{
		AdvertiseAddr: a.plan.Advertise, Encrypt: &a.plan.Encrypt, AddrPools: a.plan.AddrPools, AddrPoolBits: a.o.AddrPoolBits,
	})
	if err != nil {
		return entryError(err)
	}

	say(a.c, "%s started %s. %s", res.NodeName, a.plan.NewCluster(), res.Notice)
	a.c.Warn(res.Warnings)
	return nil
}

// join hands the token over in the body of a request, so it is in no command line and no file.
func (a *addition) join(ctx context.Context) error {
	role := swarm.NodeRole(a.plan.Role)
	token, err := clusterapi.New(a.manager).Token(ctx, role, false)
	if err != nil {
		return err
	}

	a.entrance = token.JoinCommand[strings.LastIndexByte(token.JoinCommand, ' ')+1:]
	say(a.c, "Joining the cluster at %s", a.entrance)
	res, err := a.host.cluster.Join(ctx, api.ClusterJoinRequest{
		Token: token.Token, Remote: a.entrance, AdvertiseAddr: a.plan.Advertise, DialOut: a.o.DialOut,
	})
	if err != nil {
		return entryError(err)
	}

	say(a.c, "%s joined the cluster as a %s. %s", res.NodeName, a.plan.Role, res.Notice)
	if a.plan.Role == api.RoleWorker {
		say(a.c, "It answers for no route, and gets no site's key. To change that: %s", api.ServeCommand(res.NodeName))
	}
	a.c.Warn(res.Warnings)
	return nil
}

// label keeps the host's ssh address in the cluster, where cluster upgrade finds it from any client.
func (a *addition) label(ctx context.Context) error {
	res, err := a.manager.NodeInspect(ctx, a.host.Status.Self, client.NodeInspectOptions{})
	if err != nil || res.Node.Spec.Labels[api.LabelSSH] == a.host.Login {
		return err
	}

	spec := res.Node.Spec
	spec.Labels = map[string]string{}
	maps.Copy(spec.Labels, res.Node.Spec.Labels)
	spec.Labels[api.LabelSSH] = a.host.Login

	_, err = a.manager.NodeUpdate(ctx, res.Node.ID, client.NodeUpdateOptions{Version: res.Node.Version, Spec: spec})
	return err
}
