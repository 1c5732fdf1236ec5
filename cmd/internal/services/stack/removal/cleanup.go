package removal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/runtime/wait"
)

// containerRemovalTimeout is how long hosts get to remove the containers of replicas that have ended.
const containerRemovalTimeout = 30 * time.Second

// cleanup removes what an api.Removal names, once the services are gone. It can be repeated from any point.
type cleanup struct {
	Remover
	name     string
	plan     *planning.RolloutPlan
	isDryRun bool
	// rollout gets the report. save stores it, and is nil in a dry run.
	rollout *api.StackRollout
	save    func(context.Context) error
	// interruption is set once save has failed. The stack may have another leader then, so nothing more is removed.
	interruption error

	state *planning.State
	hosts []swarm.Node // those that run containers and are up, by name
}

// run goes on after most errors, so that one thing that stays does not keep the others.
func (c *cleanup) run(ctx context.Context) error {
	if c.interruption = c.load(ctx); c.interruption != nil {
		return c.interruption
	}
	c.saveReport(ctx)

	oneOffs, err := c.awaitContainers(ctx)
	if err != nil {
		return err
	}
	if err := c.takeLastCopies(ctx); err != nil {
		return err
	}
	if c.plan.Removal.All {
		if err := c.reloadServices(ctx); err != nil {
			return err
		}
		err = errors.Join(c.removeOneOffs(ctx, oneOffs), c.removeSharedObjects(ctx))
	}
	c.removeImages(ctx)
	if c.plan.IsExpiry && (err != nil || len(c.downHosts()) > 0) {
		// The preview's policy stays, so that the leader repeats the removal.
		return errors.Join(err, c.removeVolumes(ctx), errors.New("the preview may have left something behind"))
	}
	return errors.Join(err, c.removeData(ctx))
}

func (c *cleanup) load(ctx context.Context) (err error) {
	if c.state, err = c.Cluster.Load(ctx, c.name); err != nil {
		return err
	}
	slices.SortFunc(c.state.Nodes, func(a, b swarm.Node) int { return cmp.Compare(a.Description.Hostname, b.Description.Hostname) })
	for _, node := range c.state.Nodes {
		if c.state.IsUp(node.ID) && !slices.Contains(c.state.Witnesses, node.ID) {
			c.hosts = append(c.hosts, node)
		}
	}
	return c.Cluster.LoadSecretsAndConfigs(ctx, c.state)
}

// reloadServices comes right before a deletion, because creating a service does not wait for its stack's turn. It fails if the whole stack
// is being removed, and has a service again.
func (c *cleanup) reloadServices(ctx context.Context) error {
	state, err := c.Cluster.Load(ctx, c.name)
	if err != nil {
		return err
	}
	c.state.Services = state.Services

	for _, service := range state.OwnServices() {
		if c.plan.Removal.All && !c.removesService(service) {
			return apierror.Conflict("service %s has been created meanwhile, so the rest of %s stays: to remove both, repeat the command",
				service.Spec.Name, c.name)
		}
	}
	return nil
}

// removesService reports whether a service is one of the plan's, which still exist in a dry run.
func (c *cleanup) removesService(service swarm.Service) bool {
	return slices.ContainsFunc(c.plan.Steps, func(st planning.Step) bool { return st.ID == service.ID })
}

// downHosts returns the names of the hosts that run containers, and cannot be reached.
func (c *cleanup) downHosts() (names []string) {
	for _, node := range c.state.Nodes {
		if !c.state.IsUp(node.ID) && !slices.Contains(c.state.Witnesses, node.ID) {
			names = append(names, node.Description.Hostname)
		}
	}
	return names
}

func (c *cleanup) saveReport(ctx context.Context) {
	if !c.isDryRun && c.interruption == nil {
		c.interruption = c.save(ctx)
	}
}

func (c *cleanup) report(ctx context.Context, subject, text string) {
	c.rollout.Report = append(c.rollout.Report, api.ReportLine{Subject: subject, Text: text})
	c.saveReport(ctx)
}

