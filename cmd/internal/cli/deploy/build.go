package deploy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"

	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/build"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/runtime/image"
)

// This file builds the images of a deploy. The deploy then submits a release, a new version of the stack's services, which
// refers to each image by its digest.

// buildJob is one run of the builder. Services whose builds differ only in the image's tags share a job.
type buildJob struct {
	*build.Job
	composefile.Build // of the first service that needs the job

	isRun       bool                     // a service runs the image, which is not only another's base
	inputs      buildInputs              // as they were before the build
	chosenBases map[string]resolvedImage // by tag: see chooseBase
}

// buildInputs describes the files and base images that a job reads.
type buildInputs struct {
	build.Inputs
	// pinnedBases are the base images that this deploy builds or pulls itself, by their names in the Dockerfile. They
	// are pinned to digests because their tags move only after the release. In a dry run a value may be empty.
	pinnedBases map[string]string
	cacheKey    digest.Digest   // empty if the build cannot be cached
	lookupKeys  []digest.Digest // cacheKey, and the other keys that mean the same inputs
}

// buildAll builds the application's images, or reuses earlier builds, and records the results in r.resolved.
func (r *imageResolver) buildAll(ctx context.Context, app *composefile.Application) (err error) {
	lacksDockerfile := slices.ContainsFunc(app.Services, func(s composefile.Service) bool { return s.MissingDockerfile != "" })
	if len(app.Builds) == 0 && !lacksDockerfile || r.noBuild {
		return nil
	}
	if r.previousBuilds, err = r.cluster.StackBuilds(ctx, r.stack.name); err != nil {
		return err
	}
	if err := r.checkMissingDockerfiles(app); err != nil {
		return err
	}

	for _, b := range app.Builds {
		if err := r.addJob(ctx, app, b); err != nil {
			return fmt.Errorf("service %s: %w", b.Service, err)
		}
	}
	for _, jobs := range build.Rounds(r.jobs, func(job *buildJob) *build.Job { return job.Job }) {
		if err := r.resolveJobs(ctx, jobs); err != nil {
			return err
		}
	}
	return nil
}

// checkMissingDockerfiles refuses to keep a service on the image of an earlier build, because its Dockerfile was moved or misspelt.
func (r *imageResolver) checkMissingDockerfiles(app *composefile.Application) error {
	for _, service := range app.Services {
		existing := r.stack.service(service.Spec.Name)
		keepsBuild := isPinnedFromTag(existing, imageOf(service.Spec)) && r.wasBuilt(imageOf(existing.Spec))
		if service.MissingDockerfile != "" && keepsBuild && !r.isProbe {
			return fmt.Errorf("service %s runs an earlier build, and %s does not exist: correct the path, or add --no-build",
				service.Spec.Name, service.MissingDockerfile)
		}
	}
	return nil
}

// addJob adds a service's build to r.jobs, unless the build is unnecessary.
func (r *imageResolver) addJob(ctx context.Context, app *composefile.Application, spec composefile.Build) error {
	if r.jobFor(spec.Image) != nil {
		return nil
	}

	service := find(app.Services, func(s *composefile.Service) bool { return s.Spec.Name == spec.Service })
	if service != nil {
		isPublished, err := r.usesPublishedImage(ctx, *service)
		if err != nil {
			return err
		}
		if isPublished {
			note := fmt.Sprintf("%s is not built, because its pull policy is %s and %s exists: --build builds it",
				spec.Service, r.pullPolicy(*service), spec.Image)
			app.Notes = append(app.Notes, note)
			return nil
		}
	}

	job, err := build.NewJob(spec.Args, spec.Dockerfile, spec.Env...)
	if err != nil {
		return err
	}
	if len(r.stack.otherPlatforms()) == 0 {
		job.DefaultPlatform = platformOf(r.stack.node(r.stack.localNodeID))
	}

	for _, existing := range r.jobs {
		differsOnlyInTags := existing.Key == job.Key && !r.hasOwnBuild(ctx, existing.Image) && !r.hasOwnBuild(ctx, spec.Image)
		if differsOnlyInTags {
			existing.Tags = append(existing.Tags, job.Tags...)
			return nil
		}
	}
	r.jobs = append(r.jobs, &buildJob{Job: job, Build: spec, isRun: service != nil, chosenBases: map[string]resolvedImage{}})
	return nil
}

