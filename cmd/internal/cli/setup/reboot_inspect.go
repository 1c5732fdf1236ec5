package setup

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
	"github.com/minictl/minictl/runtime/wait"
)

//go:embed reboot.sh
var rebootSteps string

const (
	labelTaskID = "com.docker.swarm.task.id"

	// loginPause keeps the attempts to log in below the six in 30 seconds at which `ufw limit ssh` locks a client out.
	loginPause = 7 * time.Second
)

var errNotRebooted = errors.New("when it last answered, it had not rebooted")

// inspect finds out what a reboot of the host would affect now.
func (r *reboot) inspect(ctx context.Context, member plan.Member) (target plan.Reboot, err error) {
	ctx, cancel := context.WithTimeout(ctx, statusLimit)
	defer cancel()

	target.Member = member
	h := r.hosts[member.Node.ID]
	if target.Boot, err = h.boot(ctx); err != nil {
		return target, err
	}
	ownBootID, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // a client on another system has none
	target.RunsClient = target.Boot.ID == strings.TrimSpace(string(ownBootID))

	if target.Containers, err = h.containers(ctx); err != nil {
		return target, err
	}
	if r.clustered {
		if target.Evacuation, err = r.cluster.Evacuation(ctx, member.Node.ID); err != nil {
			return target, err
		}
	}
	if r.force {
		target.PeerNodes = nil // --force does not wait for a database's members
	}

	if backups, err := r.cluster.BackupStatus(ctx); err == nil && backups.Running { // it fails unless backups are set up
		target.Busy = append(target.Busy, "the off-site backup")
	}
	if installer := target.Boot.Installer; installer != "" {
		target.Busy = append(target.Busy, "the installation by "+installer)
	}
	if inhibitor := target.Boot.Inhibitor; inhibitor != "" {
		target.Busy = append(target.Busy, "the shutdown lock of "+inhibitor)
	}
	return target, nil
}

// checkPeers refuses a reboot while another host of the same quorum, the cluster's or a database's, is shutting down, as after
// an interrupted run. The cluster goes on hearing such a host for a while, so only the host itself can tell.
func (r *reboot) checkPeers(ctx context.Context, st api.ClusterStatus, targets ...plan.Reboot) error {
	for _, other := range st.Nodes {
		role := plan.PeerRole(other, targets)
		if role == "" {
			continue
		}

		boot, err := r.bootOf(ctx, st, other)
		if boot.Stopping {
			return fmt.Errorf("the %s %s is shutting down, so rebooting another may cost their quorum: wait until it is back", role, other.Name)
		}
		if err != nil && !r.force {
			return fmt.Errorf("cannot tell whether the %s %s is shutting down: %w\n"+
				"    Name its login with --ssh %[2]s=ssh://USER@HOST, or add --force", role, other.Name, err)
		}
	}
	return nil
}

// bootOf logs in to a node if need be, and describes its boot.
func (r *reboot) bootOf(ctx context.Context, st api.ClusterStatus, n api.ClusterNodeStatus) (plan.Boot, error) {
	if r.hosts[n.ID] == nil {
		if _, err := r.visit(ctx, st, n); err != nil {
			return plan.Boot{}, err
		}
	}

	h := r.hosts[n.ID]
	if h.Status == nil || h.Status.Self != n.ID {
		h.close()
		delete(r.hosts, n.ID)
		return plan.Boot{}, fmt.Errorf("its daemon does not answer at %s", h.Login)
	}
	return h.boot(ctx)
}

// health asks the host through its own login, and the cluster through the current context.
func (r *reboot) health(ctx context.Context, member plan.Member) (health plan.Health, err error) {
	h := r.hosts[member.Node.ID]
	if health.Own, health.Seen, err = r.statuses(ctx, h); err != nil {
		return health, err
	}

	ctx, cancel := context.WithTimeout(ctx, statusLimit)
	defer cancel()
	if r.clustered {
		tasks, err := r.docker.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("node", member.Node.ID)})
		if err != nil {
			return health, err
		}
		health.Tasks = tasks.Items
		if health.Rollouts, err = r.cluster.Rollouts(ctx, nil); err != nil {
			return health, err
		}
	}
	health.Containers, err = h.containers(ctx)
	return health, err
}

func (h *host) boot(ctx context.Context) (plan.Boot, error) {
	out, err := h.session.Script(ctx, rebootSteps, "describe", h.Unit())
	if err != nil {
		return plan.Boot{}, err
	}
	return plan.ParseBoot(out)
}

// awaitBoot waits until the host has another boot ID. That it answers proves nothing, as it may not have gone down yet.
func (h *host) awaitBoot(ctx context.Context, old plan.Boot, limit time.Duration) (plan.Boot, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	var lastErr error
	for wait.Sleep(ctx, loginPause) {
		boot, err := h.boot(ctx)
		switch {
		case err == nil && boot.ID != old.ID:
			return boot, nil
		case err == nil:
			lastErr = errNotRebooted
		case ctx.Err() == nil:
			lastErr = err
		}
	}
	return plan.Boot{}, fmt.Errorf("it has not returned within %s: %w", limit, cmp.Or(lastErr, errors.New("ssh gets no answer")))
}

// containers lists the host's running containers.
func (h *host) containers(ctx context.Context) (running []plan.Container, err error) {
	if h.Status == nil || plan.Witness(plan.Self(*h.Status)) {
		return nil, nil
	}
	list, err := h.docker.ContainerList(ctx, client.ContainerListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list its containers: %w", err)
	}

	for _, item := range list.Items {
		if item.Labels[api.LabelEdgeProxy] != "" { // the daemon starts a new proxy by itself
			continue
		}
		found, err := h.docker.ContainerInspect(ctx, item.ID, client.ContainerInspectOptions{})
		if errdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("inspect its containers: %w", err)
		}

		c := found.Container
		if c.State == nil || c.HostConfig == nil {
			return nil, errors.New("inspect its containers: the answer is incomplete")
		}
		isHealthy := c.State.Health == nil || c.State.Health.Status == container.Healthy
		running = append(running, plan.Container{
			ID:         c.ID,
			Name:       strings.TrimPrefix(c.Name, "/"),
			IsReplica:  item.Labels[labelTaskID] != "",
			Ready:      c.State.Running && !c.State.Restarting && isHealthy,
			Policy:     c.HostConfig.RestartPolicy,
			AutoRemove: c.HostConfig.AutoRemove,
		})
	}
	return running, nil
}
