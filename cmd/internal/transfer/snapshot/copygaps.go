package snapshot

import (
	"context"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// This file finds the bind mounts whose data cannot get default copies. Only a mount's host can tell, so the leader stores each such gap
// for the status.
//
// Configuration files are often mounted without :ro, so a single file counts only once it has changed under a container. It then counts
// for as long as it is mounted writable, because a new container may not write to it at once.

const (
	reasonFile      = "it is a single file"
	reasonOutside   = "a symbolic link leads to it"
	reasonOverlap   = "it overlaps the directory of a volume"
	reasonAnonymous = "it has no name under which a restore could bring it back"
)

// UncopiedMount is a mount whose data gets no default copies. It is a bind mount, or an anonymous volume.
type UncopiedMount struct {
	ServiceMount
	Host, Reason string
}

// uncopiedAnonymousVolumes returns those of Swarm's services. Only their tasks show the ones that an image declares.
func (c *Coordinator) uncopiedAnonymousVolumes(ctx context.Context, v *view) (uncopied []UncopiedMount, _ error) {
	tasks, err := object.Tasks(ctx, c.cfg.Store, store.ReadLocal)
	for _, task := range tasks {
		service, host := v.Services[task.Name], v.Node(task.Node)
		if service == nil || !task.Wanted() || !v.hasOtherManager(host) {
			continue
		}
		for _, target := range volumebinding.AnonymousTargets(service, slices.Collect(maps.Keys(task.Status.Anonymous))) {
			m := ServiceMount{Mount: mount.Mount{Type: mount.TypeVolume, Target: untrusted.Line(target)}, Service: service}
			if task.Status.Anonymous[target] != "" && !m.isExcluded() {
				uncopied = append(uncopied, UncopiedMount{ServiceMount: m, Host: host.Name(), Reason: reasonAnonymous})
			}
		}
	}
	return uncopied, err
}

// recordCopyGaps asks a directory's host for gaps, and stores the changes. addErr is the error of creating the directory's volume.
func (l *leaderLoop) recordCopyGaps(ctx context.Context, v *view, dir *hostDirectory, addErr error) {
	reasons, err := callHost(ctx, l.Coordinator, callFindGaps, dir.host, dir.addRequest())
	if err != nil {
		l.cfg.Log.Debug("cannot look for mounts without copies", "path", dir.path, "node", dir.host.ID, "err", err)
		return
	}

	stored := v.copyGapsOf(dir)
	for _, source := range dir.sources() {
		gap := &object.CopyGap{Node: dir.host.ID, Path: source}
		if i := slices.IndexFunc(stored, func(other *object.CopyGap) bool { return other.Path == source }); i >= 0 {
			gap = new(*stored[i])
		}
		reason, isKnown := reasons[source]
		if addErr != nil {
			reason, isKnown = apierror.Sentence(addErr), true
		}
		reason = untrusted.Clip(untrusted.Line(reason), maxFailureLength)
		wasWritten := !isKnown && gap.Reason == reasonFile
		if wasWritten || reason == gap.Reason {
			continue
		}

		gap.Reason = reason
		if op, err := object.Put(gap.Key(), gap); err == nil && reason != "" {
			l.writeDefault(ctx, op, gap.Rev)
		} else {
			l.writeDefault(ctx, store.Op{Key: gap.Key(), Delete: true}, gap.Rev)
		}
	}
}

// deleteEndedCopyGaps deletes the gaps whose mounts are gone, read-only or excluded.
func (l *leaderLoop) deleteEndedCopyGaps(ctx context.Context, v *view) {
	for _, gap := range v.copyGaps {
		if len(v.mountsOfCopyGap(gap)) == 0 {
			l.writeDefault(ctx, store.Op{Key: gap.Key(), Delete: true}, gap.Rev)
		}
	}
}

func (v *view) copyGapsOf(dir *hostDirectory) []*object.CopyGap {
	return xslices.Filter(v.copyGaps, func(gap *object.CopyGap) bool {
		return gap.Node == dir.host.ID && slices.Contains(dir.sources(), gap.Path)
	})
}

// mountsOfCopyGap returns the mounts by which existing services write to a gap's path.
func (v *view) mountsOfCopyGap(gap *object.CopyGap) (mounts []ServiceMount) {
	for _, dir := range v.hostDirectories {
		if dir.host.ID != gap.Node || !v.wantsCopies(dir) {
			continue
		}
		for _, m := range dir.mounts {
			if m.Source == gap.Path && v.Services[m.Service.Spec.Name] != nil {
				mounts = append(mounts, m)
			}
		}
	}
	return mounts
}

// serveFindGaps returns an empty reason for a source that has no gap. It leaves out a source of which it cannot tell, such as a file
// that no present container has changed.
func (h *Host) serveFindGaps(ctx context.Context, req addDirectoryRequest) (map[string]string, error) {
	containers, err := h.cfg.Containers.ContainerList(ctx, api.ListOptions{All: true})
	if err != nil {
		return nil, err
	}

	reasons := map[string]string{}
	outside := h.cfg.Volumes.Storage.PathsOutside(req.Path, req.Sources)
	for _, source := range req.Sources {
		info, err := h.cfg.Volumes.Storage.PathInfo(source)
		isInDirectory := source != req.Path && !slices.Contains(outside, source)
		switch {
		case err != nil: // the source may be missing for now
		case info.Mode().IsRegular() && !isInDirectory:
			if hasChangedUnder(containers, source, info.ModTime()) {
				reasons[source] = reasonFile
			}
		case info.IsDir() && slices.Contains(outside, source):
			reasons[source] = reasonOutside
		default:
			reasons[source] = ""
		}
	}
	return reasons, nil
}

// hasChangedUnder reports whether a file was modified after the creation of a running container that can write to it.
func hasChangedUnder(containers []container.Summary, file string, modified time.Time) bool {
	isWritableMount := func(m container.MountPoint) bool { return m.RW && path.Clean(m.Source) == file }
	return slices.ContainsFunc(containers, func(c container.Summary) bool {
		return transfer.IsRunning(c) && modified.Unix() > c.Created && slices.ContainsFunc(c.Mounts, isWritableMount)
	})
}
