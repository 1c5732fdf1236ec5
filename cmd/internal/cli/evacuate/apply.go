package evacuate

import (
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/await"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/dnsrecords"
	"github.com/minictl/minictl/cmd/internal/cli/route"
	"github.com/minictl/minictl/cmd/internal/cli/volume"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
)

// startTimeout is how long the command waits for the services. A database has to replay its log first.
const startTimeout = 3 * time.Minute

// apply carries out the plan. It continues after a failure, so that one volume does not block the recovery of others.
// Failures are collected in e.obstacles, the list of what stays behind.
func (e *evacuation) apply(ctx context.Context) error {
	if err := e.awaitRuns(ctx); err != nil {
		return err
	}

	var moved []string
	for _, g := range e.groups {
		if err := e.applyGroup(ctx, g); err != nil {
			e.addObstacle(g.String(), err)
			continue
		}
		// A volume that starts empty may have held the files of a relative bind mount, such as ./data. Only a deploy
		// brings those back, so do not wait for these services.
		if g.HasProjectFiles && len(g.empty) > 0 {
			e.obstacles = append(e.obstacles, strings.Join(g.Replicas, ", ")+": to send the project's files again, run minictl deploy")
			continue
		}
		moved = append(moved, g.services()...)
	}

	if !e.leavesOtherServices() {
		if _, err := e.cluster.StackRelocate(ctx, api.RelocationRequest{From: e.host, To: e.successor}); err != nil {
			e.addObstacle("the services without volumes", err)
		}
	}
	if e.leavesOtherServices() {
		e.obstacles = append(e.obstacles, otherServicesStay)
	} else if e.isUp {
		if err := e.drain(ctx); err != nil {
			e.addObstacle("drain", err)
		}
	}
	// Only a drained host gets no further copies.
	if !e.isUp || len(e.obstacles) == 0 {
		e.handOverCopies(ctx)
	}
	// The drain has taken the host out of DNS, but it must not be switched off while visitors still have its address.
	if e.isUp && len(e.obstacles) == 0 {
		if err := e.leaveDNS(ctx); err != nil {
			e.addObstacle("its visitors", err)
		}
	}
	return e.report(ctx, moved)
}

const otherServicesStay = "all services without volumes stay too, and the host is not drained, until you repeat the command without those obstacles"

// leavesOtherServices reports whether the services without volumes stay on the host, because they may need something that stays.
func (e *evacuation) leavesOtherServices() bool { return e.isUp && len(e.obstacles) > 0 }

// applyGroup handles a group: volumes that must stay together on one host. It moves them if the evacuated host is up.
// Otherwise it restores them from earlier copies or backups, and lets the replicas start with empty volumes where no
// copy exists (g.empty).
func (e *evacuation) applyGroup(ctx context.Context, g group) error {
	if e.isUp {
		return e.moveGroup(ctx, g)
	}
	if found, err := e.docker.NodeInspect(ctx, e.host, client.NodeInspectOptions{}); err == nil && found.Node.Status.State == swarm.NodeStateReady {
		return fmt.Errorf("%s is back with its data: to move that, repeat the command", e.host)
	}

	for _, r := range g.restores {
		if err := e.applyRestore(ctx, r); err != nil {
			return err
		}
	}

	if len(g.empty) == 0 {
		return e.bind(ctx, g.WithoutVolumes, api.BindRequest{Node: g.to})
	}
	// A replica is tied to the host that has its volumes. Bind ties it to the new host, although volumes are missing
	// there.
	return e.bind(ctx, g.Replicas, api.BindRequest{Node: g.to, Empty: true})
}

// moveGroup takes a group off a host that is up. The replicas with volumes follow them, and the others are bound to the new host.
func (e *evacuation) moveGroup(ctx context.Context, g group) error {
	if len(g.Volumes) > 0 {
		if err := e.follow(e.cluster.VolumeMove(ctx, api.VolumeMoveRequest{Volumes: g.Volumes, From: e.host, To: g.to})); err != nil {
			return err
		}
	}
	return e.bind(ctx, g.WithoutVolumes, api.BindRequest{Node: g.to})
}

// bind sends req for each of the named replicas.
func (e *evacuation) bind(ctx context.Context, replicas []string, req api.BindRequest) error {
	for _, replica := range replicas {
		service, slot := splitReplica(replica)
		req.Slot = slot
		if _, err := e.cluster.Bind(ctx, service, req); err != nil {
			return err
		}
	}
	return nil
}

// splitReplica splits a replica's name, such as db.1.
func splitReplica(name string) (service string, slot int) {
	suffix := path.Ext(name)
	slot, _ = strconv.Atoi(strings.TrimPrefix(suffix, "."))
	return strings.TrimSuffix(name, suffix), slot
}

// follow prints the progress of a move or a restore until it ends.
func (e *evacuation) follow(progress io.ReadCloser, err error) error {
	if err != nil {
		return err
	}
	return volume.Follow(e.console, progress, "repeat the command")
}

