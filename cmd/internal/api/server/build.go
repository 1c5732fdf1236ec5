package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
	"github.com/minictl/minictl/runtime/image"
)

// BuildBackend is what the build route needs.
type BuildBackend interface {
	// ImageBuild builds from the context in tar and returns the new image's ID.
	ImageBuild(ctx context.Context, o image.Build, tar io.Reader, p api.Progress) (id string, err error)
}

// buildRoutes serves docker's classic builder, and the two routes of buildx.
func (s *server) buildRoutes() []route {
	return []route{{"POST", "/build", s.build}, {"POST", "/grpc", s.builderAPI}, {"POST", "/session", s.builderSession}}
}

// build responds in docker's order: builder output, the ID as an aux message, then the "Successfully" lines. A quiet
// build returns only the ID.
func (s *server) build(w http.ResponseWriter, c *call) error {
	o, err := buildOptions(c)
	if err != nil {
		return err
	}

	if c.text("version") == string(build.BuilderBuildKit) {
		return s.buildTraced(w, c, o)
	}

	p := streaming.NewProgress(w, s.message)
	var lines api.Progress = p
	quiet := c.flag("q")
	if quiet {
		lines = noProgress{}
	}

	id, err := s.Build.ImageBuild(c.Context(), o, c.Body, lines)
	switch {
	case err != nil:
	case quiet:
		p.Stream(id + "\n")
	default:
		p.Send(streaming.Line{Aux: build.Result{ID: id}})
		p.Stream("Successfully built " + image.ShortID(id) + "\n")
		for _, t := range o.Tags {
			p.Stream("Successfully tagged " + image.Familiar(t) + "\n")
		}
	}
	return p.Finish(err)
}

// buildTraced serves the clients that show BuildKit's progress themselves but predate buildx, such as docker 20.10.
func (s *server) buildTraced(w http.ResponseWriter, c *call, o image.Build) error {
	switch {
	case s.Builder == nil:
		return apierror.Unsupported("%s", noBuilder)
	case o.Remote == "upload-request":
		return apierror.Unsupported("this client's way to send an archive is not supported; build a folder, or set DOCKER_BUILDKIT=0")
	}

	o.Session = c.text("session")
	if o.Remote == "client-session" {
		o.Remote, o.ContextInSession = "", true
	}
	if o.ContextInSession && o.Session == "" {
		return apierror.Invalid("the context is in a session, but none is named")
	}

	p := streaming.NewProgress(w, s.message)
	o.Trace = func(status []byte) { p.Send(streaming.Line{ID: "moby.buildkit.trace", Aux: status}) }

	id, err := s.Build.ImageBuild(c.Context(), o, c.Body, noProgress{})
	if err == nil {
		p.Send(streaming.Line{ID: "moby.image.id", Aux: build.Result{ID: id}})
	}
	if err == nil && c.flag("q") {
		p.Stream(id + "\n")
	}
	return p.Finish(err)
}

// noProgress discards progress.
type noProgress struct{}

// Status implements Progress.
func (noProgress) Status(string, string, int64, int64) {}

// Stream implements Progress.
func (noProgress) Stream(string) {}

// refuseBuild returns an error for the first unsupported parameter that is set.
func refuseBuild(c *call) error {
	for _, r := range []struct{ key, what string }{
		{"memory", "a memory limit"}, {"memswap", "a swap limit"}, {"cpushares", "CPU shares"}, {"cpuquota", "a CPU quota"},
		{"cpuperiod", "a CPU period"}, {"cpusetcpus", "a CPU set"}, {"cpusetmems", "a memory set"}, {"cgroupparent", "a cgroup parent"},
		{"squash", "squashing layers"}, {"securityopt", "a security option"}, {"outputs", "an output other than this host's images"},
	} {
		switch c.text(r.key) {
		case "", "0", "false", "null", "[]":
		default:
			return apierror.Unsupported("building with %s is not supported", r.what)
		}
	}
	return nil
}

// buildOptions reads the query and the header with the credentials.
func buildOptions(c *call) (image.Build, error) {
	o := image.Build{
		Dockerfile: c.text("dockerfile"), Target: c.text("target"), Remote: c.text("remote"), NoCache: c.flag("nocache"), Pull: c.flag("pull"),
		Platform: c.text("platform"), ExtraHosts: c.query["extrahosts"],
	}
	if err := refuseBuild(c); err != nil {
		return o, err
	}
	if bases := c.Header.Get(api.BasesHeader); bases != "" {
		o.Bases = strings.Fields(bases)
	}

	switch n := c.text("networkmode"); n {
	case "", "default", "bridge":
	case "none", "host":
		o.Network = n
	default:
		return o, apierror.Unsupported("building on network %s is not supported; there are default, host and none", input.Quote(n))
	}

	for _, name := range c.query["t"] {
		if name == "" {
			continue
		}
		n, err := reference.ParseNormalizedNamed(name)
		if err != nil {
			return o, apierror.Invalid("invalid reference format: %s: %v", input.Quote(name), err)
		}
		if _, digested := n.(reference.Digested); digested {
			return o, apierror.Invalid("build tag cannot contain a digest: %s", input.Quote(name))
		}
		o.Tags = append(o.Tags, reference.TagNameOnly(n).String())
	}

	if s := c.text("shmsize"); s != "" {
		n, err := strconv.ParseInt(s, 10, 64)
		if err != nil || n < 0 {
			return o, apierror.Invalid("invalid value %s for \"shmsize\": must be a number of bytes", input.Quote(s))
		}
		o.ShmSize = n
	}
	return o, buildMaps(c, &o)
}

// buildMaps reads the parameters that are JSON.
func buildMaps(c *call, o *image.Build) error {
	read := func(key string, v any) error {
		s := c.text(key)
		if s == "" {
			return nil
		}
		if err := json.Unmarshal([]byte(s), v); err != nil {
			return apierror.Invalid("invalid value for %q: %s", key, input.Clip(err.Error()))
		}
		return nil
	}

	var (
		args    map[string]*string
		ulimits []container.Ulimit
		err     error
	)

	for key, v := range map[string]any{"buildargs": &args, "labels": &o.Labels, "cachefrom": &o.CacheFrom, "ulimits": &ulimits} {
		if err := read(key, v); err != nil {
			return err
		}
	}

	o.Args = map[string]string{}
	for k, v := range args {
		if v != nil { // null: the client did not find the variable in its environment
			o.Args[k] = *v
		}
	}

	for _, u := range ulimits {
		o.Ulimits = append(o.Ulimits, fmt.Sprintf("%s=%d:%d", u.Name, u.Soft, u.Hard))
	}

	for _, h := range o.ExtraHosts {
		if name, addr, ok := strings.Cut(h, ":"); !ok || name == "" || addr == "" || strings.Contains(h, ",") {
			return apierror.Invalid("invalid extra host %s: want name:address", input.Quote(h))
		}
	}

	o.Auth, err = image.ParseAuths(c.Header.Get("X-Registry-Config"))
	return err
}
