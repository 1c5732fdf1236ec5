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

func revisionOf(t *testing.T, dir string, shipped ...string) api.Revision {
	t.Helper()
	revision, err := repository(dir).revision(t.Context(), func() []string { return shipped })
	if err != nil {
		t.Fatal(err)
	}
	return revision
}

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
		if got := revisionOf(t, dir).Commit; got != commit {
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
	for _, variable := range ciBranches {
		t.Setenv(variable, "")
	}
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", `
		export GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@b GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@b
		commit() { GIT_COMMITTER_DATE="200$1-01-01T00:00:00Z" git commit -q --allow-empty -m "$2" $3; }
		git init -qb main ahead && cd ahead && commit 1 One
		git clone -q . ../stale && git clone -q --depth 1 "file://$PWD" ../old-job && commit 2 Two
		for name in running behind forked amended branch detached detached-fork; do git clone -q . ../$name; done
		commit 3 Three && git clone -q --depth 1 "file://$PWD" ../shallow && mkdir src && touch src/new notes
		cd ../behind && git reset -q --hard HEAD^
		cd ../forked && git reset -q --hard HEAD^ && commit 4 Other
		cd ../amended && commit 4 Better --amend
		cd ../branch && git checkout -qb hotfix HEAD^
		cd ../detached && git checkout -q HEAD^
		cd ../detached-fork && git checkout -q HEAD^ && commit 4 Other`)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	running := &api.Release{Revision: revisionOf(t, dir+"/running")}
	running.Commit += api.DirtySuffix

	for checkout, want := range map[string]string{
		"ahead": "^/$", "behind": "goes 1 commit back.*/$", "forked": "lacks 1 commit.*/$", "stale": "does not have.*/$",
		"amended": "^/$", "branch": "^/$", "detached": "goes 1 commit back.*/$", "detached-fork": "^/$",
		"old-job": "is older than.*/$", "shallow": "^/this clone is shallow", ".": "^/this is no git checkout",
	} {
		repo := repository(filepath.Join(dir, checkout))
		hazard, doubt := repo.compareHistory(t.Context(), running, revisionOf(t, string(repo)))
		if !regexp.MustCompile(want).MatchString(hazard + "/" + doubt) {
			t.Errorf("%s: the hazard is %q, and the doubt %q", checkout, hazard, doubt)
		}
	}

	for shipped, isDirty := range map[string]bool{"src": true, "src/new": true, "src/old": false} {
		got := revisionOf(t, dir+"/ahead", dir+"/ahead/"+shipped)
		if strings.HasSuffix(got.Commit, api.DirtySuffix) != isDirty || got.Branch != "main" || got.Subject != "Three" {
			t.Errorf("with %s, the revision is %+v", shipped, got)
		}
	}

	first := revisionOf(t, dir+"/stale").Commit
	for checkout, want := range map[string]api.Repository{
		"ahead/src": {FirstCommit: first, Folder: "src/"}, "forked": {FirstCommit: first, Origin: "ahead"}, "shallow": {Origin: "ahead"},
	} {
		if got := repository(filepath.Join(dir, checkout)).identity(t.Context()); got != want {
			t.Errorf("%s is %+v, want %+v", checkout, got, want)
		}
	}

	t.Run("a preview", func(t *testing.T) {
		a := attemptAfter(*running)
		a.stack.Policy.Lifetime = time.Hour
		a.request.Revision = revisionOf(t, dir+"/behind")
		if a.checkHistory(t.Context(), repository(dir+"/behind"), nil); len(a.request.Hazards) > 0 {
			t.Errorf("the hazards are %q", a.request.Hazards)
		}
	})

	t.Run("another owner", func(t *testing.T) {
		t.Setenv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1")
		t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull) // which may list safe directories
		t.Setenv("GIT_CONFIG_NOSYSTEM", "1")
		repo, a := repository(dir+"/behind"), attemptAfter(*running)
		_, err := repo.revision(t.Context(), nil)
		if a.checkHistory(t.Context(), repo, err); !strings.Contains(strings.Join(a.request.Hazards, ""), "--add safe.directory") {
			t.Errorf("the hazards are %q", a.request.Hazards)
		}
	})
}

func attemptAfter(running api.Release) *deployAttempt {
	running.State = api.ReleaseDeployed
	return &deployAttempt{deployer: &deployer{}, stack: &stackState{Stack: api.Stack{Releases: []api.Release{running}}}}
}