func (c *cleanup) warn(format string, args ...any) {
	c.rollout.Warnings = xslices.AppendUnique(c.rollout.Warnings, []string{fmt.Sprintf(format, args...)})
}

// remove removes one thing, unless this is a dry run, and reports that.
func (c *cleanup) remove(ctx context.Context, subject string, do func() error) error {
	if c.interruption != nil {
		return c.interruption
	}
	if !c.isDryRun {
		if err := do(); err != nil && !errdefs.IsNotFound(err) {
			return fmt.Errorf("%s stays: %w", subject, err)
		}
	}
	c.report(ctx, subject, "Removed")
	return nil
}

func (c *cleanup) removeOn(ctx context.Context, host swarm.Node, req hostRemoval) error {
	req.Confirmed = c.plan.Requester.Confirmed
	_, err := callRemove.Do(ctx, c.Peers, cluster.NodeID(host.ID), req)
	return err
}

// askHosts makes a call on all hosts that are up, at once. The responses are in the order of c.hosts.
func askHosts[Req, Resp any](ctx context.Context, c *cleanup, call rpc.Call[Req, Resp], req Req) ([]Resp, error) {
	responses, errs := make([]Resp, len(c.hosts)), make([]error, len(c.hosts))
	var calls sync.WaitGroup
	for i, host := range c.hosts {
		calls.Go(func() {
			if responses[i], errs[i] = call.Do(ctx, c.Peers, cluster.NodeID(host.ID), req); errs[i] != nil {
				errs[i] = fmt.Errorf("on %s: %w", host.Description.Hostname, errs[i])
			}
		})
	}
	calls.Wait()
	return responses, errors.Join(errs...)
}

// awaitContainers waits until the hosts have removed the containers of the services that are gone, which hold their volumes and images.
// It returns the containers that stay, in the order of c.hosts.
func (c *cleanup) awaitContainers(ctx context.Context) ([][]hostContainer, error) {
	isLeftOver := func(container hostContainer) bool {
		hasService := slices.ContainsFunc(c.state.Services, func(service swarm.Service) bool { return service.ID == container.Service })
		return container.Service != "" && !hasService
	}

	backoff := wait.Backoff{Min: 10 * time.Millisecond, Max: records.TurnPollInterval}
	for began := time.Now(); ; {
		byHost, err := askHosts(ctx, c, callContainers, c.name)
		areGone := err == nil && !slices.ContainsFunc(slices.Concat(byHost...), isLeftOver)
		// After the timeout, whatever they hold says so when it is removed.
		if areGone || c.isDryRun || time.Since(began) > containerRemovalTimeout {
			return byHost, err
		}
		if !backoff.Sleep(ctx) {
			return nil, ctx.Err()
		}
		if err != nil { // a host may have gone down, as the leader that began this removal
			c.hosts = nil
			if c.interruption = c.load(ctx); c.interruption != nil {
				return nil, c.interruption
			}
		}
	}
}

// removeOneOffs removes the containers of compose run if that is asked for. As in compose they stay otherwise, and may keep networks and
// volumes from being removed.
func (c *cleanup) removeOneOffs(ctx context.Context, byHost [][]hostContainer) error {
	var errs []error
	for i, host := range c.hosts {
		for _, container := range byHost[i] {
			subject := "Container " + container.Name + " on " + host.Description.Hostname
			switch {
			case !container.OneOff:
			case c.plan.Removal.OneOffs:
				// compose down -v deletes only the volumes that it has named to the user.
				req := hostRemoval{Container: container.ID, WithVolumes: c.plan.IsExpiry}
				errs = append(errs, c.remove(ctx, subject, func() error { return c.removeOn(ctx, host, req) }))
			default:
				c.warn("%s is from compose run, and stays: --remove-orphans removes it", subject)
			}
		}
	}
	return errors.Join(errs...)
}

