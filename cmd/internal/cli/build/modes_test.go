//go:build unix

package build

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/checkout"
)

func TestInputsOfAnotherCheckout(t *testing.T) {
	dir := folderOf(t, map[string]string{"Dockerfile": "FROM scratch\nCOPY src /", "src/a": "1", "src/run": "2"})
	j, err := NewJob([]string{dir}, "")
	if err != nil {
		t.Fatal(err)
	}
	inputs := func(file, script os.FileMode) Inputs {
		for name, mode := range map[string]os.FileMode{"Dockerfile": file, "src": checkout.WithExecute(file), "src/a": file, "src/run": script} {
			if err := os.Chmod(filepath.Join(dir, name), mode); err != nil {
				t.Fatal(err)
			}
		}
		return j.Inputs(t.Context())
	}

	usual := inputs(0o644, 0o755)
	if inputs(0o644, 0o644).Digest == usual.Digest || inputs(0o644, 0o700).Digest == usual.Digest {
		t.Error("a chmod is no change")
	}
	for _, umask := range []os.FileMode{0, 0o077, 0o027, 0o002} {
		if inputs(0o666&^umask, 0o777&^umask).Digest != usual.Digest {
			t.Errorf("the umask %03o is a change", umask)
		}
	}

	for _, args := range [][]string{{"-C", dir, "init"}, {"-C", dir, "add", "."}} {
		if out, err := exec.CommandContext(t.Context(), "git", args...).CombinedOutput(); err != nil {
			t.Fatalf("git %s: %v\n%s", args, err, out)
		}
	}
	if inputs(0o777, 0o777).Digest != usual.Digest {
		t.Error("a checkout without modes is a change")
	}
}
