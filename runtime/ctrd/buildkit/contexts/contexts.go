// Package contexts makes a build from an archive or a Git repository behave like a build from a folder.
//
// BuildKit's frontend mistakes archives in some tar formats for a Dockerfile, keeps an archive's owners, and applies
// .dockerignore only to folders. So it is handed the finished files instead. The work is done by BuildKit, which may be
// on another machine.
package contexts

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"github.com/moby/buildkit/client/llb"
	"github.com/moby/buildkit/frontend/dockerui"
	gateway "github.com/moby/buildkit/frontend/gateway/client"

	"github.com/minictl/minictl/runtime/ctrd/buildkit/frontend"
)

// Options of the frontend. The first is also the name of an input.
const (
	keyContext       = dockerui.DefaultLocalNameContext
	keyDockerfile    = "filename"
	keyDockerfileDir = "dockerfilekey" // the client's folder with a Dockerfile outside the context
)

// Prepare returns a frontend that prepares the context, and then calls build.
func Prepare(build gateway.BuildFunc) gateway.BuildFunc {
	return func(ctx context.Context, c gateway.Client) (*gateway.Result, error) {
		inputs, err := c.Inputs(ctx)
		if err != nil {
			return nil, err
		}

		p := &prepared{Client: c, opts: map[string]string{}, inputs: map[string]llb.State{}}
		maps.Copy(p.opts, c.BuildOpts().Opts)
		maps.Copy(p.inputs, inputs)

		switch _, isGit, _ := dockerui.DetectGitContext(p.opts[keyContext], nil); {
		case p.opts["contextsubdir"] != "": // left unchanged: none of docker's clients sets this option
		case isGit:
			err = p.fromGit(ctx)
		case p.opts[keyContext] != "":
			err = p.fromURL(ctx)
		case len(inputs) == 0:
			return p.buildFolder(ctx, build)
		}
		if err != nil {
			return nil, err
		}
		return build(ctx, p)
	}
}

// prepared wraps a gateway client, and overrides the options and inputs that the frontend sees.
type prepared struct {
	gateway.Client
	opts   map[string]string
	inputs map[string]llb.State
}

// BuildOpts implements gateway.Client.
func (p *prepared) BuildOpts() gateway.BuildOpts {
	o := p.Client.BuildOpts()
	o.Opts = p.opts
	return o
}

// Inputs implements gateway.Client.
func (p *prepared) Inputs(context.Context) (map[string]llb.State, error) { return p.inputs, nil }

func (p *prepared) dockerfile() string {
	return cmp.Or(p.opts[keyDockerfile], dockerui.DefaultDockerfileName)
}

// fromGit checks out the repository, and makes the checkout the build context.
func (p *prepared) fromGit(ctx context.Context) error {
	ui, err := dockerui.NewClient(p)
	if err != nil {
		return err
	}
	checkout, err := ui.MainContext(ctx)
	if err != nil {
		return err
	}

	all, err := p.load(ctx, *checkout)
	if err != nil {
		return err
	}
	return p.use(ctx, all, "!.git") // .git is only checked out on request, so never ignore it
}

// fromURL makes the archive at the context's URL the build context. An archive that the client uploads has a URL too.
// If the URL yields a plain Dockerfile, fromURL changes nothing, because the frontend handles that case.
func (p *prepared) fromURL(ctx context.Context) error {
	source, name, ok := dockerui.DetectHTTPContext(p.opts[keyContext])
	if !ok {
		return fmt.Errorf("the context %q is neither a Git repository nor an http(s) URL", p.opts[keyContext])
	}

	download, err := p.load(ctx, *source)
	if err != nil || !download.hasArchive(ctx, name) {
		return err
	}

	// docker's clients recognize only the tar dialects that BuildKit does. They send any other archive as the
	// Dockerfile of an empty context, so that file is unpacked too.
	all, err := p.unpack(ctx, download, name)
	if err == nil && all.hasArchive(ctx, p.dockerfile()) {
		all, err = p.unpack(ctx, all, p.dockerfile())
	}
	if err != nil {
		return err
	}
	return p.use(ctx, all)
}

