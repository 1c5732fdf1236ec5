package buildkit

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/linter"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
	"github.com/moby/buildkit/frontend/dockerui"
	gateway "github.com/moby/buildkit/frontend/gateway/client"
	"github.com/moby/buildkit/solver/pb"

	"github.com/minictl/minictl/runtime/ctrd/buildkit/frontend"
	"github.com/minictl/minictl/runtime/image"
)

// withImages calls an external BuildKit's frontend, and offers it the local images as named contexts, the mechanism
// behind docker build --build-context.
func withImages(here []image.Image) gateway.BuildFunc {
	return func(ctx context.Context, c gateway.Client) (*gateway.Result, error) {
		ui, err := dockerui.NewClient(c)
		if err != nil {
			return nil, err
		}
		dockerfile, err := ui.ReadEntrypoint(ctx, "Dockerfile")
		if err != nil {
			return nil, err
		}
		offered, err := withoutStages(here, parseStages(dockerfile.Data))
		if err != nil {
			return nil, err
		}

		req := gateway.SolveRequest{Frontend: frontend.Name, FrontendOpt: localImages(offered), FrontendInputs: map[string]*pb.Definition{}}
		maps.Copy(req.FrontendOpt, c.BuildOpts().Opts)

		inputs, err := c.Inputs(ctx)
		if err != nil {
			return nil, err
		}
		for name, state := range inputs {
			def, err := state.Marshal(ctx)
			if err != nil {
				return nil, err
			}
			req.FrontendInputs[name] = def.ToPB()
		}
		return c.Solve(ctx, req)
	}
}

// parseStages returns a Dockerfile's stages. It ignores syntax errors, which the builder reports later.
func parseStages(dockerfile []byte) []instructions.Stage {
	parsed, err := parser.Parse(bytes.NewReader(dockerfile))
	if err != nil {
		return nil
	}
	stages, _, _ := instructions.Parse(parsed.AST, linter.New(&linter.Config{SkipAll: true}))
	return stages
}

// withoutStages removes the tags that equal a stage's name, because a named context would replace that stage and all
// its steps. "FROM x AS x" then pulls x from the registry, so it is refused if the local x has no registry digest.
func withoutStages(images []image.Image, stages []instructions.Stage) ([]image.Image, error) {
	images = slices.Clone(images)
	for _, s := range stages {
		same := func(ref string) bool { return s.Name != "" && image.TagOf(ref) == image.TagOf(s.Name) }
		for n, i := range images {
			if slices.ContainsFunc(i.RepoTags, same) && same(strings.ToLower(s.BaseName)) && len(i.RepoDigests) == 0 {
				return nil, fmt.Errorf("build: the BuildKit of --buildkit cannot tell the stage %s from the local image that it begins with: "+
					"rename the stage: %w", s.Name, errdefs.ErrInvalidArgument)
			}
			images[n].RepoTags = slices.DeleteFunc(slices.Clone(i.RepoTags), same)
		}
	}
	return images, nil
}