// jobFor returns the job that produces the tag ref, or nil.
func (r *imageResolver) jobFor(ref string) *buildJob {
	for _, job := range r.jobs {
		if slices.ContainsFunc(job.Tags, func(tag string) bool { return fullRef(tag) == fullRef(ref) }) {
			return job
		}
	}
	return nil
}

// resolveJobs finds a cached image for each of some jobs, runs the builder for the others, and records the images. The jobs must
// not need each other. Only reading and building happen concurrently, because the resolver may ask the user.
func (r *imageResolver) resolveJobs(ctx context.Context, jobs []*buildJob) error {
	files := readInputs(ctx, jobs)

	var runs []build.Run
	var building []*buildJob
	for i, job := range jobs {
		var err error
		if job.inputs, err = r.resolveInputs(ctx, job, files[i]); err != nil {
			return job.wrapError(err)
		}
		run, err := r.reuseOrPrepare(ctx, job)
		if err != nil {
			return job.wrapError(err)
		}
		if run != nil {
			runs, building = append(runs, *run), append(building, job)
		}
	}

	if failed, err := build.RunAll(ctx, r.client, *r.console, runs); err != nil {
		return building[failed].wrapError(err)
	}

	files = readInputs(ctx, building)
	for i, job := range building {
		result, err := r.describeNewBuild(ctx, job, runs[i].Tags[0], files[i])
		if err != nil {
			return job.wrapError(err)
		}
		r.recordBuild(job, result)
	}
	return nil
}

// readInputs returns the current inputs of some jobs.
func readInputs(ctx context.Context, jobs []*buildJob) []build.Inputs {
	inputs := make([]build.Inputs, len(jobs))
	var g errgroup.Group
	g.SetLimit(runtime.NumCPU())
	for i, job := range jobs {
		g.Go(func() error {
			inputs[i] = job.Inputs(ctx)
			return nil
		})
	}
	_ = g.Wait()
	return inputs
}

// reuseOrPrepare records a cached image for a job, or returns the run that will build one. In a dry run it records the lack of an image.
func (r *imageResolver) reuseOrPrepare(ctx context.Context, job *buildJob) (*build.Run, error) {
	result, err := r.findPrebuilt(ctx, job, job.inputs)
	if err == nil && result.Ref == "" {
		result, err = r.findCachedBuild(ctx, job, job.inputs)
	}
	if err != nil {
		return nil, err
	}
	if result.Ref != "" && !r.isRetaggedSince(ctx, job, result.Built) {
		r.recordBuild(job, result)
		return nil, nil
	}

	if err := r.stack.checkBuildPlatform(job.Platform); err != nil && job.isRun {
		return nil, err
	}
	if err := r.checkLostArguments(ctx, job); err != nil {
		return nil, err
	}
	if err := r.announce("build", job.Tags...); err != nil {
		return nil, err
	}
	if r.dryRun {
		r.recordBuild(job, resolvedImage{})
		return nil, nil
	}
	return r.prepareRun(ctx, job)
}

// recordBuild records a job's image under each of the job's tags.
func (r *imageResolver) recordBuild(job *buildJob, result resolvedImage) {
	result.PinnedBases = slices.DeleteFunc(slices.Sorted(maps.Values(job.inputs.Images)), func(ref string) bool { return !isPinned(ref) })
	for _, tag := range job.Tags {
		if result.Ref != "" {
			result.Ref = image.TagOf(tag) + "@" + image.DigestOf(result.Ref).String()
		}
		r.resolved[fullRef(tag)] = result
	}
}

func (j *buildJob) wrapError(err error) error {
	return fmt.Errorf("service %s: build %s: %w", j.Service, j.Image, err)
}

// resolveInputs adds the bases and the cache keys to a job's files. The jobs that produce the bases must have been resolved.
func (r *imageResolver) resolveInputs(ctx context.Context, job *buildJob, files build.Inputs) (buildInputs, error) {
	inputs := buildInputs{Inputs: files, pinnedBases: map[string]string{}}
	for _, name := range slices.Sorted(maps.Keys(inputs.Images)) {
		ref := inputs.Images[name]
		if err := r.pullBaseIfDue(ctx, job, ref); err != nil {
			return buildInputs{}, err
		}
		if base, ok := r.resolved[fullRef(ref)]; ok {
			inputs.pinnedBases[name] = base.Ref
		}
	}
	r.setCacheKeys(ctx, job, &inputs)
	return inputs, nil
}

