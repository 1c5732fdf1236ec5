package clusterapi

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
)

const stacks = "/cluster/stacks"

// Stacks lists the stacks that minictl deploy has made. A daemon that is too old for that answers "not found".
func (c *Client) Stacks(ctx context.Context) (out []api.Stack, err error) {
	err = c.do(ctx, http.MethodGet, stacks, nil, nil, &out)
	return out, err
}

// Stack returns a stack, which has only its name if it was never deployed. A daemon that is too old answers "not found".
func (c *Client) Stack(ctx context.Context, name string) (out api.Stack, err error) {
	err = c.do(ctx, http.MethodGet, stacks+"/"+name, nil, nil, &out)
	return out, err
}

// StackBuilds returns the images that deploys have built for a stack's kept releases.
func (c *Client) StackBuilds(ctx context.Context, name string) (out []api.ReleaseImage, err error) {
	err = c.do(ctx, http.MethodGet, stacks+"/"+name+"/builds", nil, nil, &out)
	return out, err
}

// ImageJoin pins a tag that hosts of several processors have built or loaded. current is the image that its service has, if any.
func (c *Client) ImageJoin(ctx context.Context, tag, current string, dryRun bool) (out api.JoinedImage, err error) {
	q := url.Values{"tag": {tag}, "current": {current}, "dryRun": {strconv.FormatBool(dryRun)}}
	err = c.do(ctx, http.MethodPost, "/cluster/images/join", q, nil, &out)
	return out, err
}

// StackDependencies returns depends_on of a stack's services, by their full names.
func (c *Client) StackDependencies(ctx context.Context, name string) (out map[string][]api.Dependency, err error) {
	err = c.do(ctx, http.MethodGet, stacks+"/"+name+"/dependencies", nil, nil, &out)
	return out, err
}

// StackRemove ends a stack's rollout and history. The caller removes its services. With forgetSite, the next deploy chooses a
// new home.
func (c *Client) StackRemove(ctx context.Context, name string, forgetSite bool) error {
	q := url.Values{}
	if forgetSite {
		q.Set("site", "1")
	}

	if err := c.do(ctx, http.MethodDelete, stacks+"/"+name, q, nil, nil); !errdefs.IsNotFound(err) { // an older daemon has nothing to end
		return err
	}
	return nil
}

// StackClaim takes or renews a claim, or returns who has the stack.
func (c *Client) StackClaim(ctx context.Context, name string, claim api.StackClaim) (out api.StackClaimResponse, err error) {
	err = c.do(ctx, http.MethodPut, stacks+"/"+name+"/claim", nil, claim, &out)
	return out, err
}

// StackUnclaim ends a claim.
func (c *Client) StackUnclaim(ctx context.Context, name, token string) error {
	return c.do(ctx, http.MethodDelete, stacks+"/"+name+"/claim", url.Values{"token": {token}}, nil, nil)
}

// StackDeploy has a release planned, and rolled out unless that is a dry run.
func (c *Client) StackDeploy(ctx context.Context, name string, req api.StackDeploy) (out api.StackPlan, err error) {
	err = c.do(ctx, http.MethodPost, stacks+"/"+name+"/releases", nil, req, &out)
	return out, err
}
