package deploy

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/build"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/runtime/image"
)

// buildJob is one build, for all services that differ only in the names of its image.
type buildJob struct {
	*build.Job
	composefile.Build // of the first

	started bool
}

// buildAll gives the tags of an application's builds their images.
func (i *imageResolver) buildAll(ctx context.Context, app *composefile.Application) (err error) {
	if len(app.Builds) == 0 || i.noBuild {
		return nil
	}
	if i.previousBuilds, err = i.cluster.StackBuilds(ctx, i.stack.name); err != nil {
		return err
	}

	for _, b := range app.Builds {
		if err := i.addJob(ctx, app, b); err != nil {
			return fmt.Errorf("service %s: %w", b.Service, err)
		}
	}
	for _, j := range i.jobs {
		if err := i.resolveJob(ctx, j); err != nil {
			return err
		}
	}
	return nil
}

func (i *imageResolver) addJob(ctx context.Context, app *composefile.Application, b composefile.Build) error {
	if i.jobFor(b.Image) != nil {
		return nil
	}

	if s := find(app.Services, func(s *composefile.Service) bool { return s.Spec.Name == b.Service }); s != nil {
		published, err := i.usesPublishedImage(ctx, *s)
		if published {
			app.Notes = append(app.Notes, fmt.Sprintf("%s is not built, because its pull policy is %s and %s exists: --build builds it",
				b.Service, i.pullPolicy(*s), b.Image))
		}
		if published || err != nil {
			return err
		}
	}

	next, err := build.NewJob(b.Args, b.Dockerfile, b.Env...)
	if err != nil {
		return err
	}
	if same := find(i.jobs, func(j **buildJob) bool { return (*j).Key == next.Key }); same != nil {
		(*same).Tags = append((*same).Tags, next.Tags...)
	} else {
		i.jobs = append(i.jobs, &buildJob{Job: next, Build: b})
	}
	return nil
}

// jobFor returns the job that makes a tag, or nil.
func (i *imageResolver) jobFor(ref string) *buildJob {
	for _, j := range i.jobs {
		if slices.ContainsFunc(j.Tags, func(tag string) bool { return fullRef(tag) == fullRef(ref) }) {
			return j
		}
	}
	return nil
}

// resolveJob takes a job's image from an earlier build of the same inputs, or else builds it.
func (i *imageResolver) resolveJob(ctx context.Context, j *buildJob) error {
	if j.started {
		return nil
	}
	j.started = true

	in := j.Inputs(ctx)
	own := map[string]string{} // bases that this deploy makes, whose tags have not moved yet
	for _, name := range slices.Sorted(maps.Keys(in.Images)) {
		if base := i.jobFor(in.Images[name]); base != nil {
			if err := i.resolveJob(ctx, base); err != nil {
				return err
			}
		}
		if b, made := i.resolved[fullRef(in.Images[name])]; made {
			own[name] = b.Ref
		}
	}

	sum := i.cacheKey(ctx, j, in, own)
	b, err := i.findCachedBuild(ctx, sum, in, own)
	if b.Ref != "" && err == nil && i.isRetaggedSince(ctx, j, b) {
		b = resolvedImage{}
	}
	if b.Ref == "" && err == nil {
		builds, refusal := i.announce("build", j.Tags...)
		if refusal != nil {
			return refusal
		}
		if builds {
			b, err = i.build(ctx, j, sum, in, own)
		}
	}
	if err != nil {
		return fmt.Errorf("service %s: build %s: %w", j.Service, j.Image, err)
	}

	for _, tag := range j.Tags {
		if b.Ref != "" {
			b.Ref = image.TagOf(tag) + "@" + image.DigestOf(b.Ref).String()
		}
		i.resolved[fullRef(tag)] = b
	}
	return nil
}

// cacheKey adds to the digest of a job's inputs the bases that are the same through every host. It returns "" if there is none.
func (i *imageResolver) cacheKey(ctx context.Context, j *buildJob, in build.Inputs, own map[string]string) digest.Digest {
	if in.Digest == "" {
		return ""
	}

	bases := maps.Clone(own)
	for name, ref := range in.Images {
		if _, isOwn := own[name]; j.Pull && !isOwn {
			bases[name], _ = i.resolveInRegistry(ctx, ref) // the builder says what is wrong
		}
	}

	if slices.Contains(slices.Collect(maps.Values(bases)), "") {
		return ""
	}
	return digest.FromString(fmt.Sprintf("%s %q", in.Digest, bases))
}

