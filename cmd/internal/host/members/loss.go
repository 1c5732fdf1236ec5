package members

import (
	"context"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// checkLastHost refuses to let the last host leave with objects that users have created. An external store keeps them.
func (ms *Members) checkLastHost(ctx context.Context) error {
	if len(ms.cfg.Cluster.Members()) > 1 || ms.cfg.Cluster.ExternalStore() != "" {
		return nil
	}

	objects, err := ms.cfg.LocalStore.Kinds().Contents(ctx, ms.cfg.LocalStore.Store())
	objects = slices.DeleteFunc(objects, func(o kinds.Object) bool { return o.Ingress })
	if err != nil || len(objects) == 0 {
		return err
	}

	what, commands := kinds.Describe(objects)
	return apierror.New(errdefs.ErrFailedPrecondition, "this host is the last one of its cluster, whose %s would be lost: "+
		"run `%s` first, or leave with --force, which removes them and stops their containers", what, commands)
}

// checkNoData refuses to part with a host whose volumes replicas are bound to, since they could run nowhere else. A global
// service's replica goes with its host.
func (ms *Members) checkNoData(ctx context.Context, n cluster.Node) error {
	bindings, err := object.Bindings(ctx, ms.cfg.LocalStore.Store(), false)
	if err != nil {
		return err
	}

	services, err := object.Services(ctx, ms.cfg.LocalStore.Store(), false)
	if err != nil {
		return err
	}

	bindings = slices.DeleteFunc(bindings, func(b *object.Binding) bool {
		deployed := slices.ContainsFunc(services, func(s *object.Service) bool { return s.Spec.Name == b.Service })
		return !deployed || b.Node != string(n.ID) || b.ID == "" || b.Global != ""
	})
	if len(bindings) == 0 {
		return nil
	}

	var stranded []string
	for _, b := range bindings {
		stranded = append(stranded, b.String()+" (volume "+b.Volume+")")
	}

	where := ""
	if ms.cfg.Cluster.Self().IsWorker() {
		where = " on a manager"
	}
	return apierror.New(errdefs.ErrFailedPrecondition, "%s has the data of %s: move it with `minictl volume move %s HOST`%s "+
		"while that host is up, or use --force, after which these replicas wait for `minictl service bind`, or for "+
		"`minictl volume restore %[3]s` if it has a copy",
		n.Name, strings.Join(stranded, ", "), bindings[0].Volume, where)
}
