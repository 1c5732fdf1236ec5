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
func (e *Engine) LogUsage(context.Context) []api.LogUsage {
	var all []api.LogUsage
	for _, c := range e.cfg.Containers.All() {
		spec := c.Spec()
		usage := api.LogUsage{Container: spec.Name, Active: !prunable(c.Status().State), Size: e.logSize(c.ID)}
		if file, err := os.Stat(e.logPath(&spec)); err == nil {
			usage.PathSize = file.Size()
		}
		if usage.Size > 0 {
			all = append(all, usage)
		}
	}

	if size := e.logArchive.Size(); size > 0 {
		all = append(all, api.LogUsage{Container: "earlier-replicas", Active: true, Size: size})
	}

	slices.SortStableFunc(all, func(a, b api.LogUsage) int { return cmp.Compare(b.Size, a.Size) })
	return all
}

// logSize returns the bytes in a container's log, with the rotated files. It skips files that are removed meanwhile.
func (e *Engine) logSize(id string) (size int64) {
	_ = filepath.Walk(e.logDir(id), func(_ string, file fs.FileInfo, err error) error {
		if err == nil && file.Mode().IsRegular() {
			size += file.Size()
		}
		return nil
	})
	return size
}
