package removal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

// This file is the -v of compose down.

// locatedVolume is a volume on one host.
type locatedVolume struct {
	hostVolume
	host swarm.Node
}

func (v locatedVolume) hostname() string { return v.host.Description.Hostname }

func (v locatedVolume) subject() string { return "Volume " + v.Name + " on " + v.hostname() }

// findVolumes returns the selected volumes on the hosts that are up, by name.
func (c *cleanup) findVolumes(ctx context.Context) (found []locatedVolume, err error) {
	byHost, err := askHosts(ctx, c, callVolumes, *c.plan.Removal.Volumes)
	for i, host := range c.hosts {
		for _, v := range byHost[i] {
			found = append(found, locatedVolume{v, host})
		}
	}
	slices.SortStableFunc(found, func(a, b locatedVolume) int { return cmp.Compare(a.Name, b.Name) })
	return found, err
}

// takeLastCopies copies the volumes that are about to be deleted, and need it. Their services are gone, so the copies lack no write.
func (c *cleanup) takeLastCopies(ctx context.Context) error {
	if c.plan.Removal.Volumes == nil || c.plan.Removal.SkipCopy {
		return nil
	}
	statuses, err := c.Copier.VolumeCopyStatus(ctx)
	if err != nil {
		return err
	}
	found, err := c.findVolumes(ctx)
	if err != nil {
		return err
	}

	for _, v := range found {
		needsCopy := func(s api.VolumeCopyStatus) bool {
			return s.Volume == v.Name && s.Host == v.hostname() && needsLastCopy(s)
		}
		if v.WhyItStays != "" || !slices.ContainsFunc(statuses, needsCopy) {
			continue
		}

		var output copyOutput
		if !c.isDryRun {
			if err := c.Copier.VolumeCopy(ctx, api.VolumeCopyRequest{Volume: v.Name, From: v.hostname()}, &output); err != nil {
				return fmt.Errorf("take a last copy of %s: %w\nThe services are removed, and all volumes stay. "+
					"To delete them without a copy, add --skip-copy", v.Name, err)
			}
		}
		for line := range strings.Lines(output.String()) {
			c.report(ctx, "", strings.TrimSuffix(line, "\n"))
		}
		c.report(ctx, v.subject(), "Copied")
	}
	return nil
}

// needsLastCopy reports whether the user has asked for copies of a volume. Nearly every volume has default copies, and a last copy would
// stay for good.
func needsLastCopy(s api.VolumeCopyStatus) bool {
	hasOwnSchedule := s.Schedule != nil && !s.Schedule.Default
	return hasOwnSchedule || s.Count > s.DefaultCount
}

// copyOutput is an api.Progress that keeps the text, and drops the progress bars.
type copyOutput struct{ strings.Builder }

// Status implements api.Progress.
func (*copyOutput) Status(string, string, int64, int64) {}

// Stream implements api.Progress.
func (o *copyOutput) Stream(text string) { o.WriteString(text) }

// removeData removes the volumes if that is asked for. With all of them, the cluster forgets where the stack was.
func (c *cleanup) removeData(ctx context.Context) error {
	if c.plan.Removal.Volumes == nil {
		return nil
	}
	if err := c.removeVolumes(ctx); err != nil || !c.plan.Removal.All || c.isDryRun || c.interruption != nil {
		return err
	}
	const forgetSite = true
	return c.RemoveStack(ctx, c.name, forgetSite)
}

// removeVolumes removes the selected volumes on all hosts, except those that another service mounts.
func (c *cleanup) removeVolumes(ctx context.Context) error {
	found, err := c.findVolumes(ctx)
	errs := []error{err}
	if err := c.reloadServices(ctx); err != nil {
		return err
	}

	var removed []locatedVolume
	for _, v := range found {
		if user := c.serviceThatMounts(v.Name); user != "" {
			c.warn("volume %s stays on %s, because service %s mounts it", v.Name, v.hostname(), user)
			continue
		}
		if v.WhyItStays != "" {
			c.warn("volume %s stays, because %s. To remove it: minictl --node %s volume rm %[1]s", v.Name, v.WhyItStays, v.hostname())
			continue
		}
		err := c.remove(ctx, v.subject(), func() error { return c.removeOn(ctx, v.host, hostRemoval{Volume: v.Name}) })
		if err == nil {
			removed = append(removed, v)
		}
		errs = append(errs, err)
	}

	statuses, err := c.Copier.VolumeCopyStatus(ctx)
	if err != nil && len(removed) > 0 {
		c.warn("the volumes' copies stay, but cannot be listed: %v", err)
	}
	c.reportRemainingCopies(ctx, statuses, removed)
	return errors.Join(append(errs, c.checkDownHosts(statuses, err))...)
}

// serviceThatMounts returns a service of any stack that stays, and mounts a volume. Otherwise it returns "".
func (c *cleanup) serviceThatMounts(name string) string {
	for _, service := range c.state.Services {
		for _, m := range service.Spec.TaskTemplate.ContainerSpec.Mounts {
			if planning.IsVolumeMount(m) && m.Source == name && !c.removesService(service) {
				return service.Spec.Name
			}
		}
	}
	return ""
}

// reportRemainingCopies says where the data of removed volumes still is, and how to delete it.
func (c *cleanup) reportRemainingCopies(ctx context.Context, statuses []api.VolumeCopyStatus, removed []locatedVolume) {
	for _, s := range statuses {
		// A status has no host once that host has reported the removal.
		isRemoved := slices.ContainsFunc(removed, func(v locatedVolume) bool { return v.Name == s.Volume && (s.Host == "" || s.Host == v.hostname()) })
		if isRemoved && s.Count > 0 {
			c.report(ctx, "", fmt.Sprintf("The copies of %s stay on %s, but enter no new backup. To delete them: minictl volume copies rm %[1]s",
				s.Volume, strings.Join(s.KeptOn, ", ")))
		}
	}
}

// checkDownHosts names the volumes that hosts had when they went down. Only their names are known. listErr is the error of statuses.
func (c *cleanup) checkDownHosts(statuses []api.VolumeCopyStatus, listErr error) error {
	selection := c.plan.Removal.Volumes
	var errs []error
	for _, host := range c.downHosts() {
		var left []string
		for _, s := range statuses {
			v := volume.Volume{Name: s.Volume}
			if strings.HasPrefix(v.Name, c.name+"_") {
				v.Labels = map[string]string{api.LabelStack: c.name}
			}
			if s.Host == host && selection.Covers(v) && selection.WhyItStays(v) == "" {
				left = append(left, v.Name)
			}
		}
		if len(left) > 0 || listErr != nil {
			errs = append(errs, fmt.Errorf("%s is down, and keeps %s: repeat the command when it is back",
				host, cmp.Or(strings.Join(left, ", "), "its volumes")))
		}
	}
	return errors.Join(errs...)
}
