package build

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/platforms"
	dockerbuild "github.com/docker/cli/cli/command/image/build"
	"github.com/docker/cli/cli/streams"
	"github.com/docker/cli/opts"
	"github.com/moby/buildkit/util/progress/progressui"
	"github.com/moby/go-archive"
	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/api/types/jsonstream"
	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/jsonmessage"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/ctrd/buildkit/frontend"
)

// buildClassic sends the whole context to /build, for a daemon that has no BuildKit of its own to speak to.
func (o *options) buildClassic(ctx context.Context, cl *client.Client, c *console.Console, where string) (id string, err error) {
	if _, err := cl.Ping(ctx, client.PingOptions{}); err != nil {
		return "", err
	}
	if flags := o.needSession(); len(flags) > 0 {
		return "", fmt.Errorf("this daemon does not support %s: it runs with --buildkit, or is not minictl's", strings.Join(flags, ", "))
	}

	req, err := o.request(c)
	if err != nil {
		return "", err
	}

	in, dockerfile, done, err := buildContext(ctx, c, where, o)
	defer done()
	if err != nil {
		return "", err
	}

	req.Dockerfile = dockerfile
	res, err := cl.ImageBuild(console.WithHeader(ctx, api.BasesHeader, strings.Join(o.bases, " ")), in, req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()

	if !o.quiet && o.displayMode() == progressui.QuietMode {
		return showBuild(res.Body, streams.NewOut(io.Discard), false)
	}
	return showBuild(res.Body, c.Out, o.quiet)
}

// needSession returns the flags that were given, and that /build has no parameter for.
func (o *options) needSession() (flags []string) {
	for flag, given := range map[string]bool{
		"--secret": len(o.secrets) > 0, "--ssh": len(o.ssh) > 0, "--build-context": len(o.contexts) > 0, "--allow": len(o.allow) > 0,
		"--output": len(o.outputs) > 0 || !o.load, "--cache-to": len(o.cacheTo) > 0, "--no-cache-filter": len(o.uncached) > 0,
		"--cache-from with a type": slices.ContainsFunc(o.cacheFrom, func(v string) bool { return strings.Contains(v, "type=") }),
		"--progress rawjson":       o.displayMode() == progressui.RawJSONMode,
	} {
		if given {
			flags = append(flags, flag)
		}
	}
	slices.Sort(flags)
	return flags
}

// showBuild prints the build output and returns the image ID. A quiet build prints only the ID.
func showBuild(in io.Reader, out *streams.Out, quiet bool) (id string, err error) {
	if quiet {
		var text strings.Builder
		if err := jsonmessage.DisplayJSONMessagesStream(in, &text, 0, false, nil); err != nil {
			return "", err
		}
		_, err := io.WriteString(out, text.String())
		return strings.TrimSpace(text.String()), err
	}

	err = jsonmessage.DisplayJSONMessagesStream(in, out, out.FD(), out.IsTerminal(), func(m jsonstream.Message) {
		var r build.Result
		if m.Aux != nil && json.Unmarshal(*m.Aux, &r) == nil {
			id = r.ID
		}
	})
	return id, err
}

// request converts the flags. It includes all credentials, because the Dockerfile may use any registry.
func (o *options) request(c *console.Console) (client.ImageBuildOptions, error) {
	req := client.ImageBuildOptions{
		Tags: o.tags.GetSlice(), Labels: opts.ConvertKVStringsToMap(o.labels.GetSlice()), ExtraHosts: o.hosts.GetSlice(),
		BuildArgs: o.buildArgs(c),
		Ulimits:   o.ulimits.GetList(), ShmSize: o.shm.Value(), Target: o.target, NetworkMode: o.network, CacheFrom: o.cacheFrom,
		SuppressOutput: o.quiet, NoCache: o.noCache, PullParent: o.pull, Remove: true,
		AuthConfigs: map[string]registry.AuthConfig{},
	}

	if o.platform != "" {
		p, err := platforms.Parse(o.platform)
		if err != nil {
			return req, err
		}
		req.Platforms = []ocispec.Platform{p}
	}

	for host, a := range c.AllCredentials() {
		req.AuthConfigs[host] = registry.AuthConfig{
			Username: a.Username, Password: a.Password, Auth: a.Auth, ServerAddress: a.ServerAddress,
			IdentityToken: a.IdentityToken, RegistryToken: a.RegistryToken,
		}
	}
	return req, nil
}

// buildContext returns the context to upload, from a directory, an archive or a git repository. The caller must call
// done to remove temporary files, even after an error.
func buildContext(ctx context.Context, c *console.Console, where string, o *options) (in io.ReadCloser, dockerfile string, done func(), err error) {
	done = func() {}
	kind, err := dockerbuild.DetectContextType(where)
	if err != nil {
		return nil, "", done, err
	}

	dir := where
	switch kind {
	case dockerbuild.ContextTypeStdin:
		in, dockerfile, err = fromStream(c.In, o.file)
	case dockerbuild.ContextTypeRemote:
		var body io.ReadCloser
		if body, err = download(ctx, where); err == nil {
			done = func() { _ = body.Close() }
			in, dockerfile, err = fromStream(body, o.file)
		}
	case dockerbuild.ContextTypeGit:
		if dir, dockerfile, err = dockerbuild.GetContextFromGitURL(where, o.file); err == nil {
			done = func() { _ = os.RemoveAll(dir) }
		}
	default:
		dir, dockerfile, err = dockerbuild.GetContextFromLocalDir(where, o.file)
	}
	if err != nil {
		return nil, "", done, fmt.Errorf("unable to prepare context: %w", err)
	}

	var external io.ReadCloser // a Dockerfile that is not in the context
	switch {
	case o.file == "-":
		external = c.In
	case in == nil && strings.HasPrefix(dockerfile, ".."+string(filepath.Separator)):
		if external, err = os.Open(o.file); err != nil {
			return nil, "", done, err
		}
	}

	if in == nil {
		if in, err = pack(dir, filepath.ToSlash(dockerfile), o.file == "-"); err != nil {
			return nil, "", done, err
		}
	}

	if external != nil {
		if in, dockerfile, err = dockerbuild.AddDockerfileToBuildContext(external, in); err != nil {
			return nil, "", done, err
		}
	}
	if o.compress {
		in, err = dockerbuild.Compress(in)
	}
	return in, filepath.ToSlash(dockerfile), done, err
}

// fromStream passes an archive on as it is, and packs a Dockerfile. docker's own function takes some archives for the latter.
func fromStream(r io.Reader, file string) (in io.ReadCloser, dockerfile string, err error) {
	stream := bufio.NewReader(r)
	if head, _ := stream.Peek(frontend.HeadSize); frontend.IsArchive(head) {
		return io.NopCloser(stream), file, nil
	}
	return dockerbuild.GetContextFromReader(io.NopCloser(stream), file)
}

func download(ctx context.Context, url string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= http.StatusBadRequest {
		_ = resp.Body.Close()
		return nil, fmt.Errorf("download %s: %s", req.URL.Redacted(), resp.Status)
	}
	return resp.Body, nil
}

// pack archives a directory without the files that are ignored, but with the Dockerfile and the lists, which the daemon needs.
func pack(dir, dockerfile string, fromStdin bool) (io.ReadCloser, error) {
	own := cmp.Or(dockerfile, "Dockerfile") + ".dockerignore"
	excludes, err := ignored(filepath.Join(dir, own), filepath.Join(dir, ".dockerignore"))
	if err != nil {
		return nil, err
	}
	if err := dockerbuild.ValidateContextDirectory(dir, excludes); err != nil {
		return nil, fmt.Errorf("checking context: %w", err)
	}

	excludes = dockerbuild.TrimBuildFilesFromExcludes(excludes, own, fromStdin)
	return archive.TarWithOptions(dir, &archive.TarOptions{
		ExcludePatterns: dockerbuild.TrimBuildFilesFromExcludes(excludes, dockerfile, fromStdin), ChownOpts: &archive.ChownOpts{},
	})
}
