package build

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/cli/cli/streams"
	"github.com/docker/cli/opts"
	"github.com/moby/moby/client"
	"github.com/opencontainers/go-digest"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/image"
)

// Job is a run of minictl build on behalf of another command, so that a build means the same in both.
type Job struct {
	// Tags are those of the arguments. A Run may set others.
	Tags []string
	// Key is the same for jobs that differ in nothing but their tags.
	Key string
	// Pull is set if the base images are to be the registry's current ones.
	Pull bool
	// NoCache is set if every run makes a new image.
	NoCache bool
	// Platform is that of the arguments. The caller may set DefaultPlatform to what an empty one means.
	Platform, DefaultPlatform string

	o             *options
	where, inline string
	args, secrets []string
	known         contents // nil until Inputs has read files
}

// NewJob parses the arguments of minictl build. inline is the Dockerfile for -f -, and secrets has NAME=VALUE for those that the
// arguments take from the environment.
func NewJob(args []string, inline string, secrets ...string) (*Job, error) {
	j := &Job{o: newOptions(), args: args, inline: inline, secrets: secrets, Key: inline}
	fs := pflag.NewFlagSet("build", pflag.ContinueOnError)
	j.o.addFlags(fs)

	err := fs.ParseAll(args, func(f *pflag.Flag, value string) error {
		if f.Name != "tag" {
			j.Key += fmt.Sprintf(" %s=%q", f.Name, value)
		}
		return fs.Set(f.Name, value)
	})
	j.where, j.Tags, j.Pull = fs.Arg(0), j.o.tags.GetSlice(), j.o.pull
	j.Key += " " + j.where
	j.NoCache = j.o.noCache || len(j.o.uncached) > 0
	j.Platform = j.o.platform
	return j, err
}

// Inputs are what decides a build's result.
type Inputs struct {
	// Digest covers the Dockerfile, the flags and the content of the files, and is the same on every machine. It is empty if the
	// builder has to run anyway, or knows more than the client: of a URL, for instance.
	Digest digest.Digest
	// Equivalents are Digest and the others under which the same build may have been recorded.
	Equivalents []digest.Digest
	// Sources is like Digest, but covers only what the client knows, and is never empty.
	Sources digest.Digest
	// HasOtherModes is set if the files may have other modes than the build gets; see modes.go.
	HasOtherModes bool
	// Images are those that the build reads, by the names that the Dockerfile has for them.
	Images map[string]string
}

// Inputs reads those of a job's files that have changed since they were last read. What is wrong with them is left for the
// builder to say.
func (j *Job) Inputs(ctx context.Context) Inputs {
	var s sources
	err := errOpaque
	if isFolder(j.where) {
		s, err = j.o.sources(ctx, j.where, j.inline)
	}

	in := Inputs{Images: j.imagesOf(s, err)}
	if err == nil {
		err = j.read(ctx, s)
	}

	folder := j.o.checkoutOf(j.where)
	normal := s.digest(normalView(ctx, folder))
	in.HasOtherModes = folder.Umask != 0o022 && s.digest(localView) != normal
	in.Sources = j.digest(j.Platform, normal)
	if !isFolder(j.where) {
		in.Sources = digest.FromString(j.Key)
	}
	if err != nil || s.opaque || j.NoCache {
		return in
	}

	in.Digest = in.Sources
	platforms := []string{j.Platform}
	if j.Platform == "" || j.Platform == j.DefaultPlatform {
		platforms = []string{"", j.DefaultPlatform}
	}
	for _, platform := range platforms {
		in.Equivalents = append(in.Equivalents, j.digest(platform, normal))
	}
	return in
}

// read sets the content of a job's files. It opens only those whose checksums are not cached.
func (j *Job) read(ctx context.Context, s sources) error {
	if j.known == nil {
		j.known = loadContents(s.folders)
	}
	opened, err := s.read(ctx, j.known)
	if isWorthSaving(opened) {
		saveContents(s)
	}
	return err
}

// imagesOf returns Inputs.Images, given the job's sources and the error of finding them.
func (j *Job) imagesOf(s sources, err error) map[string]string {
	images := map[string]string{}
	if err != nil || s.opaque {
		for name, from := range j.o.namedContexts() {
			if ref, isImage := strings.CutPrefix(from, imageScheme); isImage {
				images[name] = ref
			}
		}
	}
	maps.Copy(images, s.images)
	return images
}

// bases returns the values of Inputs.Images, without reading the contexts.
func (j *Job) bases() []string {
	var s sources
	err := errOpaque
	if isFolder(j.where) {
		s, err = j.o.sourcesWithoutFiles(j.where, j.inline)
	}
	return slices.Collect(maps.Values(j.imagesOf(s, err)))
}

// Files returns the paths on this machine that a job reads, as far as they are known.
func (j *Job) Files(ctx context.Context) []string {
	if !isFolder(j.where) {
		return nil
	}
	s, _ := j.o.sources(ctx, j.where, j.inline) // the builder says what is wrong
	paths := []string{cmp.Or(j.o.file, filepath.Join(j.where, "Dockerfile"))}
	for _, file := range s.files {
		if !file.Mode.IsDir() {
			paths = append(paths, file.path())
		}
	}
	return paths
}

func (j *Job) digest(platform string, files digest.Digest) digest.Digest {
	o := j.o
	flags := fmt.Sprintf("%q %q %q %q %q %q", o.target, platform, o.network, o.givenArgs(), o.labels.GetSlice(), o.hosts.GetSlice())
	return digest.FromString(flags + files.String())
}

// LabelSources marks an image that another run of its job would not yield. The value is the job's Inputs.Sources.
const LabelSources = "io.minictl.build.sources"

// WithFlags returns the job with further flags of minictl build. Its image gets LabelSources if necessary.
func (j *Job) WithFlags(ctx context.Context, flags []string) (*Job, error) {
	extended, err := NewJob(slices.Concat(j.args, flags), j.inline, j.secrets...)
	if err != nil {
		return nil, err
	}
	if j.NoCache || !maps.Equal(j.o.givenArgs(), extended.o.givenArgs()) {
		err = extended.o.labels.Set(LabelSources + "=" + j.Inputs(ctx).Sources.String())
	}
	return extended, err
}

// run builds the image. beside is nil unless other builds run at the same time.
func (r Run) run(ctx context.Context, cl *client.Client, c console.Console, beside *shared) error {
	j := r.Job
	for _, kv := range j.secrets {
		name, value, _ := strings.Cut(kv, "=")
		if err := os.Setenv(name, value); err != nil {
			return fmt.Errorf("secret %s: %w", name, err)
		}
	}

	o := *j.o
	o.normalizesModes, o.shared = true, beside
	o.tags, o.bases = opts.NewListOpts(validTag), slices.Sorted(maps.Values(r.Images))
	for _, tag := range r.Tags {
		if err := o.tags.Set(tag); err != nil {
			return err
		}
	}

	attempt := func() error {
		options := o
		c.In = streams.NewIn(io.NopCloser(strings.NewReader(j.inline)))
		return options.run(ctx, cl, &c, j.where)
	}
	err := attempt()
	if !image.IsNoSpace(err) {
		return err
	}

	reclaimed, _ := clusterapi.New(cl).ReclaimSpace(ctx) // if this fails, the build's error says more
	if reclaimed.Deleted == "" {
		return err
	}
	c.Warn([]string{"the disk was full, so the host has deleted " + reclaimed.Deleted + "; building again"})
	return attempt()
}
