package deploy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/opencontainers/go-digest"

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

	isRun   bool // a service runs the image, which is not only another's base
	started bool // resolveJob has been called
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
	for _, job := range r.jobs {
		if err := r.resolveJob(ctx, job); err != nil {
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
	r.jobs = append(r.jobs, &buildJob{Job: job, Build: spec, isRun: service != nil})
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

// resolveJob finds a cached image for a job or runs the builder, and records the image under each of the job's tags.
func (r *imageResolver) resolveJob(ctx context.Context, job *buildJob) error {
	if job.started {
		return nil
	}
	job.started = true

	inputs, err := r.resolveInputs(ctx, job)
	if err != nil {
		return err
	}
	result, err := r.findPrebuilt(ctx, job, inputs)
	if err == nil && result.Ref == "" {
		result, err = r.findCachedBuild(ctx, job, inputs)
	}
	if err != nil {
		return job.wrapError(err)
	}

	if result.Ref == "" || r.isRetaggedSince(ctx, job, result.Built) {
		if err := r.stack.checkBuildPlatform(job.Platform); err != nil && job.isRun {
			return job.wrapError(err)
		}
		if err := r.checkLostArguments(ctx, job); err != nil {
			return job.wrapError(err)
		}
		if err := r.announce("build", job.Tags...); err != nil {
			return err
		}
		result = resolvedImage{}
		if !r.dryRun {
			result, err = r.build(ctx, job, inputs)
			if err != nil {
				return job.wrapError(err)
			}
		}
	}

	result.PinnedBases = slices.DeleteFunc(slices.Sorted(maps.Values(inputs.Images)), func(ref string) bool { return !isPinned(ref) })
	for _, tag := range job.Tags {
		if result.Ref != "" {
			result.Ref = image.TagOf(tag) + "@" + image.DigestOf(result.Ref).String()
		}
		r.resolved[fullRef(tag)] = result
	}
	return nil
}

func (j *buildJob) wrapError(err error) error {
	return fmt.Errorf("service %s: build %s: %w", j.Service, j.Image, err)
}

// resolveInputs reads a job's inputs. If another job produces one of the base images, that job is resolved first.
func (r *imageResolver) resolveInputs(ctx context.Context, job *buildJob) (buildInputs, error) {
	inputs := buildInputs{Inputs: job.Inputs(ctx), pinnedBases: map[string]string{}}
	for _, name := range slices.Sorted(maps.Keys(inputs.Images)) {
		ref := inputs.Images[name]
		if baseJob := r.jobFor(ref); baseJob != nil {
			if err := r.resolveJob(ctx, baseJob); err != nil {
				return buildInputs{}, err
			}
		}
		if err := r.pullBaseIfDue(ctx, job, ref); err != nil {
			return buildInputs{}, job.wrapError(err)
		}
		if base, ok := r.resolved[fullRef(ref)]; ok {
			inputs.pinnedBases[name] = base.Ref
		}
	}
	r.setCacheKeys(ctx, job, &inputs)
	return inputs, nil
}

// build runs the builder, and returns the new image with the facts that a later deploy needs to reuse it.
func (r *imageResolver) build(ctx context.Context, job *buildJob, inputs buildInputs) (resolvedImage, error) {
	if inputs.HasOtherModes {
		fmt.Fprintln(r.console.Out, "Note: the build gets its files as the umask 022 would leave them: COPY --chmod sets other modes")
	}

	// Build under a temporary tag that no service follows. The real tags move when the release has succeeded.
	pendingTag := image.Pending(job.Image, r.claim.request.Token)
	if err := r.reserve(ctx, pendingTag); err != nil {
		return resolvedImage{}, err
	}
	bases, err := r.basesToPin(ctx, job, inputs)
	if err != nil {
		return resolvedImage{}, err
	}
	if err := job.Run(ctx, r.client, *r.console, []string{pendingTag}, bases); err != nil {
		return resolvedImage{}, err
	}
	img, err := r.inspectNew(ctx, pendingTag)
	if err != nil {
		return resolvedImage{}, err
	}
	return r.describeBuild(ctx, job, inputs, img, pendingTag)
}

// describeBuild returns the record of an image that was built from inputs under a tag.
func (r *imageResolver) describeBuild(
	ctx context.Context, job *buildJob, inputs buildInputs, img *mobyimage.InspectResponse, tag string,
) (result resolvedImage, err error) {
	result.local = img
	result.Ref = image.TagOf(job.Image) + "@" + digestOf(img, tag)
	result.Built = r.buildTime(ctx, job, inputs.lookupKeys, img.Metadata.LastTagTime)

	// If a file was saved during the build, the image may contain either version of the file.
	isCacheable := inputs.cacheKey != "" && job.Inputs(ctx).Digest == inputs.Digest
	for _, name := range slices.Sorted(maps.Keys(inputs.Images)) {
		ref := inputs.Images[name]
		chosen := r.chosenBases[fullRef(ref)]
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
