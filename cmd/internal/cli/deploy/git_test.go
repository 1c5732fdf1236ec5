package deploy

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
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
	leaveCI(t)
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", `
		export GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@b GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@b
		commit() { GIT_COMMITTER_DATE="200$1-01-01T00:00:00Z" git commit -q --allow-empty -m "$2" $3; }
		git init -qb main ahead && cd ahead && commit 1 One
		git clone -q . ../stale && git clone -q --depth 1 "file://$PWD" ../old-job && commit 2 Two
		for name in running behind forked amended branch detached detached-fork; do git clone -q . ../$name; done
		commit 3 Three && git clone -q --depth 1 "file://$PWD" ../shallow && mkdir src && touch src/new notes
		git clone -q . ../later && (cd ../later && commit 4 Four) && git clone -q --depth 1 "file://$PWD/../later" ../later-job
		git clone -q ../stale ../newer && (cd ../newer && commit 4 Other)
		git clone -q . ../merge && cd ../merge && git checkout -q HEAD~2 && commit 4 Base
		for job in main^:first-push main:second-push; do
			git checkout -q --detach && git merge -q --no-ff -m Merge ${job%:*} && git branch trial
			git clone -q --single-branch -b trial "file://$PWD" ../${job#*:} && git -C ../${job#*:} checkout -q --detach
			git clone -q --depth 1 -b trial "file://$PWD" ../shallow-${job#*:}
			git checkout -q HEAD^ && git branch -qD trial
		done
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
		"amended": "^/$", "branch": "^/$", "detached": "goes 1 commit back.*/$", "detached-fork": "^/.*does not build on",
		"old-job": "is older than.*/$", "shallow": "^/$", "later-job": "^/this clone is shallow", ".": "^this is no git checkout.*/$",
	} {
		repo := repository(filepath.Join(dir, checkout))
		hazard, doubt := repo.compareHistory(t.Context(), running, revisionOf(t, string(repo)))
		if !regexp.MustCompile(want).MatchString(hazard + "/" + doubt) {
			t.Errorf("%s: the hazard is %q, and the doubt %q", checkout, hazard, doubt)
		}
	}

	unpushed := &api.Release{Revision: revisionOf(t, dir+"/forked")}
	if hazard, _ := repository(dir+"/later-job").compareHistory(t.Context(), unpushed, revisionOf(t, dir+"/later-job")); hazard == "" {
		t.Errorf("a shallow clone may replace %+v", unpushed.Revision)
	}

	for shipped, isDirty := range map[string]bool{"src": true, "src/new": true, "src/old": false} {
		got := revisionOf(t, dir+"/ahead", dir+"/ahead/"+shipped)
		if strings.HasSuffix(got.Commit, api.DirtySuffix) != isDirty || got.Branch != "main" || got.Subject != "Three" {
			t.Errorf("with %s, the revision is %+v", shipped, got)
		}
	}

	first := revisionOf(t, dir+"/stale").Commit
	origin := filepath.Base(dir) + "/ahead"
	for checkout, want := range map[string]api.Repository{
		"ahead/src": {FirstCommit: first, Folder: "src/"}, "forked": {FirstCommit: first, Origin: origin}, "shallow": {Origin: origin},
	} {
		if got := repository(filepath.Join(dir, checkout)).identity(t.Context()); got != want {
			t.Errorf("%s is %+v, want %+v", checkout, got, want)
		}
	}

	for checkout, want := range map[string]bool{"behind": true, "stale": false} {
		if repository(filepath.Join(dir, checkout)).hasCommit(t.Context(), running.Commit) != want {
			t.Errorf("%s has the running commit: %t", checkout, !want)
		}
	}

	t.Run("after a tag", func(t *testing.T) {
		t.Setenv("GITHUB_REF_TYPE", "tag")
		t.Setenv("GITHUB_REF_NAME", "v1.2")
		tagged := *running
		tagged.Branch = revisionOf(t, dir+"/detached").Branch
		for checkout, want := range map[string]string{
			"ahead": "^/$", "stale": "is older than.*/$", "old-job": "is older than.*/$", "newer": "^/.*does not build on",
		} {
			repo := repository(filepath.Join(dir, checkout))
			hazard, doubt := repo.compareHistory(t.Context(), &tagged, revisionOf(t, string(repo)))
			if !regexp.MustCompile(want).MatchString(hazard + "/" + doubt) {
				t.Errorf("%s: the hazard is %q, and the doubt %q", checkout, hazard, doubt)
			}
		}
	})

	t.Run("a pull request", func(t *testing.T) {
		t.Setenv("GITHUB_REF", "refs/pull/7/merge")
		t.Setenv("GITHUB_HEAD_REF", "feature")
		job := func(checkout string) (repository, api.Revision) {
			repo := repository(filepath.Join(dir, checkout))
			head, _ := repo.git(t.Context(), "rev-parse", "HEAD")
			t.Setenv("GITHUB_SHA", head)
			return repo, revisionOf(t, string(repo))
		}
		firstRepo, first := job("first-push")
		secondRepo, second := job("second-push")
		if hazard, doubt := secondRepo.compareHistory(t.Context(), &api.Release{Revision: first}, second); hazard+doubt != "" {
			t.Errorf("the second push: the hazard is %q, and the doubt %q", hazard, doubt)
		}
		if hazard, _ := firstRepo.compareHistory(t.Context(), &api.Release{Revision: second}, first); hazard == "" {
			t.Error("the first push's job may run again")
		}
		if _, shallow := job("shallow-second-push"); shallow.Commit != second.Commit || shallow.Committed == 0 || second.Subject != "Three" {
			t.Errorf("the revision is %+v, and at depth 1 %+v", second, shallow)
		}
		if own := revisionOf(t, dir+"/first-push"); own.Subject != "Merge" {
			t.Errorf("a merge that is not GitHub's gives %+v", own)
		}
	})

	t.Run("a git that always fails", func(t *testing.T) {
		bin := t.TempDir()
		if err := os.WriteFile(bin+"/git", []byte("#!/bin/sh\necho no developer tools >&2; exit 1"), 0o700); err != nil {
			t.Fatal(err)
		}
		t.Setenv("PATH", bin)
		for checkout, isError := range map[string]bool{".": false, "ahead/src": true} {
			if _, err := repository(filepath.Join(dir, checkout)).revision(t.Context(), nil); (err != nil) != isError {
				t.Errorf("%s: the error is %v", checkout, err)
			}
		}
	})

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

func TestOrigin(t *testing.T) {
	for url, want := range map[string]string{
		"git@example.com:Alice/docker.git": "alice/docker", "https://ci:token@example.com/alice/docker/": "alice/docker",
		"https://example.com/org/shop/_git/web": "shop/web", "https://token@example.com": "example.com", "": "",
	} {
		if got := originOf(url); got != want {
			t.Errorf("%s gives %q, want %q", url, got, want)
		}
	}
}

// leaveCI hides the job that runs the tests.
func leaveCI(t *testing.T) {
	t.Helper()
	for _, variable := range slices.Concat(ciBranches, ciTags, []string{"GITHUB_REF", "GITHUB_REF_TYPE"}) {
		t.Setenv(variable, "")
	}
}

func attemptAfter(running api.Release) *deployAttempt {
	running.State = api.ReleaseDeployed
	return &deployAttempt{deployer: &deployer{}, stack: &stackState{Stack: api.Stack{Releases: []api.Release{running}}}}
}