// removeSharedObjects removes the stack's secrets, configs, networks and schedules of copies.
func (c *cleanup) removeSharedObjects(ctx context.Context) error {
	// Nobody watches an expiry, so it spares what a user has created, and what another stack's service uses or can roll back to.
	garbage := planning.FindGarbage(c.state, records.NewHistory(c.name))
	unused := slices.Concat(garbage.Secrets, garbage.Configs, garbage.Networks)
	isRemoved := func(id string, labels map[string]string) bool {
		return c.state.Owns(labels) && (!c.plan.IsExpiry || slices.Contains(unused, id))
	}

	var errs []error
	for _, secret := range c.state.Secrets {
		if isRemoved(secret.ID, secret.Labels) {
			remove := func() error { return c.Contents.SecretRemove(ctx, secret.ID) }
			errs = append(errs, c.removeUnlessUsed(ctx, "Secret", planning.ObjectRef{Kind: planning.KindSecret, Name: secret.Name}, remove))
		}
	}
	for _, config := range c.state.Configs {
		if isRemoved(config.ID, config.Labels) {
			remove := func() error { return c.Contents.ConfigRemove(ctx, config.ID) }
			errs = append(errs, c.removeUnlessUsed(ctx, "Config", planning.ObjectRef{Kind: planning.KindConfig, Name: config.Name}, remove))
		}
	}
	for _, network := range c.state.Networks {
		if isRemoved(network.ID, network.Spec.Labels) {
			remove := func() error { return c.Networks.NetworkRemove(ctx, network.ID) }
			errs = append(errs, c.removeUnlessUsed(ctx, "Network", planning.ObjectRef{Kind: planning.KindNetwork, Name: network.Spec.Name}, remove))
		}
	}

	schedules, err := c.Cluster.Schedules(ctx)
	for _, sched := range schedules.OfStack(c.name) {
		errs = append(errs, c.remove(ctx, "Schedule of copies for "+sched.Volume, func() error {
			_, err := c.Store.Txn(ctx, store.Txn{Then: []store.Op{{Key: object.KeySchedule + sched.Volume, Delete: true}}})
			return err
		}))
	}
	return errors.Join(append(errs, err)...)
}

// removeUnlessUsed removes a secret, a config or a network, or reports for whom it stays.
func (c *cleanup) removeUnlessUsed(ctx context.Context, noun string, ref planning.ObjectRef, do func() error) error {
	subject := noun + " " + ref.Name
	if users := c.state.OthersReferringTo(ref); len(users) > 0 {
		c.report(ctx, subject, "Kept: used by "+strings.Join(users, ", "))
		return nil
	}

	// The next deploy would create the network again, open to all.
	if c.hasHubs(ref) && !c.plan.IsExpiry {
		c.report(ctx, subject, "Kept: has hubs")
		c.warn("network %s stays, so that its hubs outlast the next deploy. To remove it: minictl network rm %[1]s", ref.Name)
		return nil
	}

	err := c.remove(ctx, subject, do)
	// Nobody reads an expiry's report, so an expiry fails and is repeated.
	if apierror.DetailOf(err).Code == api.CodeNetworkInUse && !c.plan.IsExpiry {
		c.report(ctx, subject, "Kept: used by a container")
		c.warn("%v", err) // it names the container
		return nil
	}
	return err
}

// hasHubs reports whether an object is a network with hubs.
func (c *cleanup) hasHubs(ref planning.ObjectRef) bool {
	return ref.Kind == planning.KindNetwork && slices.ContainsFunc(c.state.Networks, func(n object.Network) bool {
		return n.Spec.Name == ref.Name && len(n.Hubs) > 0
	})
}

// removeImages is --rmi. An image that something else uses stays, with a warning.
func (c *cleanup) removeImages(ctx context.Context) {
	if len(c.plan.Removal.Images) == 0 {
		return
	}
	for _, name := range c.downHosts() {
		c.warn("%s is down: it keeps its images", name)
	}

	for _, host := range c.hosts {
		for _, ref := range c.plan.Removal.Images {
			if c.removeOn(ctx, host, hostRemoval{Image: ref, DryRun: true}) != nil {
				continue // the host lacks the image
			}
			subject := "Image " + api.ShortImage(ref) + " on " + host.Description.Hostname
			if err := c.remove(ctx, subject, func() error { return c.removeOn(ctx, host, hostRemoval{Image: ref}) }); err != nil {
				c.warn("%v", err)
			}
		}
	}
}
