package buildrouter

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/runtime/image"
)

// checkUnsupportedOptions returns an error for the first unsupported parameter that is set.
func checkUnsupportedOptions(r *router.Request) error {
	for _, option := range []struct{ key, description string }{
		{"memory", "a memory limit"},
		{"memswap", "a swap limit"},
		{"cpushares", "CPU shares"},
		{"cpuquota", "a CPU quota"},
		{"cpuperiod", "a CPU period"},
		{"cpusetcpus", "a CPU set"},
		{"cpusetmems", "a memory set"},
		{"cgroupparent", "a cgroup parent"},
		{"squash", "squashing layers"},
		{"securityopt", "a security option"},
		{"outputs", "an output other than this host's images"},
	} {
		switch r.Query.Get(option.key) {
		case "", "0", "false", "null", "[]":
		default:
			return apierror.Unsupported("building with %s is not supported", option.description)
		}
	}
	return nil
}

// parseBuildOptions reads the query and the header with the credentials.
func parseBuildOptions(r *router.Request) (image.Build, error) {
	opts := image.Build{
		Dockerfile: r.Query.Get("dockerfile"),
		Target:     r.Query.Get("target"),
		Remote:     r.Query.Get("remote"),
		NoCache:    r.BoolParam("nocache"),
		Pull:       r.BoolParam("pull"),
		Platform:   r.Query.Get("platform"),
		ExtraHosts: r.Query["extrahosts"],
	}
	if err := checkUnsupportedOptions(r); err != nil {
		return opts, err
	}
	if bases := r.Header.Get(api.BasesHeader); bases != "" {
		opts.Bases = strings.Fields(bases)
	}

	switch n := r.Query.Get("networkmode"); n {
	case "", "default", "bridge":
	case "none", "host":
		opts.Network = n
	default:
		return opts, apierror.Unsupported("building on network %s is not supported; there are default, host and none", input.Quote(n))
	}

	for _, name := range r.Query["t"] {
		if name == "" {
			continue
		}
		n, err := reference.ParseNormalizedNamed(name)
		if err != nil {
			return opts, apierror.Invalid("invalid reference format: %s: %v", input.Quote(name), err)
		}
		if _, digested := n.(reference.Digested); digested {
			return opts, apierror.Invalid("build tag cannot contain a digest: %s", input.Quote(name))
		}
		opts.Tags = append(opts.Tags, reference.TagNameOnly(n).String())
	}

	if text := r.Query.Get("shmsize"); text != "" {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < 0 {
			return opts, apierror.Invalid("invalid value %s for \"shmsize\": must be a number of bytes", input.Quote(text))
		}
		opts.ShmSize = n
	}
	if err := parseJSONOptions(r, &opts); err != nil {
		return opts, err
	}

	for _, host := range opts.ExtraHosts {
		name, addr, _ := strings.Cut(host, ":")
		isValid := name != "" && addr != "" && !strings.Contains(host, ",")
		if !isValid {
			return opts, apierror.Invalid("invalid extra host %s: want name:address", input.Quote(host))
		}
	}

	var err error
	opts.Auth, err = image.ParseAuths(r.Header.Get("X-Registry-Config"))
	return opts, err
}

// parseJSONOptions reads the parameters that are JSON.
func parseJSONOptions(r *router.Request, opts *image.Build) error {
	read := func(key string, v any) error {
		text := r.Query.Get(key)
		if text == "" {
			return nil
		}
		if err := json.Unmarshal([]byte(text), v); err != nil {
			return apierror.Invalid("invalid value for %q: %s", key, input.Clip(err.Error()))
		}
		return nil
	}

	var (
		args    map[string]*string
		ulimits []container.Ulimit
	)

	targets := map[string]any{"buildargs": &args, "labels": &opts.Labels, "cachefrom": &opts.CacheFrom, "ulimits": &ulimits}
	for key, v := range targets {
		if err := read(key, v); err != nil {
			return err
		}
	}

	opts.Args = map[string]string{}
	for k, v := range args {
		if v != nil { // null: the client did not find the variable in its environment
			opts.Args[k] = *v
		}
	}

	for _, u := range ulimits {
		opts.Ulimits = append(opts.Ulimits, fmt.Sprintf("%s=%d:%d", u.Name, u.Soft, u.Hard))
	}

	return nil
}
