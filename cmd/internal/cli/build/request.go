package build

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/distribution/reference"
	"github.com/docker/cli/opts"
	buildkit "github.com/moby/buildkit/client"
	buildctl "github.com/moby/buildkit/cmd/buildctl/build"
	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/session/sshforward/sshprovider"
	policy "github.com/moby/buildkit/sourcepolicy/pb"
	"github.com/moby/buildkit/util/gitutil"

	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/ctrd/buildkit/frontend"
	"github.com/minictl/minictl/runtime/image"
)

// solveOptions translates the flags. The caller must call done to remove temporary files, even after an error.
func (o *options) solveOptions(
	ctx context.Context, builder *buildkit.Client, c *console.Console, where string,
) (opt buildkit.SolveOpt, done func(), err error) {
	in := inputs{opt: &opt, stdin: c.In}
	done = in.remove

	b := o.forFrontend(c)
	if b.ExtraHosts, err = resolveHosts(ctx, builder, o.hosts.GetSlice()); err != nil {
		return opt, done, err
	}

	opt.Frontend, opt.FrontendAttrs = frontend.Name, frontend.Attrs(b)
	opt.AllowedEntitlements = append(frontend.Entitlements(b), o.allow...)
	if opt.SourcePolicy, err = pin(o.bases); err != nil {
		return opt, done, err
	}
	if len(o.uncached) > 0 {
		opt.FrontendAttrs["no-cache"] = strings.Join(o.uncached, ",")
	}

	if opt.Session, err = o.session(c, where); err != nil {
		return opt, done, err
	}
	if opt.CacheImports, err = caches("--cache-from", o.cacheFrom, buildctl.ParseImportCache); err != nil {
		return opt, done, err
	}
	if opt.CacheExports, err = caches("--cache-to", o.cacheTo, buildctl.ParseExportCache); err != nil {
		return opt, done, err
	}
	opt.CacheExports = append(opt.CacheExports, frontend.InlineCache(b)...)

	if o.normalizesModes {
		in.mode = o.checkoutOf(where).Normalize
	}
	err = in.add(where, o.file, o.contexts)
	return opt, done, err
}

// pin makes the tags of some references mean their digests. A named context would also replace a stage of the same name.
func pin(refs []string) (*policy.Policy, error) {
	p := &policy.Policy{}
	for _, ref := range refs {
		full, err := reference.ParseNormalizedNamed(ref)
		if err != nil {
			return nil, fmt.Errorf("base image %s: %w", ref, err)
		}

		tag, _, _ := strings.Cut(full.String(), "@")
		p.Rules = append(p.Rules, &policy.Rule{
			Action:   policy.PolicyAction_CONVERT,
			Selector: &policy.Selector{Identifier: imageScheme + tag, MatchType: policy.MatchType_EXACT},
			Updates:  &policy.Update{Identifier: imageScheme + full.String()},
		})
	}
	return p, nil
}

// forFrontend returns the options that /build has too, without the context and the extra hosts.
func (o *options) forFrontend(c *console.Console) image.Build {
	b := image.Build{
		Target: o.target, Platform: o.platform, NoCache: o.noCache, Pull: o.pull, ShmSize: o.shm.Value(),
		Labels: opts.ConvertKVStringsToMap(o.labels.GetSlice()), Args: map[string]string{},
	}
	if o.network == "host" || o.network == "none" {
		b.Network = o.network
	}

	for name, value := range o.buildArgs(c) {
		if value != nil {
			b.Args[name] = *value
		}
	}
	for _, u := range o.ulimits.GetList() {
		b.Ulimits = append(b.Ulimits, u.String())
	}
	return b
}

// buildArgs includes the proxies of docker's configuration file. An argument that the environment lacks too is nil.
func (o *options) buildArgs(c *console.Console) map[string]*string {
	return c.Config().ParseProxyConfig(c.Host(), opts.ConvertKVStringsToMapWithNil(o.args.GetSlice()))
}

// resolveHosts replaces host-gateway with the address that the builder names.
func resolveHosts(ctx context.Context, builder *buildkit.Client, entries []string) (out []string, _ error) {
	for _, entry := range entries {
		if name, ok := strings.CutSuffix(entry, ":host-gateway"); ok {
			workers, err := builder.ListWorkers(ctx)
			if err != nil {
				return nil, frontend.Error(err)
			}
			if len(workers) == 0 || workers[0].Labels[frontend.LabelHostGateway] == "" {
				return nil, fmt.Errorf("--add-host %s: the daemon has no address on the default bridge: give an address", entry)
			}
			entry = name + ":" + workers[0].Labels[frontend.LabelHostGateway]
		}
		out = append(out, entry)
	}
	return out, nil
}

// session returns what the builder may ask for: credentials, secrets and SSH agents.
func (o *options) session(c *console.Console, where string) ([]session.Attachable, error) {
	secrets, err := buildctl.ParseSecret(o.secrets)
	if err != nil {
		return nil, fmt.Errorf("--secret: %w", err)
	}
	lookUp := credentials(c)
	if o.shared != nil {
		lookUp = o.shared.credentials
	}
	parts := []session.Attachable{secrets, frontend.Credentials(lookUp)}

	agents, err := buildctl.ParseSSH(o.ssh)
	if err != nil {
		return nil, fmt.Errorf("--ssh: %w", err)
	}
	if u, err := gitutil.ParseURL(where); err == nil && u.Scheme == gitutil.SSHProtocol && len(agents) == 0 {
		agents = []sshprovider.AgentConfig{{ID: "default"}} // the builder clones with it
	}
	if len(agents) == 0 {
		return parts, nil
	}

	ssh, err := sshprovider.NewSSHAgentProvider(agents)
	if err != nil {
		return nil, fmt.Errorf("--ssh: %w", err)
	}
	return append(parts, ssh), nil
}

// credentials looks up only the registries that a build uses, because a credential helper may prompt.
func credentials(c *console.Console) func(registry string) (image.Auth, error) {
	var mu sync.Mutex // of the console
	return func(registry string) (image.Auth, error) {
		mu.Lock()
		defer mu.Unlock()

		if registry == "docker.io" {
			registry = "https://index.docker.io/v1/" // the key docker login has always written
		}
		a, err := c.Credentials(registry)
		return image.Auth{Username: a.Username, Password: a.Password, IdentityToken: a.IdentityToken}, err
	}
}

// caches parses the values of --cache-from or --cache-to. One without a type is a list of images in registries.
func caches(flag string, values []string, parse func([]string) ([]buildkit.CacheOptionsEntry, error)) ([]buildkit.CacheOptionsEntry, error) {
	var typed []string
	for _, v := range values {
		if strings.Contains(v, "type=") {
			typed = append(typed, v)
			continue
		}
		for ref := range strings.FieldsFuncSeq(v, func(r rune) bool { return r == ',' }) {
			typed = append(typed, "type=registry,ref="+ref)
		}
	}

	entries, err := parse(typed)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}

	for _, e := range entries {
		if !slices.Contains([]string{"registry", "local", "inline"}, e.Type) {
			return nil, fmt.Errorf("%s type=%s is not supported; there are registry, local and inline", flag, e.Type)
		}
	}
	return entries, nil
}
