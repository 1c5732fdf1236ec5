package engine_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/engine"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/runtime/container"
)

// bindRecorder notes the paths at which a stopped container gets binds.
type bindRecorder struct {
	engine.Files
	targets []string
}

func (r *bindRecorder) StoppedFiles(_ context.Context, _ string, binds []specs.Mount, _ bool, _ func(*archive.Root) error) error {
	for _, m := range binds {
		r.targets = append(r.targets, m.Destination)
	}
	return nil
}

func TestFilesOfAnEndedTask(t *testing.T) {
	h, files, run, data := hosttest.New(t, memstore.New(), "a"), &bindRecorder{}, t.TempDir(), t.TempDir()
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Files, cfg.ExecRoot = files, run })
	h.AddContainer(t, "db").EditSpec(func(s *container.Spec) {
		s.Mounts = []container.Mount{
			{Type: mount.TypeBind, Source: filepath.Join(run, "tasks/1/0"), Target: "/run/secrets/key"},
			{Type: mount.TypeBind, Source: data, Target: "/data"},
		}
	})

	_, err := h.Engine.Filesystems.ContainerStatPath(t.Context(), "db", "/data")
	if err != nil || !slices.Contains(files.targets, "/data") || slices.Contains(files.targets, "/run/secrets/key") {
		t.Errorf("it has binds at %v: %v", files.targets, err)
	}

	if err := os.Remove(data); err != nil {
		t.Fatal(err)
	}
	if _, err := h.Engine.Filesystems.ContainerStatPath(t.Context(), "db", "/data"); !errdefs.IsInvalidArgument(err) {
		t.Errorf("without a directory of the user's: %v", err)
	}
}