// findCachedBuild returns the latest image that was built from the same inputs, unless this host has got another base image since, or no
// host has it any more.
func (i *imageResolver) findCachedBuild(ctx context.Context, sum digest.Digest, in build.Inputs, own map[string]string) (b resolvedImage, err error) {
	for _, e := range i.previousBuilds {
		if e.Inputs == sum && e.Built.After(b.Built) {
			b.ReleaseImage = e
		}
	}
	if sum == "" || b.Ref == "" || i.forceBuild {
		return resolvedImage{}, nil
	}

	for name, ref := range in.Images {
		base, err := i.inspect(ctx, ref)
		if err != nil {
			return resolvedImage{}, err
		}

		other := own[name] == "" && base != nil && !slices.Contains(b.Bases, base.ID)
		if other && (base.Metadata.LastTagTime.After(b.Built) || b.Built.After(time.Now())) { // a date that is ahead tells nothing
			return resolvedImage{}, nil
		}
	}

	if err := i.reserve(ctx, b.Ref); err != nil {
		return b, err
	}
	if b.local, err = i.inspect(ctx, b.Ref); b.local != nil || err != nil || i.dryRun {
		return b, err
	}

	if b.local, err = i.download(ctx, b.Ref, "", true); err != nil {
		return resolvedImage{}, ctx.Err()
	}
	return b, nil
}

// isRetaggedSince reports whether a user has given a job's tag another image after b was built, as compose build --no-cache does. The
// builder's cache then has what that user expects to run.
func (i *imageResolver) isRetaggedSince(ctx context.Context, j *buildJob, b resolvedImage) bool {
	img, _ := i.inspect(ctx, j.Image) // else the earlier build will do
	if img == nil || i.wasBuilt(pinnedRef(j.Image, img)) {
		return false
	}
	return img.Metadata.LastTagTime.After(b.Built)
}

// build runs the builder. The image gets a name that nothing follows.
func (i *imageResolver) build(ctx context.Context, j *buildJob, sum digest.Digest, in build.Inputs, own map[string]string) (b resolvedImage, err error) {
	pending := image.Pending(j.Image, i.claim.request.Token)
	if err := i.reserve(ctx, pending); err != nil {
		return b, err
	}
	if err := j.Run(ctx, i.client, *i.console, []string{pending}, own); err != nil {
		return b, err
	}
	if b.local, err = i.inspectNew(ctx, pending); err != nil {
		return b, err
	}

	b.Ref, b.Built = image.TagOf(j.Image)+"@"+digestOf(b.local, pending), i.buildTime(ctx, j, sum, b.local.Metadata.LastTagTime)
	known := sum != "" && j.Inputs(ctx).Digest == in.Digest // else a file was saved meanwhile, and the image may have either version
	for _, name := range slices.Sorted(maps.Keys(in.Images)) {
		base := i.resolved[fullRef(in.Images[name])].local
		if base == nil {
			if base, err = i.inspect(ctx, in.Images[name]); err != nil {
				return b, err
			}
		}

		if base != nil {
			b.Bases = append(b.Bases, base.ID)
		}
		if base == nil || base.Config != nil && len(base.Config.OnBuild) > 0 {
			known = false // its triggers may read any file
		}
	}

	if known {
		b.Inputs = sum
	}
	return b, nil
}

// buildTime returns the date of a build that has ended now. It follows those that reuse and builtSince will compare it with.
func (i *imageResolver) buildTime(ctx context.Context, j *buildJob, sum digest.Digest, now time.Time) time.Time {
	for _, e := range i.previousBuilds {
		if sum != "" && e.Inputs == sum {
			now = image.After(now, e.Built)
		}
	}
	if img, _ := i.inspect(ctx, j.Image); img != nil { // at worst the next deploy builds again
		now = image.After(now, img.Metadata.LastTagTime)
	}
	return now.UTC()
}

// wouldBuild reports whether a dry run has left out the build of a reference's tag.
func (i *imageResolver) wouldBuild(ref string) bool {
	b, made := i.resolved[image.TagOf(ref)]
	return made && b.Ref == ""
}

// wasBuilt reports whether a deploy of this stack has built a pinned image.
func (i *imageResolver) wasBuilt(ref string) bool {
	return slices.ContainsFunc(i.previousBuilds, func(e api.ReleaseImage) bool { return image.DigestOf(e.Ref) == image.DigestOf(ref) })
}
