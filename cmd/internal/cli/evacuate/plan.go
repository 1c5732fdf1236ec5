package evacuate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/wait"
)

// A replica that uses a local volume is bound to it: the replica runs only on the host that has the volume. If that
// host is up, an evacuation moves the volume. If the host is down, the evacuation restores a copy, which is an earlier
// snapshot of the volume that is stored elsewhere.

// group is a set of volumes that must stay on one host, with the plan for getting them to their new host.
type group struct {
	api.BoundVolumes
	to       string // the name of the new host
	restores []restore
	empty    []string // the volumes without a copy
}

func (g group) services() (names []string) {
	for _, replica := range g.Replicas {
		name, _ := splitReplica(replica)
		names = append(names, name)
	}
	return names
}

// String names a group in a message.
func (g group) String() string { return strings.Join(slices.Concat(g.Volumes, g.SystemPaths), ", ") }

// loadVolumes returns the host's volumes that replicas are bound to. It fails if the host's containers still run
// without their daemon. A host that was just switched off can look the same, so loadVolumes retries for a while.
func (e *evacuation) loadVolumes(ctx context.Context) ([]api.BoundVolumes, error) {
	deadline := time.Now().Add(api.PowerOffDetection)
	for {
		bound, err := e.cluster.NodeVolumes(ctx, e.host)
		if err != nil || len(bound) == 0 || !bound[0].OnlyDaemonDown {
			return bound, err
		}
		if time.Now().After(deadline) || !wait.Sleep(ctx, time.Second) {
			return nil, fmt.Errorf("only the daemon of %s is down, so its containers still run, and what they accept would be lost. "+
				"Switch %[1]s off, or start its daemon, and repeat the command", e.host)
		}
	}
}

// plan decides where the host's volumes and services go. Anything that cannot leave is recorded in e.obstacles.
func (e *evacuation) plan(ctx context.Context) error {
	bound, err := e.loadVolumes(ctx)
	if err != nil {
		return err
	}
	if err := e.findHosts(ctx); err != nil {
		return err
	}
	// Without a destination, this request changes nothing. It lists the services that a placement constraint ties to
	// the host: Following has those whose constraint can be changed to another host, and Staying the others.
	e.relocation, err = e.cluster.StackRelocate(ctx, api.RelocationRequest{From: e.host})
	if err != nil {
		return err
	}

	// The services in Following are pinned to one host, and may rely on sharing its ports or files. So they all get the
	// same new host.
	var commonHost string
	for _, volumes := range bound {
		// OtherHost already has other volumes of these replicas, as after an interrupted evacuation, so it overrides
		// --to.
		g := group{BoundVolumes: volumes, to: cmp.Or(volumes.OtherHost, e.to)}
		isPinned := slices.ContainsFunc(g.services(), func(name string) bool { return slices.Contains(e.relocation.Following, name) })
		if isPinned {
			g.to = cmp.Or(g.to, commonHost)
		}
		if err := e.planGroup(ctx, &g); err != nil {
			e.addObstacle(g.String(), err)
			continue
		}
		e.groups = append(e.groups, g)
		if isPinned {
			commonHost = g.to
		}
	}
	e.successor = cmp.Or(commonHost, e.successor)

	for _, service := range slices.Sorted(maps.Keys(e.relocation.Staying)) {
		e.obstacles = append(e.obstacles, service+" stays, because "+e.relocation.Staying[service])
	}

	if e.handovers, err = e.planHandovers(ctx); err != nil {
		return err
	}
	e.workload, err = e.loadWorkload(ctx)
	return err
}

func (e *evacuation) addObstacle(subject string, err error) {
	e.obstacles = append(e.obstacles, subject+": "+apierror.Sentence(err))
}

// findHosts looks up the host to evacuate, and chooses its successor: the host from --to, or an available manager. The
// successor gets the services that have no volumes.
func (e *evacuation) findHosts(ctx context.Context) error {
	found, err := e.docker.NodeInspect(ctx, e.host, client.NodeInspectOptions{})
	// A host that was removed from the cluster can still be evacuated. It counts as down.
	if err != nil && !errdefs.IsNotFound(err) {
		return err
	}
	e.nodeID = found.Node.ID
	e.isUp = found.Node.Status.State == swarm.NodeStateReady
	e.isManager = found.Node.Spec.Role == swarm.NodeRoleManager
	e.host = cmp.Or(found.Node.Description.Hostname, e.host)

	nodes, err := e.docker.NodeList(ctx, client.NodeListOptions{})
	if err != nil {
		return err
	}
	for _, n := range nodes.Items {
		name := n.Description.Hostname
		isAvailable := n.Status.State == swarm.NodeStateReady && n.Spec.Availability == swarm.NodeAvailabilityActive && name != e.host
		if isAvailable && (name == e.to || (e.to == "" && n.Spec.Role == swarm.NodeRoleManager)) {
			e.successor = name
			return nil
		}
	}
	if e.to != "" {
		return fmt.Errorf("--to: no other host named %s is ready and active: see minictl node ls", e.to)
	}
	return errors.New("no other manager is ready and active: add one with minictl node add, or name a worker with --to")
}

