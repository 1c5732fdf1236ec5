package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
)

// This file tells the user what backups have, and warns of the data that they lack. Package snapshot has the rules.

// BackupContents returns what a backup would have now. It needs no repository, and changes nothing.
func (b *Backups) BackupContents(ctx context.Context) (contents api.BackupContents, err error) {
	sizes, err := b.cfg.Copies.BackupSizes(ctx)
	if err != nil {
		return contents, err
	}
	gaps, err := b.cfg.Copies.BackupGaps(ctx)
	if err != nil {
		return contents, err
	}
	manifest, err := b.cfg.Site.Capture(ctx)
	if err != nil {
		return contents, b.cfg.Explain("read the cluster's state", err)
	}

	images := b.collectImages(ctx, manifest)
	return api.BackupContents{
		Volumes:    sizes.Volumes,
		Images:     len(images.archive.Images()),
		ImagesSize: images.archive.Size(),
		Problems:   pathFindings(gaps, sizes.Files),
	}, nil
}

// anonymousVolumes names the volumes that last only as long as one task, which no restore could give to another. A deploy's services
// have none, because the deploy gives such volumes names.
func (b *Backups) anonymousVolumes(ctx context.Context, services []*object.Service) (leftOut []string) {
	for _, service := range services {
		declared, _ := b.cfg.Images.DeclaredVolumesOfHeld(ctx, service.Spec.TaskTemplate.ContainerSpec.Image)
		for _, target := range volumebinding.AnonymousTargets(service, declared) {
			if !api.IsExcludedFromBackups(service.Spec.Labels, target) {
				leftOut = append(leftOut, fmt.Sprintf("the anonymous volume of %s at %s: mount a named volume there to back it up, "+
					"or give the service the label %s", service.Spec.Name, untrusted.Line(target), exclusionLabel(service, target)))
			}
		}
	}
	return leftOut
}

// pathFindings returns a warning for each bind mount that needs the user's choice. files are the paths that have turned
// out to be single files or symbolic links; see snapshot.Exports.
func pathFindings(gaps snapshot.Gaps, files []string) (findings []api.Finding) {
	add := func(m snapshot.ServiceMount, advice string) {
		name := m.Service.Spec.Name
		finding := problem.BackupLacksPath.New(name+":"+m.Target, api.Finding{
			Headline: fmt.Sprintf("The off-site backups lack %s, which %s writes to", m.Source, name),
			Advice:   advice,
			Service:  name,
			Stack:    m.Service.Spec.Labels[api.LabelStack],
		})
		if !slices.ContainsFunc(findings, func(other api.Finding) bool { return other.Key() == finding.Key() }) {
			findings = append(findings, finding)
		}
	}

	for _, m := range gaps.Paths {
		if slices.Contains(files, m.Source) {
			add(m, "Only directories are backed up, and no symbolic link in them is followed. "+
				"Add :ro if the service only reads this path, or mount the directory that has the data. "+howToExclude(m))
		}
	}
	for _, m := range gaps.Overlapping {
		add(m, "It overlaps the directory of a volume, and a restore could not bring back both. "+howToExclude(m))
	}
	return findings
}

// withUncopiedMounts adds a warning for each mount that has none yet. It needs no backup to have run.
func withUncopiedMounts(findings []api.Finding, mounts []snapshot.UncopiedMount) []api.Finding {
	for _, m := range mounts {
		name := m.Service.Spec.Name
		what, advice := m.Source, "Add :ro if the service only reads this path, or mount the directory that has the data. "
		if m.Source == "" {
			what, advice = "The anonymous volume at "+m.Target, "Save its files with minictl cp, and mount a named volume there. "
		}
		finding := problem.MountUncopied.New(name+":"+m.Target, api.Finding{
			Headline: fmt.Sprintf("%s on %s has no copies, and %s writes to it", what, m.Host, name),
			Cause:    "It cannot be copied: " + strings.TrimSuffix(m.Reason, ".") + ".",
			Advice:   advice + howToExclude(m.ServiceMount),
			Service:  name,
			Stack:    m.Service.Spec.Labels[api.LabelStack],
		})
		keys := []string{finding.Key(), problem.BackupLacksPath.New(name+":"+m.Target, api.Finding{}).Key()}
		if !slices.ContainsFunc(findings, func(other api.Finding) bool { return slices.Contains(keys, other.Key()) }) {
			findings = append(findings, finding)
		}
	}
	return findings
}

func howToExclude(m snapshot.ServiceMount) string {
	if m.Service.Rules().InProject {
		return untrusted.Line(fmt.Sprintf("To leave it out, write: {type: bind, source: %s, target: %s, x-copies: false}",
			cmp.Or(m.Relative, m.Source), m.Target))
	}
	return "To leave it out, give the service the label " + exclusionLabel(m.Service, m.Target) + "."
}

// exclusionLabel returns the label that also excludes a target. It has one value for all of a service's mounts.
func exclusionLabel(service *object.Service, target string) string {
	return api.LabelBackupExclude + "=" + untrusted.Line(strings.TrimPrefix(service.Spec.Labels[api.LabelBackupExclude]+","+target, ","))
}

// undecidedData says what a backup lacks although services write to it, and the user has not excluded it. anonymous is the result of
// anonymousVolumes, and files are as in pathFindings.
func (b *Backups) undecidedData(ctx context.Context, anonymous, files []string) (all []string, err error) {
	gaps, err := b.cfg.Copies.BackupGaps(ctx)
	for _, finding := range pathFindings(gaps, files) {
		all = append(all, finding.Headline+". "+finding.Advice)
	}
	for _, what := range anonymous {
		all = append(all, "It lacks "+what+".")
	}
	return all, err
}
