package endpoint

import (
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The endpoints of minictl deploy. Docker has no such routes: its stacks are only labels.
var (
	StackList = api.Endpoint[api.None, []api.Stack]{
		Method:  http.MethodGet,
		Path:    "/cluster/stacks",
		Summary: "List the stacks.",
		Access:  api.AllowWitness | api.RequireCluster,
	}

	StackInspect = api.Endpoint[bool, api.Stack]{
		Method:  http.MethodGet,
		Path:    "/cluster/stacks/{id}",
		Summary: "Return a stack, which has only its name if it was never deployed. With current, fail without a quorum.",
		Access:  api.AllowWitness | api.RequireCluster,
		Query:   func(current *bool) []api.Param { return []api.Param{flagParam("current", current)} },
	}

	StackRemove = api.Endpoint[bool, api.None]{
		Method:   http.MethodDelete,
		Path:     StackInspect.Path,
		Summary:  "End a stack's rollout and history. With site, also forget which host is its home.",
		Access:   api.AllowWitness | api.RequireCluster,
		Query:    func(forgetSite *bool) []api.Param { return []api.Param{flagParam("site", forgetSite)} },
		Status:   http.StatusNoContent,
		Detached: true,
	}

	StackBuilds = api.Endpoint[api.None, []api.ReleaseImage]{
		Method:  http.MethodGet,
		Path:    "/cluster/stacks/{id}/builds",
		Summary: "List the images that were built for a stack's kept releases.",
		Access:  api.AllowWitness | api.RequireCluster,
	}

	StackDependencies = api.Endpoint[api.None, map[string][]api.Dependency]{
		Method:  http.MethodGet,
		Path:    "/cluster/stacks/{id}/dependencies",
		Summary: "Return depends_on of a stack's services, by their full names.",
		Access:  api.AllowWitness | api.RequireCluster,
	}

	StackRelocate = api.Endpoint[api.RelocationRequest, api.Relocation]{
		Method:  http.MethodPost,
		Path:    "/cluster/relocation",
		Summary: "Give another host to the services and stacks for which deploys have chosen one.",
		Access:  api.RequireCluster,
	}

	StackSecretNames = api.Endpoint[api.StackSecrets, map[string]string]{
		Method:  http.MethodPost,
		Path:    "/cluster/stacks/{id}/secret-names",
		Summary: "Name the secrets of a deploy: as before if the stack has their content, and otherwise at random.",
		Access:  api.RequireCluster,
	}

	StackCheck = api.Endpoint[api.StackCheck, api.None]{
		Method:  http.MethodPost,
		Path:    "/cluster/stacks/{id}/check",
		Summary: "Fail if writing some parts of a stack would be refused, or need a confirmation that the request lacks.",
		Access:  api.RequireCluster,
		Status:  http.StatusNoContent,
	}

	StackClaim = api.Endpoint[api.StackClaim, api.StackClaimResponse]{
		Method:  http.MethodPut,
		Path:    "/cluster/stacks/{id}/claim",
		Summary: "Take or renew the lock that keeps other deploys off a stack, or return who holds it.",
		Access:  api.AllowWitness | api.RequireCluster,
	}

	StackHost = api.Endpoint[api.StackHostRequest, api.StackHost]{
		Method:  http.MethodPost,
		Path:    "/cluster/stacks/{id}/host",
		Summary: "Return the host that a project runs on, or choose one for a new project.",
		Access:  api.AllowWitness | api.RequireCluster,
	}

	StackUnclaim = api.Endpoint[string, api.None]{
		Method:   http.MethodDelete,
		Path:     StackClaim.Path,
		Summary:  "Release the lock on a stack.",
		Access:   api.AllowWitness | api.RequireCluster,
		Query:    func(token *string) []api.Param { return []api.Param{stringParam("token", token)} },
		Status:   http.StatusNoContent,
		Detached: true,
	}

	StackDeploy = api.Endpoint[api.StackDeploy, api.StackPlan]{
		Method:   http.MethodPost,
		Path:     "/cluster/stacks/{id}/releases",
		Summary:  "Plan a release, and roll it out unless the request is a dry run.",
		Access:   api.AllowWitness | api.RequireCluster,
		Detached: true,
		MaxBody:  2 * api.MaxRelease,
	}

	StackOperate = api.Endpoint[api.StackOperation, api.OperationResponse]{
		Method:   http.MethodPost,
		Path:     "/cluster/operations",
		Summary:  "Have the leader stop, start, restart, scale or remove services of a stack, or return which change comes first.",
		Access:   api.AllowWitness | api.RequireCluster,
		Detached: true,
	}

	OperationInspect = api.Endpoint[api.None, api.StackRollout]{
		Method:  http.MethodGet,
		Path:    "/cluster/operations/{id}",
		Summary: "Return the progress of such an operation, until two minutes after its end.",
		Access:  api.AllowWitness | api.RequireCluster,
	}

	StackVariables = api.Endpoint[api.VariablesQuery, api.StackVariables]{
		Method:  http.MethodGet,
		Path:    "/cluster/stacks/{id}/variables",
		Summary: "List a stack's stored variables. With values, also decrypt them. Only lastKnown works without a quorum.",
		Access:  api.ManagersOnly,
		Query: func(q *api.VariablesQuery) []api.Param {
			return []api.Param{flagParam("values", &q.WithValues), flagParam("lastKnown", &q.LastKnown)}
		},
	}

	StackVariablesUpdate = api.Endpoint[api.VariablesUpdate, api.VariablesResult]{
		Method:   http.MethodPost,
		Path:     StackVariables.Path,
		Summary:  "Set and remove a stack's stored variables. No service changes before the next deploy.",
		Access:   api.RequireCluster,
		Detached: true,
	}

	StackProtect = api.Endpoint[api.StackProtection, api.None]{
		Method:   http.MethodPut,
		Path:     "/cluster/stacks/{id}/protection",
		Summary:  "Make the removal of a stack, its parts or its data need the header Minictl-Confirm, or end that.",
		Access:   api.RequireCluster,
		Status:   http.StatusNoContent,
		Detached: true,
	}

	StackLimit = api.Endpoint[api.StackLimitsUpdate, api.StackLimitsResult]{
		Method:   http.MethodPost,
		Path:     "/cluster/stacks/{id}/limits",
		Summary:  "Change what a stack's containers may use together on each host, and wait until the hosts enforce that.",
		Access:   api.RequireCluster,
		Detached: true,
	}

	StackUsers = api.Endpoint[api.None, api.StackUsers]{
		Method:  http.MethodGet,
		Path:    "/cluster/stacks/{id}/users",
		Summary: "Return the other stacks and services that depend on a stack.",
		Access:  api.RequireCluster,
	}

	StackFiles = api.Endpoint[api.None, api.StackFiles]{
		Method:  http.MethodGet,
		Path:    "/cluster/stacks/{id}/files",
		Summary: "Decrypt and return the compose files of the release that a stack runs, with a list of the project's other paths.",
		Access:  api.ManagersOnly,
	}

	StackChanges = api.Endpoint[api.None, []api.StackChange]{
		Method:  http.MethodGet,
		Path:    "/cluster/stacks/{id}/changes",
		Summary: "Return a stack's journal of changes, oldest first.",
		Access:  api.RequireCluster,
	}

	ImageJoin = api.Endpoint[ImageJoinRequest, api.JoinedImage]{
		Method:  http.MethodPost,
		Path:    "/cluster/images/join",
		Summary: "Join the images that hosts of several architectures have under one tag, and pin the result.",
		Access:  api.AllowWitness | api.RequireCluster,
		Query:   imageJoinQuery,
	}
	HostTag = api.Endpoint[string, api.HostTag]{
		Method:  http.MethodGet,
		Path:    "/cluster/images/base",
		Summary: "Tell who has asked for the image that a tag names on this host.",
		Access:  api.RequireCluster,
		Query:   func(tag *string) []api.Param { return []api.Param{stringParam("tag", tag)} },
	}
	OutdatedImages = api.Endpoint[api.OutdatedRequest, []api.OutdatedImage]{
		Method:  http.MethodPost,
		Path:    "/cluster/images/outdated",
		Summary: "List the stacks' images and bases whose tags have moved in their registries, or cannot be checked.",
		Access:  api.RequireCluster,
	}

	UploadListing = api.StreamEndpoint[string]{
		Method:      http.MethodGet,
		Path:        "/cluster/images/upload",
		Summary:     "Return the listing in an image that holds a path of a project.",
		Access:      api.RequireCluster,
		Query:       func(ref *string) []api.Param { return []api.Param{stringParam("image", ref)} },
		ContentType: "application/gzip",
	}
	Upload = api.Endpoint[api.UploadRequest, api.None]{
		Method:  http.MethodPost,
		Path:    "/cluster/images/upload",
		Summary: "Make such an image of an earlier one and a layer with the changed files.",
		Access:  api.RequireCluster,
		Query: func(req *api.UploadRequest) []api.Param {
			return []api.Param{stringParam("tag", &req.Tag), stringParam("base", &req.Base), boolParam("flatten", &req.Flatten)}
		},
		Upload: "a tar archive",
		Status: http.StatusNoContent,
	}
)

// ImageJoinRequest is the request of ImageJoin.
type ImageJoinRequest struct {
	Tag     string
	Current string // the image that the tag's service runs now, if any
	DryRun  bool
}

func imageJoinQuery(req *ImageJoinRequest) []api.Param {
	return []api.Param{stringParam("tag", &req.Tag), stringParam("current", &req.Current), boolParam("dryRun", &req.DryRun)}
}
