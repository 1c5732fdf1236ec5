package checkout

import (
	"maps"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

func TestCommitTimes(t *testing.T) {
	const script = `set -e
commit() { git add -A 2>/dev/null; GIT_COMMITTER_DATE="$1 +0000" git -c user.name=a -c user.email=a@example.com commit -qm change; }
mkdir -p site/theme
(cd site/theme; git init -q; echo 1 >style; commit 1500000001; echo 2 >style; commit 1500000002)
git init -q
for name in first 'two words' edited; do echo 1 >"site/$name"; done
commit 1500000003
echo 2 >'site/two words'; ln -s site/edited link
commit 1500000004
echo 2 >site/edited; echo 1 >site/untracked`
	dir := t.TempDir()
	setUp := exec.CommandContext(t.Context(), "sh", "-c", script)
	setUp.Dir = dir
	if out, err := setUp.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	for root, want := range map[string]map[string]time.Time{
		"site":           {"first": {}, "two words": time.Unix(1500000004, 0), "theme/style": time.Unix(1500000002, 0)},
		"site/two words": {".": time.Unix(1500000004, 0)},
		"link":           {},
	} {
		got := CommitTimes(t.Context(), filepath.Join(dir, root))
		delete(got, "theme") // the nested repository itself is no file
		if !maps.EqualFunc(got, want, time.Time.Equal) {
			t.Errorf("%s has the times %v, want %v", root, got, want)
		}
	}
}
