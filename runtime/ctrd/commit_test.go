package ctrd

import (
	"errors"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/ctrd/imagestore"
)

// changedContainer creates a container and runs the host's shell in its root. It returns the container's ID, and a list of its files.
func changedContainer(t *testing.T, r *Runtime, image, script string) (id, files string) {
	t.Helper()
	const list = `find . -mindepth 1 \( -type d -printf '%p %M %U\n' -o -printf '%p %M %U %n %s %l\n' \) | LC_ALL=C sort`

	id = newID()
	if err := r.Create(t.Context(), id, image, nil); err != nil {
		t.Fatal(err)
	}
	err := r.RootFS(t.Context(), id, func(root string) error {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script+"\n"+list)
		cmd.Dir = root
		out, err := cmd.CombinedOutput()
		files = string(out)
		return err
	})
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, files)
	}
	return id, files
}

func TestCommittedImageHasTheContainersFiles(t *testing.T) {
	r := newHost(t).start(t)
	image := busybox(t, r)

	for _, script := range []string{
		`mkdir -p a/b/c gone/sub tofile/sub usr/lib/empty moved; touch a/f a/b/f a/b/c/f gone/sub/f tofile/sub/f todir moved/f
		 ln -s usr/lib lib; ln -s /missing dangling; echo 1 >one; mkdir "$(printf '\377')"; touch "$(printf '\377/f')"`,
		`rm -r a gone tofile todir lib dangling; mkdir -p a/b todir lib/empty; touch a/b/new tofile todir/f
		 ln one two; chmod 700 usr; chown 7 etc; mv moved there; rm "$(printf '\377/f')"`,
	} {
		id, want := changedContainer(t, r, image, script)
		var err error
		if image, err = r.Commit(t.Context(), id, image, imagestore.CommitOptions{}); err != nil {
			t.Fatal(err)
		}
		if _, got := changedContainer(t, r, image, "true"); got != want {
			t.Fatalf("after %s\nthe image has\n%s\nwant\n%s", script, got, want)
		}
	}
}

func TestCommitOpensNoUnchangedDirectory(t *testing.T) {
	r := newHost(t).start(t)
	image := busybox(t, r)
	id, _ := changedContainer(t, r, image, "touch new")

	unchanged, _ := filepath.Glob(filepath.Join(r.cfg.Root, layersOverlay, "snapshots/*/fs/bin"))
	events, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil || len(unchanged) != 1 {
		t.Fatal(unchanged, err)
	}
	defer unix.Close(events)

	_, watchErr := unix.InotifyAddWatch(events, unchanged[0], unix.IN_OPEN)
	_, err = r.Commit(t.Context(), id, image, imagestore.CommitOptions{})
	if err := errors.Join(watchErr, err); err != nil {
		t.Fatal(err)
	}
	if n, _ := unix.Read(events, make([]byte, 4096)); n > 0 {
		t.Error("/bin or a file in it was opened")
	}
}
