// Package stackrouter serves the API routes for minictl deploy.
package stackrouter

import (
	"context"
	"io"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// Router holds the back ends that the handlers call.
type Router struct {
	Backend Backend      // optional
	Images  ImageBackend // required if Backend is set
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	routes := []router.Route{
		router.Handle(endpoint.StackList, rt.stackList),
		router.Handle(endpoint.StackInspect, rt.stackInspect),
		router.HandleNoResult(endpoint.StackRemove, rt.stackRemove),
		router.Handle(endpoint.StackBuilds, rt.stackBuilds),
		router.Handle(endpoint.StackDependencies, rt.stackDependencies),
		router.Handle(endpoint.StackRelocate, rt.stackRelocate),
		router.Handle(endpoint.StackSecretNames, rt.stackSecretNames),
		router.HandleNoResult(endpoint.StackCheck, rt.stackCheck),
		router.Handle(endpoint.StackClaim, rt.stackClaim),
		router.HandleNoResult(endpoint.StackUnclaim, rt.stackUnclaim),
		router.Handle(endpoint.StackHost, rt.stackHost),
		router.Handle(endpoint.StackDeploy, rt.stackDeploy),
		router.Handle(endpoint.StackOperate, rt.stackOperate),
		router.Handle(endpoint.OperationInspect, rt.operationInspect),
		router.Handle(endpoint.StackVariables, rt.stackVariables),
		router.Handle(endpoint.StackVariablesUpdate, rt.stackVariablesUpdate),
		router.HandleNoResult(endpoint.StackProtect, rt.stackProtect),
		router.Handle(endpoint.StackLimit, rt.stackLimit),
		router.Handle(endpoint.StackUsers, rt.stackUsers),
		router.Handle(endpoint.StackFiles, rt.stackFiles),
		router.Handle(endpoint.StackChanges, rt.stackChanges),
		router.Handle(endpoint.ImageJoin, rt.imageJoin),
		router.HandleStream(endpoint.UploadListing, rt.uploadListing),
		router.HandleNoResult(endpoint.Upload, rt.upload),
		router.Handle(endpoint.HostTag, rt.hostTag),
		router.Handle(endpoint.OutdatedImages, rt.outdatedImages),
	}
	if rt.Backend == nil {
		router.Disable(routes, "this host keeps no stacks: ask a manager")
	}
	return routes
}

// Backend keeps the applications that minictl deploy creates. Docker has no such routes: its stacks are only labels.
type Backend interface {
	// CatchUp waits until this host has the cluster's present state. It fails without a quorum, and names operation then.
	CatchUp(ctx context.Context, operation string) error
	StackList(ctx context.Context) ([]api.Stack, error)
	StackInspect(ctx context.Context, name string) (api.Stack, error)
	StackBuilds(ctx context.Context, name string) ([]api.ReleaseImage, error)
	OutdatedImages(ctx context.Context, req api.OutdatedRequest) ([]api.OutdatedImage, error)
	StackDependencies(ctx context.Context, name string) (map[string][]api.Dependency, error)
	StackRelocate(ctx context.Context, req api.RelocationRequest) (api.Relocation, error)
	StackSecretNames(ctx context.Context, name string, req api.StackSecrets) (map[string]string, error)
	StackCheck(ctx context.Context, name string, req api.StackCheck) error
	StackRemove(ctx context.Context, name string, forgetSite bool) error
	StackClaim(ctx context.Context, name string, c api.StackClaim) (api.StackClaimResponse, error)
	StackUnclaim(ctx context.Context, name, token string) error
	StackHost(ctx context.Context, name string, req api.StackHostRequest) (api.StackHost, error)
	StackDeploy(ctx context.Context, name string, req api.StackDeploy) (api.StackPlan, error)
	StackOperate(ctx context.Context, req api.StackOperation) (api.OperationResponse, error)
	OperationInspect(ctx context.Context, id string) (api.StackRollout, error)
	StackVariables(ctx context.Context, name string, withValues bool) (api.StackVariables, error)
	StackVariablesUpdate(ctx context.Context, name string, update api.VariablesUpdate) (api.VariablesResult, error)
	StackProtect(ctx context.Context, name string, protected bool) error
	StackLimit(ctx context.Context, name string, update api.StackLimitsUpdate) (api.StackLimitsResult, error)
	StackUsers(ctx context.Context, name string) (api.StackUsers, error)
	StackFiles(ctx context.Context, name string) (api.StackFiles, error)
	StackChanges(ctx context.Context, name string) ([]api.StackChange, error)
}

// ImageBackend is what a deploy needs to choose its images.
type ImageBackend interface {
	// ImageJoin joins the images that hosts of several architectures have made under one tag.
	ImageJoin(ctx context.Context, ref, current string, dryRun bool) (api.JoinedImage, error)
	HostTag(ctx context.Context, tag string) (api.HostTag, error)
	UploadListing(ctx context.Context, ref string, w io.Writer) error
	Upload(ctx context.Context, req api.UploadRequest, layer io.Reader) error
}

func (rt *Router) stackList(r *router.Request, _ api.None) ([]api.Stack, error) {
	return rt.Backend.StackList(r.Context())
}

func (rt *Router) stackInspect(r *router.Request, current bool) (api.Stack, error) {
	if current {
		if err := rt.Backend.CatchUp(r.Context(), "read the present state of "+r.Name); err != nil {
			return api.Stack{}, err
		}
	}
	return rt.Backend.StackInspect(r.Context(), r.Name)
}

// stackRemove ends a stack's rollout and history. With forgetSite, the next deploy chooses a new home host for the stack.
func (rt *Router) stackRemove(r *router.Request, forgetSite bool) error {
	return rt.Backend.StackRemove(r.Context(), r.Name, forgetSite)
}

func (rt *Router) stackBuilds(r *router.Request, _ api.None) ([]api.ReleaseImage, error) {
	return rt.Backend.StackBuilds(r.Context(), r.Name)
}

func (rt *Router) stackDependencies(r *router.Request, _ api.None) (map[string][]api.Dependency, error) {
	return rt.Backend.StackDependencies(r.Context(), r.Name)
}

func (rt *Router) stackSecretNames(r *router.Request, req api.StackSecrets) (map[string]string, error) {
	return rt.Backend.StackSecretNames(r.Context(), r.Name, req)
}

func (rt *Router) stackCheck(r *router.Request, req api.StackCheck) error {
	return rt.Backend.StackCheck(r.Context(), r.Name, req)
}

func (rt *Router) stackClaim(r *router.Request, claim api.StackClaim) (api.StackClaimResponse, error) {
	return rt.Backend.StackClaim(r.Context(), r.Name, claim)
}

func (rt *Router) stackUnclaim(r *router.Request, token string) error {
	return rt.Backend.StackUnclaim(r.Context(), r.Name, token)
}

func (rt *Router) stackHost(r *router.Request, req api.StackHostRequest) (api.StackHost, error) {
	return rt.Backend.StackHost(r.Context(), r.Name, req)
}

func (rt *Router) stackDeploy(r *router.Request, req api.StackDeploy) (api.StackPlan, error) {
	return rt.Backend.StackDeploy(r.Context(), r.Name, req)
}

func (rt *Router) stackOperate(r *router.Request, req api.StackOperation) (api.OperationResponse, error) {
	return rt.Backend.StackOperate(r.Context(), req)
}

func (rt *Router) operationInspect(r *router.Request, _ api.None) (api.StackRollout, error) {
	return rt.Backend.OperationInspect(r.Context(), r.Name)
}

func (rt *Router) stackVariables(r *router.Request, query api.VariablesQuery) (api.StackVariables, error) {
	if !query.LastKnown {
		if err := rt.Backend.CatchUp(r.Context(), "read the variables of "+r.Name); err != nil {
			return api.StackVariables{}, err
		}
	}
	return rt.Backend.StackVariables(r.Context(), r.Name, query.WithValues)
}

func (rt *Router) stackVariablesUpdate(r *router.Request, update api.VariablesUpdate) (api.VariablesResult, error) {
	return rt.Backend.StackVariablesUpdate(r.Context(), r.Name, update)
}

func (rt *Router) stackProtect(r *router.Request, req api.StackProtection) error {
	return rt.Backend.StackProtect(r.Context(), r.Name, req.Protected)
}

func (rt *Router) stackLimit(r *router.Request, update api.StackLimitsUpdate) (api.StackLimitsResult, error) {
	return rt.Backend.StackLimit(r.Context(), r.Name, update)
}

func (rt *Router) stackUsers(r *router.Request, _ api.None) (api.StackUsers, error) {
	users, err := rt.Backend.StackUsers(r.Context(), r.Name)
	return router.OrEmpty(users), err
}

func (rt *Router) stackFiles(r *router.Request, _ api.None) (api.StackFiles, error) {
	return rt.Backend.StackFiles(r.Context(), r.Name)
}

func (rt *Router) stackChanges(r *router.Request, _ api.None) ([]api.StackChange, error) {
	changes, err := rt.Backend.StackChanges(r.Context(), r.Name)
	return router.OrEmpty(changes), err
}

func (rt *Router) hostTag(r *router.Request, tag string) (api.HostTag, error) {
	return rt.Images.HostTag(r.Context(), tag)
}

func (rt *Router) outdatedImages(r *router.Request, req api.OutdatedRequest) ([]api.OutdatedImage, error) {
	if err := rt.Backend.CatchUp(r.Context(), "read the images of the stacks"); err != nil {
		return nil, err
	}
	images, err := rt.Backend.OutdatedImages(r.Context(), req)
	return router.OrEmpty(images), err
}

func (rt *Router) imageJoin(r *router.Request, req endpoint.ImageJoinRequest) (api.JoinedImage, error) {
	return rt.Images.ImageJoin(r.Context(), req.Tag, req.Current, req.DryRun)
}

func (rt *Router) stackRelocate(r *router.Request, req api.RelocationRequest) (api.Relocation, error) {
	return rt.Backend.StackRelocate(r.Context(), req)
}

func (rt *Router) uploadListing(w http.ResponseWriter, r *router.Request, ref string) error {
	return rt.Images.UploadListing(r.Context(), ref, w)
}

func (rt *Router) upload(r *router.Request, req api.UploadRequest) error {
	return rt.Images.Upload(r.Context(), req, r.Body)
}
