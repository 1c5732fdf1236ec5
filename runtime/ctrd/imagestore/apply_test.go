package imagestore_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/containerd/containerd/v2/core/snapshots"

	"github.com/minictl/minictl/testing/registry"
)

// unseal makes all layers look as an earlier release left them.
func unseal(t *testing.T, r *fixture) {
	t.Helper()
	sn := r.Client().SnapshotService(r.runtime.Snapshotter())
	err := sn.Walk(r.WithNamespace(t.Context()), func(ctx context.Context, i snapshots.Info) error {
		if i.Kind != snapshots.KindCommitted {
			return nil
		}
		_, err := sn.Update(ctx, snapshots.Info{Name: i.Name}, "labels")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// A layer is repaired below a container and another image, and one that is whole is left alone.
func TestRepair(t *testing.T) {
	r, ctx := newHost(t).start(t), t.Context()
	reg := registry.Start(t, t.TempDir(), registry.Options{})
	img, other := tiny(t, runtime.GOARCH, []string{"app"}, "base", "middle", "one"), tiny(t, runtime.GOARCH, nil, "base", "middle", "two")

	var out lines
	load := func() error { _, err := r.Load(ctx, saved(t, img), "", &out); return err }
	pull := func() error { return r.Pull(ctx, reg.Addr+"/other", "", nil, &out) }
	if err := errors.Join(reg.Push(ctx, "other", "latest", blobs(t, other)), load(), pull(), r.runtime.Create(ctx, "c", "app", nil)); err != nil {
		t.Fatal(err)
	}

	pullInVain := func() error {
		name := reg.Addr + "/unknown"
		if err := r.Tag(ctx, "app", name); err != nil {
			return err
		}
		if r.Pull(ctx, name, "", nil, &out) == nil {
			return errors.New("the registry has it")
		}
		return nil
	}

	find := func(name string) string {
		all, _ := filepath.Glob(filepath.Join(r.root, "*", "snapshots", "*", "fs", name))
		if len(all) == 0 {
			t.Fatalf("no layer has %s", name)
		}
		return slices.Min(all)
	}
	base, middle := find("f-base"), find("f-middle")

	for _, c := range []struct {
		name     string
		sealed   bool
		damage   func() error
		repair   func() error
		repaired int
	}{
		{"whole", false, func() error { return nil }, load, 0},
		{"empty files", false, func() error { return errors.Join(os.Truncate(base, 0), os.Truncate(middle, 0)) }, load, 2},
		{"zeros", false, func() error { return os.WriteFile(middle, make([]byte, len("middle")), 0) }, pull, 1},
		{"no directory", false, func() error { return os.RemoveAll(filepath.Dir(filepath.Dir(middle))) }, pull, 1},
		{"no registry", false, func() error { return os.Truncate(base, 0) }, pullInVain, 1},
		{"emptied later", true, func() error { r.ForgetChecks(); return os.Truncate(base, 0) }, pull, 1},
		{"emptied while the daemon runs", true, func() error { return os.Truncate(base, 0) }, load, 1},
	} {
		if out = nil; !c.sealed {
			unseal(t, r)
		}
		if err := errors.Join(c.damage(), c.repair()); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}

		said := slices.Collect(matching(out, ": restart the containers that run on it"))
		if len(said) != c.repaired {
			t.Errorf("%s: want %d repairs in %q", c.name, c.repaired, out)
		}

		err := r.runtime.RootFS(ctx, "c", func(root string) error {
			for _, want := range []string{"base", "middle", "one"} {
				if got, err := os.ReadFile(filepath.Join(root, "f-"+want)); string(got) != want {
					t.Errorf("%s: the container reads %q for %q, %v", c.name, got, want, err)
				}
			}
			return nil
		})
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
