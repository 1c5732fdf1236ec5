package deploy

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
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
		if got := repository(dir).revision(t.Context(), func() []string { return nil }).Commit; got != commit {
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

func TestWhatACheckoutKnowsOfTheRunningCommit(t *testing.T) {
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", `
		commit() { git -c user.name=a -c user.email=a@b commit -q --allow-empty -m "$1"; }
		git init -qb main ahead && cd ahead && commit One && git clone -q . ../stale && commit Two && git rev-parse --short=12 HEAD
		git clone -q . ../behind && git clone -q . ../forked && commit Three && git clone -q --depth 1 "file://$PWD" ../shallow
		mkdir src && touch src/new notes
		cd ../behind && git reset -q --hard HEAD^ && cd ../forked && git reset -q --hard HEAD^ && commit Other`)
	cmd.Dir = dir
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	running := &api.Release{Revision: api.Revision{Commit: strings.TrimSpace(string(out)) + api.DirtySuffix}}

	for checkout, want := range map[string]string{
		"ahead": "^/$", "behind": "goes 1 commit back.*/$", "forked": "lacks 1 commit.*/$", "stale": "does not have.*/$",
		"shallow": "^/this clone is shallow", ".": "^/this is no git checkout",
	} {
		repo := repository(filepath.Join(dir, checkout))
		hazard, doubt := repo.compareHistory(t.Context(), running, repo.revision(t.Context(), func() []string { return nil }))
		if !regexp.MustCompile(want).MatchString(hazard + "/" + doubt) {
			t.Errorf("%s: the hazard is %q, and the doubt %q", checkout, hazard, doubt)
		}
	}

	for shipped, isDirty := range map[string]bool{"src": true, "src/new": true, "src/old": false} {
		got := repository(dir+"/ahead").revision(t.Context(), func() []string { return []string{dir + "/ahead/" + shipped} })
		if strings.HasSuffix(got.Commit, api.DirtySuffix) != isDirty || got.Branch != "main" || got.Subject != "Three" {
			t.Errorf("with %s, the revision is %+v", shipped, got)
		}
	}
}