// prepareRun reserves the tag that a job builds, and chooses its bases.
func (r *imageResolver) prepareRun(ctx context.Context, job *buildJob) (*build.Run, error) {
	if job.inputs.HasOtherModes {
		fmt.Fprintln(r.console.Out, "Note: the build gets its files as the umask 022 would leave them: COPY --chmod sets other modes")
	}

	// Build under a temporary tag that no service follows. The real tags move when the release has succeeded.
	pendingTag := image.Pending(job.Image, r.claim.request.Token)
	if err := r.reserve(ctx, pendingTag); err != nil {
		return nil, err
	}
	bases, err := r.basesToPin(ctx, job, job.inputs)
	if err != nil {
		return nil, err
	}
	return &build.Run{Job: job.Job, Name: job.Service, Tags: []string{pendingTag}, Images: bases}, nil
}

// describeNewBuild returns the image that a job has built, with the facts that a later deploy needs to reuse it. after are the job's
// inputs after the build.
func (r *imageResolver) describeNewBuild(ctx context.Context, job *buildJob, tag string, after build.Inputs) (resolvedImage, error) {
	img, err := r.inspectNew(ctx, tag)
	if err != nil {
		return resolvedImage{}, err
	}

	// If a file was saved during the build, the image may contain either version of the file.
	inputs := job.inputs
	if after.Digest != inputs.Digest {
		inputs.cacheKey = ""
	}
	return r.describeBuild(ctx, job, inputs, img, tag)
}

// describeBuild returns the record of an image that was built from inputs under a tag.
func (r *imageResolver) describeBuild(
	ctx context.Context, job *buildJob, inputs buildInputs, img *mobyimage.InspectResponse, tag string,
) (result resolvedImage, err error) {
	result.local = img
	result.Ref = image.TagOf(job.Image) + "@" + digestOf(img, tag)
	result.Built = r.buildTime(ctx, job, inputs.lookupKeys, img.Metadata.LastTagTime)

	isCacheable := inputs.cacheKey != ""
	for _, name := range slices.Sorted(maps.Keys(inputs.Images)) {
		ref := inputs.Images[name]
		chosen := job.chosenBases[fullRef(ref)]
		base := cmp.Or(r.resolved[fullRef(ref)].local, chosen.local)
		if base == nil {
			if base, err = r.inspect(ctx, ref); err != nil {
				return resolvedImage{}, err
			}
		}
		if base != nil {
			result.Bases = append(result.Bases, base.ID)
			result.BaseRefs = append(result.BaseRefs, cmp.Or(r.latestBases[fullRef(ref)], chosen.Ref, pinnedRef(ref, base)))
		} else {
			latest, _ := r.resolveInRegistry(ctx, fullRef(ref)) // without a digest, stack outdated says that it cannot check
			result.RemoteBases = append(result.RemoteBases, cmp.Or(latest, fullRef(ref)))
		}

		// A base image's ONBUILD triggers may read files that the cache key does not cover.
		mayHaveTriggers := base == nil || (base.Config != nil && len(base.Config.OnBuild) > 0)
		if mayHaveTriggers {
			isCacheable = false
		}
	}

	if isCacheable {
		result.Inputs = inputs.cacheKey
	}
	return result, nil
}

// wouldBuild reports whether a dry run has skipped the build of ref's tag.
func (r *imageResolver) wouldBuild(ref string) bool {
	resolved, ok := r.resolved[image.TagOf(ref)]
	return ok && resolved.Ref == ""
}

// actionMayUpdate is shown in a dry run's plan instead of api.ActionKeep, if only a build can tell.
const actionMayUpdate api.Action = "may update"

// explainSkippedBuilds adds to the plan of a dry run what its skipped builds may change.
func (r *imageResolver) explainSkippedBuilds(plan api.StackPlan) {
	replaced := map[string]bool{}
	for _, service := range r.services { // each after its dependencies
		step := find(plan.Steps, func(step *api.PlanStep) bool { return step.Service == service.Spec.Name })
		if step == nil || step.Action == api.ActionCreate || r.limits.NoRecreate {
			continue
		}

		restartsWith := find(service.DependsOn, func(d *api.Dependency) bool { return d.Restart && replaced[d.Service] })
		switch {
		case r.wouldBuild(imageOf(service.Spec)):
			step.Why = append(step.Why, "~ image, if the build changes it")
		case restartsWith != nil && !step.ReplacesReplicas:
			step.Why = append(step.Why, "it restarts if "+restartsWith.Service+" is updated")
		default:
			continue
		}
		replaced[step.Service] = true
		if step.Action == api.ActionKeep {
			step.Action = actionMayUpdate
		}
	}
}
