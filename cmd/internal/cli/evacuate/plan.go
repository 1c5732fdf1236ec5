package evacuate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// group is volumes that must be on one host, with the way in which they get to another.
type group struct {
	api.BoundVolumes
	to       string
	restores []api.VolumeRestorePlan
	empty    []string // the volumes without a copy
}

func (e *evacuation) plan(ctx context.Context) error {
	bound, err := e.cluster.NodeVolumes(ctx, e.host)
	if err != nil {
		return err
	}
	if err := e.findHosts(ctx); err != nil {
		return err
	}
	e.relocation, err = e.cluster.StackRelocate(ctx, api.RelocationRequest{From: e.host})
	if errdefs.IsNotFound(err) {
		return errors.New("the cluster is too old for this command: use minictl volume restore or move, or first run minictl cluster upgrade")
	}
	if err != nil {
		return err
	}
	copies, err := e.cluster.VolumeCopyStatus(ctx)
	if err != nil {
		return err
	}

	for _, volumes := range bound {
		g := group{BoundVolumes: volumes, to: e.to}
		if err := e.planGroup(ctx, &g, copies); err != nil {
			e.addObstacle(strings.Join(g.Volumes, ", "), err)
			continue
		}
		e.groups = append(e.groups, g)
		e.successor = e.groups[0].to
	}
	for _, service := range slices.Sorted(maps.Keys(e.relocation.Staying)) {
		e.obstacles = append(e.obstacles, service+" stays, because "+e.relocation.Staying[service])
	}
	return nil
}

func (e *evacuation) addObstacle(subject string, err error) {
	e.obstacles = append(e.obstacles, subject+": "+apierror.Sentence(err))
}

// findHosts resolves the user's names, and chooses a successor.
func (e *evacuation) findHosts(ctx context.Context) error {
	found, err := e.docker.NodeInspect(ctx, e.host, client.NodeInspectOptions{})
	if err != nil && !errdefs.IsNotFound(err) {
		return err
	}
	e.nodeID = found.Node.ID
	e.isUp = found.Node.Status.State == swarm.NodeStateReady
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

func (e *evacuation) planGroup(ctx context.Context, g *group, copies []api.VolumeCopyStatus) error {
	if e.isUp && g.Device != "" {
		return fmt.Errorf("%s cannot be moved while in use. Stop its services, and run minictl volume copy %s and minictl volume restore %[2]s --to HOST",
			g.Device, g.Volumes[0])
	}
	if !e.isUp {
		if err := e.planRestores(ctx, g, copies); err != nil {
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

func (e *evacuation) planRestores(ctx context.Context, g *group, copies []api.VolumeCopyStatus) error {
	var planned []string
	for _, name := range g.Volumes {
		status := api.CopyStatusOf(copies, name, e.host)
		if status.Newest == nil || slices.Equal(status.KeptOn, []string{e.host}) {
			g.empty = append(g.empty, name)
			continue
		}
		if slices.Contains(planned, name) {
			continue
		}

		restore, err := e.planRestore(ctx, status, g.to)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(restore.Copy.With, func(other string) bool { return slices.Contains(planned, other) }) {
			restore.Copy.With = nil // another copy has them
		}
		g.to = restore.To
		g.restores = append(g.restores, restore)
		planned = slices.Concat(planned, []string{name}, restore.Copy.With)
	}
	return e.checkMayStartEmpty(ctx, g.empty)
}

func (e *evacuation) planRestore(ctx context.Context, status api.VolumeCopyStatus, to string) (api.VolumeRestorePlan, error) {
	req := api.VolumeRestoreRequest{CopyRef: api.CopyRef{Volume: status.Volume}, To: to}

	// The daemon would ask which copy is meant, if the lost host has some, or other hosts have volumes of that name.
	if status.Newest.Host != e.host {
		req.From = status.Newest.Host
		req.ID = status.Newest.ID
	} else if others := slices.DeleteFunc(slices.Clone(status.KeptOn), func(host string) bool { return host == e.host }); len(others) == 1 {
		req.From = others[0]
	}

	restore, err := e.cluster.VolumeRestorePlan(ctx, req)
	if err == nil && restore.Home != e.host {
		err = fmt.Errorf("the newest copy of %s is of another host's volume: see minictl volume copies %[1]s", status.Volume)
	}
	return restore, err
}

func (e *evacuation) checkMayStartEmpty(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	backups, _ := e.cluster.BackupStatus(ctx) // they may not be set up
	for _, name := range names {
		if backups.Last != nil && slices.Contains(backups.Last.Volumes, name) {
			return fmt.Errorf("no host has a copy of %s, but the off-site backup does: run minictl backup restore %[1]s", name)
		}
	}
	if e.force && !e.empty {
		return fmt.Errorf("no other host has a copy of %s: add --empty to start without that data", strings.Join(names, ", "))
	}
	return nil
}

// describe returns the question before the evacuation.
func (e *evacuation) describe() string {
	lines := []string{"Plan for " + e.host + ":"}
	add := func(action, format string, args ...any) {
		lines = append(lines, fmt.Sprintf("  %-8s ", action)+fmt.Sprintf(format, args...))
	}

	for _, g := range e.groups {
		if e.isUp {
			add("move", "%s to %s, which restarts %s", strings.Join(g.Volumes, ", "), g.to, strings.Join(g.Replicas, ", "))
		}
		for _, restore := range g.restores {
			add("restore", "%s on %s, from the copy of %s: the writes of the last %s are lost",
				strings.Join(append([]string{restore.Copy.Volume}, restore.Copy.With...), ", "), g.to,
				restore.Copy.Time.Local().Format(time.DateTime), restore.Lost.Round(time.Second))
			for _, note := range restore.Notes {
				add("", "%s", note)
			}
		}
		for _, name := range g.empty {
			add("EMPTY", "%s on %s: it has no copy, so all its data is lost", name, g.to)
		}
	}
	if len(e.relocation.Following) > 0 {
		add("follow", "%s, which a deploy had kept on %s", strings.Join(e.relocation.Following, ", "), e.host)
	}
	for _, obstacle := range e.obstacles {
		add("leave", "%s", obstacle)
	}

	switch {
	case e.isUp && len(e.obstacles) == 0:
		add("drain", "%s", e.host)
	case len(lines) == 1:
		lines = append(lines, "  No service has data there.")
	case !e.isUp:
		lines = append(lines, "Switch "+e.host+" off first: if it is only cut off, its containers go on accepting writes that will be lost.")
	}
	return strings.Join(lines, "\n")
}
