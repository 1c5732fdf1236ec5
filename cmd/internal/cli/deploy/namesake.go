package deploy

import (
	"context"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
	"github.com/minictl/minictl/runtime/image"
)

// Two projects can have one name, most easily if both are in a folder such as docker or app. The second would take over the first one's
// services and data. This file tells that from another checkout of the same project. The daemon refuses it: see ownership.Namesake.

// projectTraits are what is known of the project that a stack was deployed from, or of the one that is to be deployed.
type projectTraits struct {
	source     string // MACHINE:PATH
	repository api.Repository
	hasCommit  bool
	// hasRunningCommit is set for a checkout that has the stack's running commit.
	hasRunningCommit bool
	// images has the name of each service's image, without a tag, by service. It is empty for a service that the command leaves out.
	images map[string]string
}

// isOtherProject reports whether the stack belongs to another project than the one that is to be deployed.
func (a *deployAttempt) isOtherProject(ctx context.Context) bool {
	running := a.stack.Running()
	theirs := projectTraits{
		source: a.stack.Source, repository: a.stack.Repository, hasCommit: running != nil && running.Commit != "", images: map[string]string{},
	}
	for _, service := range a.stack.ownServices() {
		theirs.images[service.Spec.Name] = imageNameOf(service.Spec)
	}

	ours := projectTraits{
		source: a.request.Spec.Source, repository: a.request.Spec.Repository, hasCommit: a.request.Commit != "", images: map[string]string{},
	}
	for _, name := range a.app.Inactive {
		ours.images[name] = ""
	}
	for _, service := range a.app.Services {
		ours.images[service.Spec.Name] = imageNameOf(service.Spec)
	}

	if a.project.IsNamedAfterFolder() {
		ours.hasRunningCommit = theirs.hasCommit && repository(a.project.Dir).hasCommit(ctx, running.Commit)
		return ours.isNamesakeByChance(theirs)
	}
	// With IgnoreOrphans, several projects share a stack on purpose.
	return !a.project.IgnoreOrphans && ours.isNamesakeByChoice(theirs)
}

// IsCertainlyOtherProject reports whether git or this machine's folders show that a stack was deployed from another project. A deploy
// of such a project is refused too.
func IsCertainlyOtherProject(ctx context.Context, project *composefile.Project, site api.StackSite) bool {
	theirs := projectTraits{source: site.Source, repository: site.Repository}
	ours := projectTraits{source: sourceOf(project)}
	if repo := repository(project.Dir); site.Repository != (api.Repository{}) && repo.exists() {
		ours.repository = repo.identity(ctx)
	}

	if project.IsNamedAfterFolder() {
		_, isKnown := ours.repository.SharesHistory(theirs.repository)
		return ours.isBeside(theirs) || isKnown && ours.isNamesakeByChance(theirs)
	}
	// Without services to compare, only the repositories decide.
	return !project.IgnoreOrphans && ours.isNamesakeByChoice(theirs)
}

// sourceOf returns a project's api.StackSite.Source.
func sourceOf(project *composefile.Project) string { return requester.Machine() + ":" + project.Dir }

func imageNameOf(spec swarm.ServiceSpec) string {
	tag := image.TagOf(spec.TaskTemplate.ContainerSpec.Image)
	return tag[:max(0, strings.LastIndexByte(tag, ':'))]
}

// isNamesakeByChoice decides for a project that has a name of its own. That is the same project, unless something shows otherwise.
func (p projectTraits) isNamesakeByChoice(other projectTraits) bool {
	if isSame, isKnown := p.repository.SharesHistory(other.repository); isKnown && (isSame || !p.mayBeForkOf(other)) {
		return !isSame
	}
	for name := range other.images {
		if p.sharesService(other, name) {
			return false
		}
	}
	return other.source != "" && other.source != p.source && len(other.images) > 0
}

// isNamesakeByChance decides for a project that is named after its folder. That is another project, unless something shows otherwise.
func (p projectTraits) isNamesakeByChance(other projectTraits) bool {
	if p.isBeside(other) {
		return true
	}
	if isSame, isKnown := p.repository.SharesHistory(other.repository); isKnown {
		return !isSame || p.repository.Folder != other.repository.Folder
	}
	if other.source == "" || other.source == p.source {
		return false
	}

	// Services prove little: many projects have a db and a web, and a built image is named after the project.
	hasWholeHistory := p.repository.FirstCommit != ""
	if hasWholeHistory && other.hasCommit && !p.hasRunningCommit {
		return true
	}

	machine, dir, _ := strings.Cut(p.source, ":")
	otherMachine, otherDir, _ := strings.Cut(other.source, ":")
	mayBeSame := machine == otherMachine || dir == otherDir || p.hasRunningCommit
	return !mayBeSame || p.lacksServiceOf(other) && other.lacksServiceOf(p)
}

// isBeside reports whether the other project is in another folder of the same name, which is still on this machine.
func (p projectTraits) isBeside(other projectTraits) bool {
	machine, dir, _ := strings.Cut(p.source, ":")
	otherDir, isOnThisMachine := strings.CutPrefix(other.source, machine+":")
	if !isOnThisMachine || filepath.Base(dir) != filepath.Base(otherDir) {
		return false
	}
	theirs, err := os.Stat(otherDir)
	ours, _ := os.Stat(dir)
	return err == nil && !os.SameFile(theirs, ours)
}

// mayBeForkOf reports whether the repositories have one name, and no first commits to tell them apart.
func (p projectTraits) mayBeForkOf(other projectTraits) bool {
	ours, theirs := p.repository, other.repository
	return (ours.FirstCommit == "" || theirs.FirstCommit == "") && path.Base(ours.Origin) == path.Base(theirs.Origin)
}

// lacksServiceOf reports whether the other project has a service that this one does not share.
func (p projectTraits) lacksServiceOf(other projectTraits) bool {
	for name := range other.images {
		if !p.sharesService(other, name) {
			return true
		}
	}
	return false
}

// sharesService reports whether this project also has one of the other's services, with an image of the same name.
func (p projectTraits) sharesService(other projectTraits, name string) bool {
	ours, exists := p.images[name]
	theirs := other.images[name]
	return exists && (ours == theirs || ours == "" || theirs == "")
}