// report waits for the services, and prints how their public URLs respond. It fails if the evacuation is incomplete.
func (e *evacuation) report(ctx context.Context, moved []string) error {
	services, err := e.docker.ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		return err
	}
	tasks, err := e.docker.TaskList(ctx, client.TaskListOptions{})
	if err != nil {
		return err
	}

	fmt.Fprintln(e.console.Out, "Waiting for the services to run")
	poller := clusterapi.NewPoller(e.docker)
	verdicts := await.Source(poller.Verdicts)
	earlier, err := verdicts.CountExits(ctx)
	if err != nil {
		return err
	}
	waitCtx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	awaited := e.servicesToAwait(services.Items, tasks.Items, moved)
	// Wait until the services' state has been settled for StablePeriod, and ignore the tasks that have failed already.
	unready := verdicts.Await(waitCtx, awaited, earlier, await.Monitor)
	e.obstacles = append(e.obstacles, await.DescribeUnready(unready)...)

	if len(e.obstacles) == 0 {
		e.checkResult(ctx)
	}
	if e.isUp {
		fmt.Fprintf(e.console.Out, "Containers and volumes that belong to no service were not moved. Before you erase the host, look for them:\n"+
			"    minictl --node %s ps -a\n    minictl --node %[1]s volume ls\n", e.host)
		// The status is an error if backups are not set up.
		if backups, err := e.cluster.BackupStatus(ctx); err == nil {
			fmt.Fprint(e.console.Out, describeRepositoryOn(e.host, backups))
		}
	}
	if len(e.obstacles) == 0 && e.nodeID != "" && !e.isUp { // nodeID is empty if the host has been removed already
		fmt.Fprintf(e.console.Out, "Take its address out of your DNS records, and remove it:\n    minictl node rm %s\n", e.host)
	}

	var specs []swarm.ServiceSpec
	for _, service := range services.Items {
		specs = append(specs, service.Spec)
	}
	fmt.Fprint(e.console.Out, route.Visitors(ctx, poller, specs))
	if len(e.obstacles) > 0 {
		return e.unfinished()
	}
	return nil
}

// describeRepositoryOn returns a warning if the backups' repository is a directory of a host, and otherwise "".
func describeRepositoryOn(host string, backups api.BackupStatus) string {
	if backups.Host != host || !path.IsAbs(strings.TrimPrefix(backups.Repository, "local:")) {
		return ""
	}
	return fmt.Sprintf("The backups stay in %s on %s, and end when that host leaves. Once another manager has the directory, run there:\n"+
		"    minictl backup init %s --password-file FILE\n", backups.Repository, host, shellword.Quote(backups.Repository))
}

// checkResult looks again at what the host has, and says that no service needs it if that is so.
func (e *evacuation) checkResult(ctx context.Context) {
	if e.isUp {
		bound, err := e.cluster.NodeVolumes(ctx, e.host)
		if err != nil {
			e.addObstacle("its volumes", err)
		}
		for _, g := range bound {
			e.obstacles = append(e.obstacles, group{BoundVolumes: g}.String()+": replicas are bound there: repeat the command")
		}
	}

	stillCopied := e.checkCopies(ctx)
	switch {
	case len(e.obstacles) > 0:
	case len(stillCopied) > 0:
		fmt.Fprintf(e.console.Out, "No service runs on %s any more. It goes on getting the copies of %s, until you add another manager:\n"+
			"    minictl node add ssh://USER@HOST\n", e.host, strings.Join(stillCopied, ", "))
	default:
		fmt.Fprintf(e.console.Out, "No service needs %s any more.\n", e.host)
	}
}

// servicesToAwait returns the services whose data has moved, and if nothing stays behind, all others that had
// replicas on the host. It returns only replicated services, and none that cannot leave the host (Staying) or
// that had been stopped.
func (e *evacuation) servicesToAwait(services []swarm.Service, tasks []swarm.Task, moved []string) (names []string) {
	for _, service := range services {
		name := service.Spec.Name
		wasThere := slices.ContainsFunc(tasks, func(task swarm.Task) bool { return task.ServiceID == service.ID && task.NodeID == e.nodeID })
		isAffected := slices.Contains(moved, name) || (wasThere && len(e.obstacles) == 0)
		wasStopped := e.isUp && !e.workload.isActive[name]
		if isAffected && !wasStopped && service.Spec.Mode.Replicated != nil && e.relocation.Staying[name] == "" {
			names = append(names, name)
		}
	}
	return names
}

func (e *evacuation) leaveDNS(ctx context.Context) error {
	hasRecords, err := dnsrecords.Withdraw(ctx, e.cluster, e.console, e.nodeID, e.host)
	if hasRecords {
		_ = e.cluster.DNSEndWithdrawal(ctx, e.nodeID) // it would end by itself; the host stays out for as long as it is evacuated
	}
	return err
}
