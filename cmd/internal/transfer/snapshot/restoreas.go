package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
)

// This file restores one volume of a snapshot under a new name. The result is unrelated to the original: it has a lineage of its own,
// and none of the labels that would make it part of a stack. No replica stops, and no binding changes.

// completePlanAs is completePlan for a request with a new name.
func (c *Coordinator) completePlanAs(ctx context.Context, plan restorePlan, req api.VolumeRestoreRequest) (restorePlan, error) {
	if err := checkNewName(plan.view.Nodes, req.As); err != nil {
		return plan, err
	}
	namedTarget, err := c.resolveNode(ctx, plan.view, req.To)
	if err != nil {
		return plan, err
	}

	if others := plan.snapshot.With; len(others) > 0 {
		plan.notes = []string{fmt.Sprintf("It leaves out %s. For the same instant, restore each with --at %.12s and another new name.",
			commaList(others), plan.snapshot.ID)}
	}
	plan.newName = req.As
	plan.names = []string{plan.snapshot.Volume}
	plan.snapshot.With = nil
	plan.snapshot.TotalSize = plan.snapshot.Size
	plan.snapshot.HasBind = false

	// The original's host comes first, because it has the image that can read the data.
	original := plan.view.findCurrentHost(plan.snapshot)
	candidates := []object.Node{namedTarget}
	if req.To == "" {
		candidates = plan.targetCandidates()
		if transfer.IsUp(original) {
			candidates = slices.Insert(candidates, 0, original)
		}
	}

	var firstRefusal error
	for _, candidate := range candidates {
		plan.target = candidate
		err := plan.checkTargetAs(original)
		if err == nil {
			return plan, nil
		}
		firstRefusal = cmp.Or(firstRefusal, plan.refusalAs(err))
	}
	return plan, firstRefusal
}

func (p restorePlan) refusalAs(cause error) error {
	return fmt.Errorf("cannot restore %s as %s on %s: %w", p.snapshot.Volume, p.newName, p.target.Name(), cause)
}

// checkNewName refuses a name that any host uses. Commands and first placements could not tell two such volumes apart.
func checkNewName(hosts []object.Node, name string) error {
	if err := volume.CheckName(name); err != nil {
		return err
	}
	for _, host := range hosts {
		if _, exists := host.Volume(name); exists {
			return apierror.Conflict("%s has a volume %s already: choose another name for --as", host.Name(), name)
		}
	}
	return nil
}

// checkTargetAs returns an error unless the plan's target can take the new volume. original is the host of the copied volume.
func (p restorePlan) checkTargetAs(original object.Node) error {
	target := p.target
	if !transfer.IsUp(target) {
		return apierror.Unavailable("it is down: choose another host with --to")
	}
	if !hasRoom(target, p.snapshot) {
		return apierror.Conflict("it has %s free, and the copy has %s: make room there, or choose another host with --to",
			units.HumanSize(float64(*target.Room)), units.HumanSize(float64(p.snapshot.Size)))
	}
	if target.ID == p.backupHost.ID {
		return nil
	}
	return p.view.checkBackupHost(target, instance{node: original, Instance: volume.Instance{Name: p.snapshot.Volume, ID: p.snapshot.InstanceID}})
}

// runRestoreAs has the target fetch the snapshot into a new volume.
func (c *Coordinator) runRestoreAs(ctx context.Context, plan restorePlan, progress api.Progress) error {
	s := c.newSession(ctx, progress)
	defer s.close()

	restoreID := state.NewID()
	_, err := s.shareSnapshot(plan, restoreID)
	if err == nil {
		_, err = sendOrder(s, streamRestore, plan.target, restoreOrder{
			order:        order{ID: restoreID, PeerID: plan.backupHost.ID},
			Volumes:      []volume.Volume{{Name: plan.newName, Created: time.Now().UTC()}},
			Size:         plan.snapshot.Size,
			FromArchives: plan.archives != nil,
			OriginalName: plan.snapshot.Volume,
		})
	}
	if err == nil {
		_, err = callHost(ctx, c, callSwap, plan.target, stepRequest{ID: restoreID})
	}
	if err != nil {
		return plan.refusalAs(err)
	}
	s.close()

	c.awaitReport(ctx, plan.target, func(report object.Storage) bool {
		return instanceOn(object.Node{Volumes: report.Instances}, plan.newName).ID != ""
	})
	s.printf("Restored %s as the new volume %s on %s. To start a container on it:\n"+
		"    minictl --node %[3]s run -d --name %[2]s %[4]s",
		plan.snapshot.Volume, plan.newName, plan.target.Name(), plan.view.exampleArguments(plan.snapshot.Volume, plan.newName))
	return nil
}

// exampleArguments returns the end of a run command that starts a service's program, with the volume newName in place of the original.
func (v *view) exampleArguments(original, newName string) string {
	path, spec := v.exampleMount(original)
	words := []string{"-v", newName + ":" + path}
	if strings.Contains(path, ":") { // -v would take the rest for options
		words = []string{"--mount", "src=" + newName + `,"dst=` + strings.ReplaceAll(path, `"`, `""`) + `"`}
	}

	args := spec.Args
	if len(spec.Command) > 0 { // --entrypoint takes only the program
		words = append(words, "--entrypoint", spec.Command[0])
		args = slices.Concat(spec.Command[1:], args)
	}
	return shellword.Join(slices.Concat(words, []string{spec.Image}, args))
}

// exampleMount returns the mount path and the container of a service that writes to a volume, or placeholders.
func (v *view) exampleMount(name string) (path string, spec *swarm.ContainerSpec) {
	for _, binding := range v.Bindings {
		for _, m := range v.MountsOf(binding) {
			isWhole := m.VolumeOptions == nil || m.VolumeOptions.Subpath == ""
			if binding.Volume == name && isWhole && !m.ReadOnly {
				return m.Target, v.Services[binding.Service].Spec.TaskTemplate.ContainerSpec
			}
		}
	}
	return "/data", &swarm.ContainerSpec{Image: "IMAGE"}
}
