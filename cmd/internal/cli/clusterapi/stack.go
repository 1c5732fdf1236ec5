package clusterapi

import (
	"context"
	"io"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// Stacks lists the stacks that minictl deploy has made.
func (c *Client) Stacks(ctx context.Context) ([]api.Stack, error) {
	return call(ctx, c, endpoint.StackList, noName, api.None{})
}

// Stack returns a stack, which has only its name if it was never deployed.
func (c *Client) Stack(ctx context.Context, name string) (api.Stack, error) {
	return call(ctx, c, endpoint.StackInspect, name, false)
}

// CurrentStack is Stack for a command that decides whether there is anything to change. It fails without a quorum.
func (c *Client) CurrentStack(ctx context.Context, name string) (api.Stack, error) {
	return call(ctx, c, endpoint.StackInspect, name, true)
}

// StackBuilds returns the images that deploys have built for a stack's kept releases.
func (c *Client) StackBuilds(ctx context.Context, name string) ([]api.ReleaseImage, error) {
	return call(ctx, c, endpoint.StackBuilds, name, api.None{})
}

// ImageJoin pins a tag that hosts of several architectures have built or loaded. current is the image that the tag's
// service runs now, if any.
func (c *Client) ImageJoin(ctx context.Context, tag, current string, dryRun bool) (api.JoinedImage, error) {
	return call(ctx, c, endpoint.ImageJoin, noName, endpoint.ImageJoinRequest{Tag: tag, Current: current, DryRun: dryRun})
}

// UploadListing returns the file api.UploadListing of an image. The caller must close it.
func (c *Client) UploadListing(ctx context.Context, ref string) (io.ReadCloser, error) {
	return openStream(ctx, c, endpoint.UploadListing, noName, ref)
}

// Upload makes an image of a layer.
func (c *Client) Upload(ctx context.Context, req api.UploadRequest, layer io.Reader) error {
	_, err := callWithUpload(ctx, c, endpoint.Upload, noName, req, layer)
	return err
}

// HostTag says why the host has a tag.
func (c *Client) HostTag(ctx context.Context, tag string) (api.HostTag, error) {
	return call(ctx, c, endpoint.HostTag, noName, tag)
}

// OutdatedImages asks the registries which of the stacks' images and bases have been replaced.
func (c *Client) OutdatedImages(ctx context.Context, req api.OutdatedRequest) ([]api.OutdatedImage, error) {
	return call(ctx, c, endpoint.OutdatedImages, noName, req)
}

// StackDependencies returns depends_on of a stack's services, by their full names.
func (c *Client) StackDependencies(ctx context.Context, name string) (map[string][]api.Dependency, error) {
	return call(ctx, c, endpoint.StackDependencies, name, api.None{})
}

// StackRemove ends a stack's rollout and history. The caller removes its services. With forgetSite, the next deploy chooses a
// new home host for the stack.
func (c *Client) StackRemove(ctx context.Context, name string, forgetSite bool) error {
	return callNoResult(ctx, c, endpoint.StackRemove, name, forgetSite)
}

// StackClaim takes or renews a claim, the lock that keeps other deploys off a stack, or returns who holds the claim.
func (c *Client) StackClaim(ctx context.Context, name string, claim api.StackClaim) (api.StackClaimResponse, error) {
	return call(ctx, c, endpoint.StackClaim, name, claim)
}

// StackUnclaim ends a claim.
func (c *Client) StackUnclaim(ctx context.Context, name, token string) error {
	return callNoResult(ctx, c, endpoint.StackUnclaim, name, token)
}

// StackHost returns the host that a project runs on, or chooses one for a new project.
func (c *Client) StackHost(ctx context.Context, name string, req api.StackHostRequest) (api.StackHost, error) {
	return call(ctx, c, endpoint.StackHost, name, req)
}

// StackDeploy plans a release, a new version of the stack's services, and rolls it out unless req is a dry run.
func (c *Client) StackDeploy(ctx context.Context, name string, req api.StackDeploy) (api.StackPlan, error) {
	return call(ctx, c, endpoint.StackDeploy, name, req)
}

// StackOperate has the leader change a stack's services without a release, or returns which change comes first.
func (c *Client) StackOperate(ctx context.Context, req api.StackOperation) (api.OperationResponse, error) {
	return call(ctx, c, endpoint.StackOperate, noName, req)
}

// Operation returns the progress of an operation.
func (c *Client) Operation(ctx context.Context, id string) (api.StackRollout, error) {
	return call(ctx, c, endpoint.OperationInspect, id, api.None{})
}

// StackSecretNames returns the names that a deploy's secrets get, by the proposed names.
func (c *Client) StackSecretNames(ctx context.Context, name string, req api.StackSecrets) (map[string]string, error) {
	return call(ctx, c, endpoint.StackSecretNames, name, req)
}

// StackCheck fails if the user has yet to confirm what stack deploy is about to write.
func (c *Client) StackCheck(ctx context.Context, name string, req api.StackCheck) error {
	_, err := call(ctx, c, endpoint.StackCheck, name, req)
	return err
}

// StackRelocate gives another host to the services and stacks for which deploys have chosen one.
func (c *Client) StackRelocate(ctx context.Context, req api.RelocationRequest) (api.Relocation, error) {
	return call(ctx, c, endpoint.StackRelocate, noName, req)
}

// StackVariables returns a stack's stored variables. Docker's daemon has none.
func (c *Client) StackVariables(ctx context.Context, name string, withValues bool) (api.StackVariables, error) {
	return c.variables(ctx, name, api.VariablesQuery{WithValues: withValues})
}

// LastKnownVariables returns a stack's stored variables with their values, even without a quorum. They may be outdated.
func (c *Client) LastKnownVariables(ctx context.Context, name string) (api.StackVariables, error) {
	return c.variables(ctx, name, api.VariablesQuery{WithValues: true, LastKnown: true})
}

func (c *Client) variables(ctx context.Context, name string, query api.VariablesQuery) (api.StackVariables, error) {
	variables, err := call(ctx, c, endpoint.StackVariables, name, query)
	if errdefs.IsNotFound(err) {
		return api.StackVariables{}, nil
	}
	return variables, err
}

// StackVariablesUpdate sets and removes stored variables.
func (c *Client) StackVariablesUpdate(ctx context.Context, name string, update api.VariablesUpdate) (api.VariablesResult, error) {
	return call(ctx, c, endpoint.StackVariablesUpdate, name, update)
}

// StackProtect turns a stack's protection on or off.
func (c *Client) StackProtect(ctx context.Context, name string, protected bool) error {
	return callNoResult(ctx, c, endpoint.StackProtect, name, api.StackProtection{Protected: protected})
}

// StackLimit changes a stack's limits.
func (c *Client) StackLimit(ctx context.Context, name string, update api.StackLimitsUpdate) (api.StackLimitsResult, error) {
	return call(ctx, c, endpoint.StackLimit, name, update)
}

// StackUsers returns the other stacks, and the services outside of stacks, that depend on a stack.
func (c *Client) StackUsers(ctx context.Context, name string) (api.StackUsers, error) {
	return call(ctx, c, endpoint.StackUsers, name, api.None{})
}

// StackFiles returns the source of the release that a stack runs.
func (c *Client) StackFiles(ctx context.Context, name string) (api.StackFiles, error) {
	return call(ctx, c, endpoint.StackFiles, name, api.None{})
}

// StackChanges returns a stack's journal, oldest first.
func (c *Client) StackChanges(ctx context.Context, name string) ([]api.StackChange, error) {
	return call(ctx, c, endpoint.StackChanges, name, api.None{})
}
