package server

import (
	"context"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// StackBackend keeps the applications that minictl deploy brings. Docker has no such routes: its stacks are only labels.
type StackBackend interface {
	StackList(ctx context.Context) ([]api.Stack, error)
	StackInspect(ctx context.Context, name string) (api.Stack, error)
	StackBuilds(ctx context.Context, name string) ([]api.ReleaseImage, error)
	StackDependencies(ctx context.Context, name string) (map[string][]api.Dependency, error)
	StackRemove(ctx context.Context, name string, forgetSite bool) error
	StackClaim(ctx context.Context, name string, c api.StackClaim) (api.StackClaimResponse, error)
	StackUnclaim(ctx context.Context, name, token string) error
	StackDeploy(ctx context.Context, name string, req api.StackDeploy) (api.StackPlan, error)
}

// JoinBackend joins the images that hosts of several processors have made under one tag.
type JoinBackend interface {
	ImageJoin(ctx context.Context, ref, current string, dryRun bool) (api.JoinedImage, error)
}

func (s *server) stackRoutes() []route {
	routes := []route{
		{"GET", "/cluster/stacks", s.stackList},
		{"GET", "/cluster/stacks/{id}", s.stackInspect},
		{"DELETE", "/cluster/stacks/{id}", s.stackRemove},
		{"GET", "/cluster/stacks/{id}/builds", s.stackBuilds},
		{"GET", "/cluster/stacks/{id}/dependencies", s.stackDependencies},
		{"PUT", "/cluster/stacks/{id}/claim", s.stackClaim},
		{"DELETE", "/cluster/stacks/{id}/claim", s.stackUnclaim},
		{"POST", "/cluster/stacks/{id}/releases", s.stackDeploy},
		{"POST", "/cluster/images/join", s.imageJoin},
	}
	return s.optional(routes, s.Stacks != nil, "this host keeps no stacks: ask a manager")
}

// optional returns routes that need a cluster, and a back end that some hosts lack.
func (s *server) optional(routes []route, there bool, otherwise string) []route {
	for i, r := range routes {
		if routes[i].serve = s.inSwarm(r.serve); !there {
			routes[i].serve = func(http.ResponseWriter, *call) error { return apierror.Unsupported("%s", otherwise) }
		}
	}
	return routes
}

func (s *server) stackList(w http.ResponseWriter, c *call) error {
	all, err := s.Stacks.StackList(c.Context())
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, all)
}

func (s *server) stackInspect(w http.ResponseWriter, c *call) error {
	stack, err := s.Stacks.StackInspect(c.Context(), c.name)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, stack)
}

func (s *server) stackBuilds(w http.ResponseWriter, c *call) error {
	builds, err := s.Stacks.StackBuilds(c.Context(), c.name)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, builds)
}

func (s *server) imageJoin(w http.ResponseWriter, c *call) error {
	joined, err := s.Joins.ImageJoin(c.Context(), c.text("tag"), c.text("current"), c.flag("dryRun"))
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, joined)
}

func (s *server) stackDependencies(w http.ResponseWriter, c *call) error {
	all, err := s.Stacks.StackDependencies(c.Context(), c.name)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, all)
}

func (s *server) stackRemove(w http.ResponseWriter, c *call) error {
	return c.do(w, http.StatusNoContent, func(ctx context.Context) error { return s.Stacks.StackRemove(ctx, c.name, c.flag("site")) })
}

func (s *server) stackClaim(w http.ResponseWriter, c *call) error {
	var claim api.StackClaim
	if err := c.body(w, &claim); err != nil {
		return err
	}

	r, err := s.Stacks.StackClaim(c.Context(), c.name, claim)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, r)
}

func (s *server) stackUnclaim(w http.ResponseWriter, c *call) error {
	return c.do(w, http.StatusNoContent, func(ctx context.Context) error { return s.Stacks.StackUnclaim(ctx, c.name, c.text("token")) })
}

func (s *server) stackDeploy(w http.ResponseWriter, c *call) error {
	var req api.StackDeploy
	if err := c.body(w, &req); err != nil {
		return err
	}

	ctx, cancel := c.detached()
	defer cancel()

	plan, err := s.Stacks.StackDeploy(ctx, c.name, req)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, plan)
}
