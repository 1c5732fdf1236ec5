package deploy

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

func TestCommitLeavesGitAlone(t *testing.T) {
	dir := t.TempDir()
	sh := func(line string) []byte {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-c", line)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
		return out
	}
	want := func(commit string) {
		t.Helper()
		if got := gitCommit(t.Context(), dir); got != commit {
			t.Errorf("the commit is %q, want %q", got, commit)
		}
	}

	sh("git init -q && echo 1 > a && git add a")
	want("")

	id := strings.TrimSpace(string(sh("git -c user.name=a -c user.email=a@b commit -qm a && touch new && git rev-parse --short=12 HEAD")))
	if err := os.Chtimes(dir+"/a", time.Time{}, time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	index := sh("cat .git/index")
	if want(id); !bytes.Equal(sh("cat .git/index"), index) {
		t.Error("the index has changed, and so would a copy of the folder")
	}

	sh("echo 2 > a")
	want(id + "-dirty")
}