// buildFolder builds from the client's folder. After a failure it checks whether buildx has sent an archive as the
// Dockerfile, and if so builds from that archive. Checking first would cost every build an extra transfer.
func (p *prepared) buildFolder(ctx context.Context, build gateway.BuildFunc) (*gateway.Result, error) {
	res, failure := build(ctx, p.Client)
	if failure == nil {
		return res, nil
	}

	sent, err := p.besideDockerfile(ctx, p.dockerfile())
	if err != nil || !sent.hasArchive(ctx, p.dockerfile()) {
		return nil, failure
	}

	delete(p.opts, keyDockerfileDir) // the real Dockerfile is inside the archive
	all, err := p.unpack(ctx, sent, p.dockerfile())
	if err == nil {
		err = p.use(ctx, all)
	}
	if err != nil {
		return nil, err
	}
	return build(ctx, p)
}

// besideDockerfile fetches a file from the client's folder with the Dockerfile.
func (p *prepared) besideDockerfile(ctx context.Context, name string) (files, error) {
	folder := cmp.Or(p.opts[keyDockerfileDir], dockerui.DefaultLocalNameDockerfile)
	return p.load(ctx, llb.Local(folder, llb.SessionID(p.BuildOpts().SessionID), llb.SharedKeyHint(folder),
		llb.FollowPaths([]string{name}), llb.Differ(llb.DiffNone, false), dockerui.WithInternalName("load "+name)))
}

// use sets the build context to all, minus the ignored files. The Dockerfile is found even if it is ignored. exceptions
// are "!" patterns that are appended to those of the ignore file.
func (p *prepared) use(ctx context.Context, all files, exceptions ...string) error {
	patterns, err := p.ignored(ctx, all)
	if err != nil {
		return err
	}

	delete(p.opts, keyContext)
	p.inputs[keyContext], p.inputs[dockerui.DefaultLocalNameDockerfile] = all.state, all.state
	if len(patterns) > 0 {
		rest := &llb.CopyInfo{CopyDirContentsOnly: true, ExcludePatterns: append(patterns, exceptions...)}
		p.inputs[keyContext] = llb.Scratch().File(llb.Copy(all.state, "/", "/", rest), dockerui.WithInternalName("apply .dockerignore"))
	}
	return nil
}

// files is a directory tree inside BuildKit. state describes it to later build steps, and ref reads its files.
type files struct {
	state llb.State
	ref   gateway.Reference
}

// load has BuildKit produce the files of state now, so that they can be read.
func (p *prepared) load(ctx context.Context, state llb.State) (files, error) {
	def, err := state.Marshal(ctx, llb.WithCaps(p.BuildOpts().Caps)) // as the frontend does: an upload can be read only once
	if err != nil {
		return files{}, err
	}

	res, err := p.Solve(ctx, gateway.SolveRequest{Definition: def.ToPB(), Evaluate: true})
	if err != nil {
		return files{}, fmt.Errorf("read the build context: %w", err)
	}
	ref, err := res.SingleRef()
	return files{state, ref}, err
}

// unpack extracts an archive and makes root the owner, as COPY promises. SDKs pack files with the user's ID.
func (p *prepared) unpack(ctx context.Context, from files, archive string) (files, error) {
	action := llb.Copy(from.state, archive, "/", &llb.CopyInfo{AttemptUnpack: true}, llb.WithUIDGID(0, 0))
	return p.load(ctx, llb.Scratch().File(action, dockerui.WithInternalName("unpack build context")))
}

func (f files) hasArchive(ctx context.Context, name string) bool {
	head, err := f.ref.ReadFile(ctx, gateway.ReadRequest{Filename: name, Range: &gateway.FileRange{Length: frontend.HeadSize}})
	return err == nil && frontend.IsArchive(head)
}

// ignored returns the patterns of the Dockerfile's own ignore file, or else those of the context's.
func (p *prepared) ignored(ctx context.Context, all files) (_ []string, err error) {
	in, name := all, p.dockerfile()+dockerui.DefaultDockerignoreName
	if p.opts[keyDockerfileDir] != "" {
		if in, err = p.besideDockerfile(ctx, name); err != nil {
			return nil, err
		}
	}
	if !in.has(ctx, name) {
		if in, name = all, dockerui.DefaultDockerignoreName; !in.has(ctx, name) {
			return nil, nil
		}
	}

	text, err := dockerui.ReadFile(ctx, in.ref, name)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return frontend.Ignored(name, text)
}

func (f files) has(ctx context.Context, name string) bool {
	_, err := f.ref.StatFile(ctx, gateway.StatRequest{Path: name})
	return err == nil // gRPC does not carry the kind of error
}
