package engine

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
)

// LogUsage lists the logs that are not empty, the largest first.
func (lg *Logs) LogUsage(context.Context) []api.LogUsage {
	var all []api.LogUsage
	for _, c := range lg.containers.All() {
		spec := c.Spec()
		usage := api.LogUsage{Container: spec.Name, Active: !prunable(c.Status().State), Size: lg.logSize(c.ID)}
		if file, err := os.Stat(lg.logPath(&spec)); err == nil {
			usage.PathSize = file.Size()
		}
		if usage.Size > 0 {
			all = append(all, usage)
		}
	}

	if size := lg.archive.Size(); size > 0 {
		all = append(all, api.LogUsage{Container: "earlier-replicas", Active: true, Size: size})
	}

	slices.SortStableFunc(all, func(a, b api.LogUsage) int { return cmp.Compare(b.Size, a.Size) })
	return all
}

// StackLogUsage returns the bytes in each stack's logs, with those of its earlier replicas.
func (lg *Logs) StackLogUsage() map[string]int64 {
	sizes := lg.archive.StackSizes()
	for _, c := range lg.containers.All() {
		if stack := c.Spec().Config.Labels[api.LabelStack]; stack != "" {
			sizes[stack] += lg.logSize(c.ID)
		}
	}
	return sizes
}

// logSize returns the bytes in a container's log, with the rotated files. It skips files that are removed meanwhile.
func (lg *Logs) logSize(id string) (size int64) {
	_ = filepath.Walk(lg.logDir(id), func(_ string, file fs.FileInfo, err error) error {
		if err == nil && file.Mode().IsRegular() {
			size += file.Size()
		}
		return nil
	})
	return size
}