// planGroup chooses a group's new host and, if the old host is down, the copies to restore.
func (e *evacuation) planGroup(ctx context.Context, g *group) error {
	// Device is set if one of the volumes is a directory or a disk of the host, which a move does not take along.
	if e.isUp && len(g.Volumes) > 0 && path.IsAbs(g.Volumes[0]) {
		return fmt.Errorf("%s cannot be moved while in use. Stop its services, put the files on another host, and run minictl service bind %s HOST",
			g.Volumes[0], g.Replicas[0])
	}
	if e.isUp && g.Device != "" {
		return fmt.Errorf("%s cannot be moved while in use. Stop its services, and run minictl volume copy %s and minictl volume restore %[2]s --to HOST",
			g.Device, g.Volumes[0])
	}
	if !e.isUp {
		if err := e.planRestores(ctx, g); err != nil {
			return err
		}
	}

	if g.to == "" && len(g.Targets) == 0 {
		return fmt.Errorf("no other host suits %s: see the constraints in minictl service inspect --pretty", strings.Join(g.Replicas, ", "))
	}
	if g.to == "" {
		g.to = g.Targets[0]
	}
	return nil
}

// describe returns the plan as text, for the confirmation prompt.
func (e *evacuation) describe() string {
	lines := []string{"Plan for " + e.host + ":"}
	add := func(action, format string, args ...any) {
		lines = append(lines, fmt.Sprintf("  %-8s ", action)+fmt.Sprintf(format, args...))
	}

	for _, name := range e.workload.runningJobs() {
		add("wait", "for the run of %s", name)
	}
	for _, g := range e.groups {
		if e.isUp && len(g.Volumes) > 0 {
			add("move", "%s to %s%s", strings.Join(g.Volumes, ", "), g.to, e.describeRestarts(g))
			if replaced := g.Replaces[g.to]; len(replaced) > 0 {
				add("", "That replaces the old copy of %s that an earlier move has left there.", strings.Join(replaced, ", "))
			}
		}
		for _, restore := range g.restores {
			add("restore", "%s on %s, from the %s of %s: the writes of the last %s are lost",
				strings.Join(restore.volumes(), ", "), g.to, restore.source(),
				restore.Copy.Time.Local().Format(time.DateTime), restore.Lost.Round(time.Second))
			for _, note := range restore.Notes {
				add("", "%s", note)
			}
			// If the volume once lost its data, Alternative is the last copy before that. LastBefore is a verb phrase
			// that says how the data was lost.
			if other := restore.Alternative; other != nil {
				add("", "The volume %s after an earlier copy, which this restores instead: %s", other.LastBefore, other.RestoreCommand())
			}
		}
		for _, name := range g.empty {
			add("EMPTY", "%s on %s: it has no copy, so all its data is lost", name, g.to)
		}
		if len(g.SystemPaths) > 0 {
			add("bind", "%s to %s, without the files in %s: logs, caches and running state are not copied",
				strings.Join(g.Replicas, ", "), g.to, strings.Join(g.SystemPaths, ", "))
		}
	}
	if len(e.relocation.Following) > 0 && !e.leavesOtherServices() {
		add("follow", "%s, whose constraint names %s", strings.Join(e.relocation.Following, ", "), e.host)
	}
	for _, obstacle := range e.obstacles {
		add("leave", "%s", obstacle)
	}
	if e.leavesOtherServices() {
		add("leave", "%s", otherServicesStay)
	}

	if !e.isUp {
		e.describeHandovers(add)
	}

	switch {
	case e.isUp && len(e.obstacles) == 0:
		add("drain", "%s%s", e.host, e.describeDrain())
		e.describeHandovers(add)
	case len(lines) == 1:
		lines = append(lines, "  No service has data there.")
	case !e.isUp:
		lines = append(lines, "Switch "+e.host+" off first: if it is only cut off, its containers go on accepting writes that will be lost.")
	}
	return console.Printable(strings.Join(lines, "\n"))
}
