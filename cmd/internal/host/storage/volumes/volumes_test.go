package volumes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"
	mobyvolume "github.com/moby/moby/api/types/volume"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/testing/need"
)

// open returns the volumes of a host whose state is in dir.
func open(t *testing.T, dir string) *Volumes {
	t.Helper()
	st, err := state.Open(filepath.Join(dir, "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = st.Close() })
	return New(Config{Log: slog.New(slog.DiscardHandler), Events: eventlog.New(), State: st, Dir: filepath.Join(dir, "volumes"), Needs: &needs{}})
}

// user is a container with volumes.
func user(id string, anonymous bool, volumes ...string) *container.Spec {
	s := &container.Spec{ID: id}
	for _, v := range volumes {
		s.Mounts = append(s.Mounts, container.Mount{Type: "volume", Name: v, Target: "/" + v, Anonymous: anonymous})
	}
	return s
}

func names(t *testing.T, v *Volumes, f filters.Set) string {
	t.Helper()
	list, err := v.Commands.VolumeList(t.Context(), f)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, one := range list {
		out = append(out, one.Name)
	}
	return strings.Join(out, " ")
}

func TestUse(t *testing.T) {
	dir := t.TempDir()
	v := open(t, dir)
	var undone undo.Steps
	if err := errors.Join(v.Lifecycle.Take(user("c1", false, "both", "one"), &undone),
		v.Lifecycle.Take(user("c2", true, "both", "anon"), &undo.Steps{})); err != nil {
		t.Fatal(err)
	}

	if got := names(t, v, nil); got != "anon both one" {
		t.Error(got)
	}
	if err := v.Commands.VolumeRemove(t.Context(), "both", true); !errdefs.IsConflict(err) ||
		err.Error() != "remove both: volume is in use - [c1, c2]" {
		t.Error(err)
	}

	// A failed create removes the volumes that it created, unless another container uses them.
	undone.Run(t.Context())
	if got := names(t, v, nil); got != "anon both" {
		t.Errorf("after the undo: %s", got)
	}

	v.Lifecycle.Drop(user("c2", true, "both", "anon"), container.Status{RemoveVolumes: true})
	if got := names(t, v, nil); got != "" {
		t.Errorf("after rm -v: %s", got)
	}
	if left, err := os.ReadDir(filepath.Join(dir, "volumes")); err != nil || len(left) > 0 {
		t.Errorf("on the disk: %v", left)
	}
	if err := v.Commands.VolumeRemove(t.Context(), "both", false); !errdefs.IsNotFound(err) ||
		err.Error() != "get both: no such volume" {
		t.Error(err)
	}

	if err := v.Commands.VolumeRemove(t.Context(), "both", true); err != nil {
		t.Error(err)
	}
}

func TestPrune(t *testing.T) {
	v := open(t, t.TempDir())
	for _, req := range []mobyvolume.CreateRequest{{Name: "red", Labels: map[string]string{"colour": "red"}}, {Name: "blue", Labels: map[string]string{"colour": "blue"}}, {Name: "bare"}, {Name: "used"}} {
		if _, err := v.Commands.VolumeCreate(t.Context(), req); err != nil {
			t.Fatal(err)
		}
	}

	anonymous, err := v.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{})
	if err != nil || len(anonymous.Name) != 64 {
		t.Fatal(anonymous, err)
	}

	if err := v.Lifecycle.Take(user("c1", false, "used"), &undo.Steps{}); err != nil {
		t.Fatal(err)
	}

	set := func(values ...string) map[string]bool {
		m := map[string]bool{}
		for _, s := range values {
			m[s] = true
		}
		return m
	}
	all := set("1")
	for _, tt := range []struct {
		f    filters.Set
		want string
	}{
		{nil, anonymous.Name},
		{nil, ""},
		{filters.Set{"all": set("false")}, ""},
		{filters.Set{"all": all, "label": set("colour=red")}, "red"},
		{filters.Set{"all": all, "label!": set("colour")}, "bare"},
		{filters.Set{"all": all, "label!": set("colour", "size")}, "blue"}, // it has not all of them
	} {
		r, err := v.Commands.VolumePrune(t.Context(), tt.f)
		if got := strings.Join(r.VolumesDeleted, " "); err != nil || got != tt.want {
			t.Errorf("%v: %q, %v, want %q", tt.f, got, err, tt.want)
		}
	}

	for _, bad := range []filters.Set{{"colour": all}, {"all": set("maybe")}, {"all": set("0", "1")}} {
		if _, err := v.Commands.VolumePrune(t.Context(), bad); !errdefs.IsInvalidArgument(err) {
			t.Errorf("%v: %v", bad, err)
		}
	}
}

// TestRaces creates, uses and removes one volume concurrently. A volume in use is never removed, and always has its
// directory.
func TestRaces(t *testing.T) {
	v := open(t, t.TempDir())
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			for n := range 40 {
				s := user(fmt.Sprintf("c%d-%d", i, n), false, "data")
				if err := v.Lifecycle.Take(s, &undo.Steps{}); err != nil {
					t.Error(err)
					return
				}
				if _, err := os.Stat(v.Storage.local.Path("data")); err != nil {
					t.Errorf("in use, but: %v", err)
				}
				v.Lifecycle.Drop(s, container.Status{})
				if err := v.Commands.VolumeRemove(context.Background(), "data", true); err != nil &&
					!errdefs.IsConflict(err) && !errdefs.IsNotFound(err) {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if err := v.Commands.VolumeRemove(t.Context(), "data", true); err != nil {
		t.Error(err)
	}

	if got := names(t, v, nil); got != "" {
		t.Error(got)
	}
}

// TestSweep finishes what an earlier daemon began.
func TestSweep(t *testing.T) {
	dir := t.TempDir()
	v := open(t, dir)
	for _, r := range []volume.Volume{{Name: "whole"}, {Name: "going", Removing: true}, {Name: "lost"}} {
		if _, err := v.Storage.local.Ensure(r.Name); err != nil {
			t.Fatal(err)
		}
		if err := v.table.db.Put(state.Volumes, r.Name, r); err != nil {
			t.Fatal(err)
		}
	}

	for _, f := range []string{"whole/_data/f", "going/_data/f", "whole/_fill"} {
		if err := os.WriteFile(filepath.Join(dir, "volumes", f), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	if err := os.RemoveAll(filepath.Join(dir, "volumes/lost")); err != nil {
		t.Fatal(err)
	}
	if err := v.Restore([]state.Container{{Spec: *user("c1", false, "whole")}}); err != nil {
		t.Fatal(err)
	}

	v.Sweep(func(container string) bool { return container == "c1" })
	if got := names(t, v, nil); got != "lost whole" {
		t.Error(got)
	}
	if got := names(t, v, filters.Set{"dangling": {"true": true}}); got != "lost" {
		t.Errorf("unused: %s", got)
	}

	files, _ := filepath.Glob(filepath.Join(dir, "volumes/*/*"))
	if !slices.Equal(files, []string{v.Storage.Path("lost"), filepath.Join(dir, "volumes/lost/_substitute"),
		v.Storage.Path("whole")}) {
		t.Errorf("on the disk: %v", files)
	}

	past, err := v.table.events.Events(t.Context(), "1", fmt.Sprint(time.Now().Unix()), nil)
	if err != nil {
		t.Fatal(err)
	}

	if m := <-past.Messages; m.Action != events.ActionDestroy || m.Actor.ID != "going" {
		t.Errorf("event %+v", m)
	}
	for m := range past.Messages {
		t.Errorf("a further event: %+v", m)
	}
}

// TestRemoveFails leaves a volume that can still be used, and does not remove it behind somebody's back later.
func TestRemoveFails(t *testing.T) {
	need.Root(t)

	dir := t.TempDir()
	v := open(t, dir)
	if _, err := v.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: "data"}); err != nil {
		t.Fatal(err)
	}

	at := filepath.Join(dir, "volumes/data/_data")
	if err := unix.Mount("none", at, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(at, unix.MNT_DETACH) })

	if err := v.Commands.VolumeRemove(t.Context(), "data", false); !errdefs.IsConflict(err) {
		t.Error(err)
	}

	var kept []volume.Volume
	if err := state.Each(v.table.db, state.Volumes, func(v volume.Volume) { kept = append(kept, v) }); err != nil ||
		len(kept) != 1 || kept[0].Removing {
		t.Error(kept, err)
	}

	if err := errors.Join(unix.Unmount(at, unix.MNT_DETACH),
		v.Lifecycle.Take(user("c1", false, "data"), &undo.Steps{})); err != nil {
		t.Error(err)
	}
}

func TestAmendDoesNotReviveARemovedVolume(t *testing.T) {
	v := open(t, t.TempDir())
	var creation undo.Steps
	must(t, v.Lifecycle.Take(user("c1", false, "data"), &creation))
	e := v.table.find("data")
	creation.Run(t.Context())
	must(t, v.Commands.VolumeRemove(t.Context(), "data", true))

	if err := v.table.amend(e, func(r *volume.Volume) { r.MovedTo = "b" }); !errdefs.IsNotFound(err) {
		t.Errorf("amend gives %v, want not found", err)
	}
}
