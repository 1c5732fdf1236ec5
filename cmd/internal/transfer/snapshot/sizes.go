package snapshot

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// measureTimeout is how long the hosts may count their files. A size that takes longer is shown as unknown.
const measureTimeout = 30 * time.Second

// BackupSizes is what a backup would have now.
type BackupSizes struct {
	Volumes []api.BackupVolume // sorted by name
	Files   []string           // as in Exports
}

// BackupSizes asks the hosts for the sizes of the volumes and directories in a backup. It changes nothing.
func (c *Coordinator) BackupSizes(ctx context.Context) (sizes BackupSizes, err error) {
	v, err := c.loadViewWithStacks(ctx, store.ReadFromLeader)
	if err != nil {
		return sizes, err
	}
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	measure := func(host object.Node, req measureRequest) {
		result := c.measure(ctx, host, req)
		mu.Lock()
		defer mu.Unlock()
		sizes.Files = append(sizes.Files, result.Outside...)
		if result.IsFile {
			sizes.Files = append(sizes.Files, req.Path)
		} else if !result.IsMissing {
			sizes.Volumes = append(sizes.Volumes, api.BackupVolume{Name: cmp.Or(req.Path, req.Volume), Host: host.Name(), Size: result.Size})
		}
	}
	for _, inst := range v.instances() {
		if v.isInBackups(inst) && v.hostDirectoryOf(inst.node.Name(), inst.Name) == nil {
			wg.Go(func() { measure(inst.node, measureRequest{Volume: inst.Name}) })
		}
	}
	for _, dir := range v.hostDirectories {
		wg.Go(func() { measure(dir.host, measureRequest{Path: dir.path, Sources: dir.sources()}) })
	}
	wg.Wait()

	slices.SortFunc(sizes.Volumes, func(a, b api.BackupVolume) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Host, b.Host))
	})
	return sizes, nil
}

// VolumesSize returns the bytes in some of a host's volumes, or api.UnknownSize.
func (c *Coordinator) VolumesSize(ctx context.Context, host object.Node, names []string) (total int64) {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()

	for _, name := range names {
		size := c.measure(ctx, host, measureRequest{Volume: name}).Size
		if size < 0 {
			return api.UnknownSize
		}
		total += size
	}
	return total
}

// measure returns an unknown size if the host is down or slow.
func (c *Coordinator) measure(ctx context.Context, host object.Node, req measureRequest) measureResult {
	if !transfer.IsUp(host) {
		return measureResult{Size: api.UnknownSize}
	}
	result, err := callMeasure.Do(ctx, c.cfg.Peers, cluster.NodeID(host.ID), req)
	if err != nil {
		c.cfg.Log.Debug("cannot measure a volume", "volume", cmp.Or(req.Path, req.Volume), "node", host.ID, "err", err)
		return measureResult{Size: api.UnknownSize}
	}
	return result
}

func (h *Host) serveMeasure(_ context.Context, req measureRequest) (result measureResult, err error) {
	if req.Path != "" {
		return h.measurePath(req.Path, req.Sources)
	}

	reader, err := h.cfg.Volumes.Readings.Read(req.Volume)
	if err != nil {
		return result, err
	}
	defer reader.Close()
	result.Size, err = reader.Size()
	return result, err
}

func (h *Host) measurePath(path string, sources []string) (result measureResult, err error) {
	mode, err := h.cfg.Volumes.Storage.PathMode(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return measureResult{IsMissing: true}, nil
	case err != nil:
		return result, err
	case !mode.IsDir():
		return measureResult{IsFile: mode.IsRegular(), IsMissing: true}, nil
	}
	result.Outside = h.cfg.Volumes.Storage.PathsOutside(path, sources)
	result.Size, err = h.cfg.Volumes.Storage.PathSize(path)
	return result, err
}
