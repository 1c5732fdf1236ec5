package volumes

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/volume"
)

func TestStackUsage(t *testing.T) {
	root, host := t.TempDir(), t.TempDir()
	v := open(t, root)
	fill := func(dir string, kibibytes int) int64 {
		t.Helper()
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "file"), make([]byte, kibibytes<<10), 0o600); err != nil {
			t.Fatal(err)
		}
		size, err := volume.AllocatedIn(dir, func() {})
		if err != nil {
			t.Fatal(err)
		}
		return size
	}
	create := func(name, stack string, options map[string]string) string {
		t.Helper()
		req := mobyvolume.CreateRequest{Name: name, Labels: map[string]string{api.LabelStack: stack}, DriverOpts: options}
		if _, err := v.Commands.VolumeCreate(t.Context(), req); err != nil {
			t.Fatal(err)
		}
		return v.Storage.Path(name)
	}

	unmounted := fill(create("shop_old", "shop", nil), 4)
	imported := fill(create("imported", "", nil), 8)
	borrowed := fill(create("acme_data", "acme", nil), 16)
	fill(create("read-only", "", nil), 32)
	fill(filepath.Join(host, "unused"), 64)
	data := filepath.Join(host, "data")
	fill(filepath.Join(data, "inner"), 128)
	directory := fill(data, 256)
	create("shop_directory", "shop", map[string]string{"type": "none", "o": "bind", "device": data})

	mounts := []container.MountPoint{
		{Type: mount.TypeVolume, Name: "imported", RW: true},
		{Type: mount.TypeVolume, Name: "acme_data", RW: true},
		{Type: mount.TypeVolume, Name: "read-only"},
		{Type: mount.TypeBind, Source: host},
	}
	for _, source := range []string{data, data + "/inner", host + "/unused/file", host + "/gone", root} {
		mounts = append(mounts, container.MountPoint{Type: mount.TypeBind, Source: source, RW: true})
	}
	replica := container.Summary{Labels: map[string]string{api.LabelStack: "shop"}, Mounts: mounts}

	sizes, isPartial := v.StackUsage(root, []container.Summary{replica, replica, {Mounts: mounts}})
	if want := map[string]int64{"shop": unmounted + imported + directory, "acme": borrowed}; !maps.Equal(sizes, want) || len(isPartial) > 0 {
		t.Errorf("got %v, want %v; partial: %v", sizes, want, isPartial)
	}

	loop := filepath.Join(host, "loop")
	if err := os.Symlink(loop, loop); err != nil {
		t.Fatal(err)
	}
	replica.Mounts = []container.MountPoint{{Type: mount.TypeBind, Source: loop, RW: true}}
	if _, isPartial := v.StackUsage(root, []container.Summary{replica}); !maps.Equal(isPartial, map[string]bool{"shop": true}) {
		t.Errorf("with an unreadable directory, these are partial: %v", isPartial)
	}
}
