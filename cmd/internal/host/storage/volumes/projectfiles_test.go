package volumes

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
	"time"

	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/filetree"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

// confVolume is a volume whose file app.conf a deploy has filled with "1".
type confVolume struct {
	t       *testing.T
	volumes *Volumes
	updater *FileUpdater
	file    string

	beforeFreeze func()
	thawsEarly   bool
}

func newConfVolume(t *testing.T) *confVolume {
	t.Helper()
	v := open(t, t.TempDir())
	c := &confVolume{t: t, file: filepath.Join(v.Storage.Path("conf"), "app.conf"), beforeFreeze: func() {}}
	c.volumes = v
	c.updater = v.NewFileUpdater(c)

	labels := manifest.Manifest{Deployed: filetree.Tree{"app.conf": {Data: []byte("1")}}.Digest()}.Labels(nil)
	_, err := v.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: "conf", Labels: labels})
	c.must(errors.Join(err, os.WriteFile(c.file, []byte("1"), 0o600)))
	return c
}

func (c *confVolume) Freeze(ctx context.Context, _ []string, _ time.Duration, fn func(context.Context) error) (time.Duration, error) {
	c.beforeFreeze()
	ctx, thaw := context.WithCancel(ctx)
	defer thaw()
	if c.thawsEarly {
		thaw()
	}
	return 0, fn(ctx)
}

func (c *confVolume) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *confVolume) archive(text string) api.ProjectArchive {
	var packed bytes.Buffer
	zip := gzip.NewWriter(&packed)
	archive := tar.NewWriter(zip)
	c.must(errors.Join(archive.AddFS(fstest.MapFS{"app.conf": {Data: []byte(text), Mode: 0o644}}), archive.Close(), zip.Close()))
	return api.ProjectArchive{Data: packed.Bytes()}
}

func (c *confVolume) update(archive api.ProjectArchive, want string) {
	c.t.Helper()
	c.must(c.updater.Update(c.t.Context(), "conf", archive))
	if got, _ := os.ReadFile(c.file); string(got) != want {
		c.t.Fatalf("the file has %q, want %q", got, want)
	}
}

func TestProjectFilesFollowReleases(t *testing.T) {
	c := newConfVolume(t)
	before, err := os.Stat(c.file)
	c.must(err)

	c.update(c.archive("2"), "2")
	c.update(c.archive("3"), "3")
	var empty bytes.Buffer
	c.must(gzip.NewWriter(&empty).Close())
	c.update(api.ProjectArchive{Data: empty.Bytes()}, "3")
	c.update(api.ProjectArchive{}, "1")
	if after, err := os.Stat(c.file); err != nil || !os.SameFile(before, after) || after.Mode() != before.Mode() {
		t.Errorf("the file has lost its inode or its mode (%v)", err)
	}

	c.beforeFreeze = func() { t.Error("containers are paused for nothing") }
	c.update(api.ProjectArchive{}, "1")
}

func TestProjectFilesKeepLastMomentWrites(t *testing.T) {
	for name, tc := range map[string]struct {
		write func(t *testing.T, file string) error
		want  string
	}{
		"overwritten": {func(_ *testing.T, file string) error { return os.WriteFile(file, []byte("x"), 0o600) }, "x"},
		"as the edit": {func(_ *testing.T, file string) error { return os.WriteFile(file, []byte("3"), 0o600) }, "3"},
		"removed":     {func(_ *testing.T, file string) error { return os.Remove(file) }, ""},
		"added":       {func(_ *testing.T, file string) error { return os.WriteFile(file+".lock", nil, 0o600) }, "2"},
		"opened": {func(t *testing.T, file string) error {
			f, err := os.OpenFile(file, os.O_RDWR, 0)
			t.Cleanup(func() { _ = f.Close() })
			return err
		}, "2"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newConfVolume(t)
			c.update(c.archive("2"), "2")
			c.beforeFreeze = func() { c.must(tc.write(t, c.file)) }
			c.update(c.archive("3"), tc.want)
			c.update(api.ProjectArchive{}, tc.want)
		})
	}
}

func TestInterruptedUpdateIsUndone(t *testing.T) {
	c := newConfVolume(t)
	c.thawsEarly = true
	if c.updater.Update(t.Context(), "conf", c.archive("second")) == nil {
		t.Fatal("the update has gone on beside running containers")
	}
	c.must(os.WriteFile(c.file, []byte("sec"), 0o600))

	c.thawsEarly = false
	c.update(api.ProjectArchive{}, "1")
}

// takeCopy returns a function that restores the volume as it is now.
func (c *confVolume) takeCopy() (restore func(id string)) {
	v := c.volumes
	record := v.table.find("conf").essence()
	data, err := os.ReadFile(c.file)
	c.must(err)
	return func(id string) {
		arrival, err := v.Arrivals.Revert(id, []volume.Volume{record}, 0, nil)
		c.must(err)
		c.must(os.WriteFile(filepath.Join(arrival.place().Path("conf"), "app.conf"), data, 0o600))
		c.must(errors.Join(arrival.Commit(), arrival.Close()))
	}
}

func TestRestoredFilesStayUntilAReleaseNamesTheRestore(t *testing.T) {
	c := newConfVolume(t)
	c.update(c.archive("2"), "2")
	restore := c.takeCopy()
	c.update(c.archive("4"), "4")

	restore("first")
	c.update(c.archive("4"), "2")
	c.update(c.archive("5"), "2")
	c.update(api.ProjectArchive{}, "2")

	replacing := c.archive("5")
	replacing.ReplacesRestores = []string{"first", "other"}
	c.update(replacing, "5")
	c.update(c.archive("6"), "6")

	restore("second")
	c.update(replacing, "2")

	restore("other")
	c.must(os.WriteFile(c.file, []byte("own"), 0o600))
	c.update(replacing, "own")
}

func TestRestoredFilesOfTheSameReleaseFollowEdits(t *testing.T) {
	c := newConfVolume(t)
	c.takeCopy()("first")
	c.update(api.ProjectArchive{}, "1")
	c.update(c.archive("2"), "2")

	c.takeCopy()("second")
	c.update(c.archive("2"), "2")
	c.update(c.archive("3"), "3")
}

func TestImportedFilesStay(t *testing.T) {
	c := newConfVolume(t)
	var exported bytes.Buffer
	c.must(export(t.Context(), c.volumes, "conf", true, nil, &exported))
	c.must(os.Remove(c.file))
	c.must(c.volumes.Commands.VolumeImport(t.Context(), "conf", nil, &exported))
	c.update(c.archive("2"), "1")
}

func TestProjectFilesHaveThePresentAccess(t *testing.T) {
	v := open(t, t.TempDir())
	labels := manifest.Manifest{Access: map[string]manifest.FileAccess{"uploads": {Mode: 0o755}, "gone": {}, "..": {}}}.Labels(nil)
	_, err := v.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: "site", Labels: labels})
	uploads := filepath.Join(v.Storage.Path("site"), "uploads")
	must(t, errors.Join(err, os.Mkdir(uploads, 0o700), os.Chmod(uploads, 0o777)))

	state, err := v.ProjectFiles.VolumeProjectFiles(t.Context(), "site")
	want := manifest.FileAccess{UID: os.Getuid(), GID: os.Getgid(), Mode: 0o777}
	if err != nil || len(state.Access) != 2 || state.Access["uploads"] != want {
		t.Errorf("got %v, want . and uploads as %v: %v", state.Access, want, err)
	}
}
