package inuse

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
	"weak"

	"github.com/moby/moby/api/types/swarm"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/volume"
)

// managerTimeout bounds the wait for one manager's response.
const managerTimeout = 10 * time.Second

// callCheck asks a manager about one volume or image of the caller. The response names no other volumes or images,
// because the caller may be a worker.
var callCheck = rpc.Call[checkRequest, checkResponse]{Name: "needs", Callers: rpc.Members, Idempotent: true, MaxResponse: 4 << 10}

// checkRequest has either a volume or an image.
type checkRequest struct {
	Volume *volume.Instance `json:"volume,omitempty"`
	Image  *image.Image     `json:"image,omitempty"` // only its ID, names and digest
}

type checkResponse struct {
	Needed    bool   `json:"needed,omitempty"`
	Successor string `json:"successor,omitempty"` // see Checker.Successor
}

// Cluster knows this host and the other members.
type Cluster interface {
	Self() cluster.Node
	Members() []cluster.Member
}

// Checker finds out whether the cluster needs this host's volumes and images. On a manager, it also answers the Checkers
// of other hosts.
type Checker struct {
	Store     store.Store
	Cluster   Cluster
	Peers     rpc.Sender
	HasLeader func() bool
	Node      func(ctx context.Context, id string) (swarm.Node, error)
	// Explain turns an error of the store into an error for the user, which names the action that has failed.
	Explain func(action string, err error) error

	mu    sync.Mutex
	cache weak.Pointer[cache] // weak, so that an idle daemon does not keep every release in memory
}

// sharedCache returns the cache of the last check, unless the garbage collector has taken it.
func (c *Checker) sharedCache() *cache {
	c.mu.Lock()
	defer c.mu.Unlock()

	shared := c.cache.Value()
	if shared == nil {
		shared = new(cache)
		c.cache = weak.Make(shared)
	}
	return shared
}

// Volume reports whether a volume of this host is needed, according to the leader's state.
func (c *Checker) Volume(ctx context.Context, instance volume.Instance) (needed bool, err error) {
	resp, err := c.checkWithManagers(ctx, checkRequest{Volume: &instance})
	if err != nil {
		return true, fmt.Errorf("%w; so volume %s stays: if it is not needed, run minictl volume rm %[2]s", err, instance.Name)
	}
	return resp.Needed, nil
}

// Image reports whether an image of this host is needed.
func (c *Checker) Image(ctx context.Context, img image.Image) (needed bool, err error) {
	req := checkRequest{Image: &image.Image{
		ID:          img.ID,
		RepoTags:    img.RepoTags,
		RepoDigests: img.RepoDigests,
		Target:      ocispec.Descriptor{Digest: img.Target.Digest},
	}}

	resp, err := c.checkIfLeaderExists(ctx, req)
	if err != nil {
		// Full disks may be the reason why the cluster has no quorum, so pruning images must work without one.
		resp, err = c.checkWithoutLeader(ctx, req)
	}
	if err != nil {
		return true, fmt.Errorf("%w; so image %s stays: if it is not needed, run minictl rmi %[2]s", err, image.ShortID(img.ID))
	}
	return resp.Needed, nil
}

// Successor returns the name of the host whose volume a user has chosen, with `minictl service bind`, in place of this
// host's volume of the same name. It returns "" if there is no such host.
func (c *Checker) Successor(ctx context.Context, instance volume.Instance) (string, error) {
	req := checkRequest{Volume: &instance}
	resp, err := c.checkIfLeaderExists(ctx, req)
	if err == nil {
		return resp.Successor, nil
	}

	// The local store can show that there is a successor, but not that there is none.
	if local, _ := c.checkWithoutLeader(ctx, req); local.Successor != "" {
		return local.Successor, nil
	}
	return "", err
}

// Images maps each image reference that is needed, according to the local store, to one of its users: "service web".
func (c *Checker) Images(ctx context.Context) (map[string]string, error) {
	s, err := c.sharedCache().loadState(ctx, c.Store, false)
	if err != nil {
		return nil, err
	}
	return s.neededImages(), nil
}

// checkWithManagers answers a request from the leader's state.
func (c *Checker) checkWithManagers(ctx context.Context, req checkRequest) (checkResponse, error) {
	return askManagers(ctx, c, callCheck, req, func(ctx context.Context, req checkRequest) (checkResponse, error) {
		return c.checkLocally(ctx, c.Cluster.Self().ID, req, true)
	})
}

// checkIfLeaderExists is like checkWithManagers, but fails at once if the cluster has no leader.
func (c *Checker) checkIfLeaderExists(ctx context.Context, req checkRequest) (checkResponse, error) {
	if !c.HasLeader() {
		return checkResponse{}, apierror.Unavailable("the cluster has no leader")
	}
	return c.checkWithManagers(ctx, req)
}

// checkWithoutLeader answers a request from the local store, which may be behind, and on a worker is incomplete.
func (c *Checker) checkWithoutLeader(ctx context.Context, req checkRequest) (checkResponse, error) {
	return c.checkLocally(ctx, c.Cluster.Self().ID, req, false)
}

// checkLocally answers caller's request from this host's store. With fresh, the store first catches up with the leader.
func (c *Checker) checkLocally(ctx context.Context, caller cluster.NodeID, req checkRequest, fresh bool) (checkResponse, error) {
	s, err := c.sharedCache().loadState(ctx, c.Store, fresh)
	if err != nil {
		return checkResponse{}, err
	}
	if req.Image != nil {
		return checkResponse{Needed: s.needsImage(*req.Image)}, nil
	}
	if req.Volume == nil || volume.CheckName(req.Volume.Name) != nil {
		return checkResponse{}, apierror.Invalid("the question names neither a volume nor an image")
	}

	node, err := c.Node(ctx, string(caller))
	return checkResponse{
		Needed:    s.needsVolume(object.Node{Node: node}, *req.Volume),
		Successor: s.successor(node.ID, *req.Volume),
	}, err
}

// askManagers makes a call to one manager after the other, and returns the first successful response. If this host is a
// manager, serveLocally takes the place of the call to itself.
func askManagers[Req, Resp any](
	ctx context.Context, c *Checker, call rpc.Call[Req, Resp], req Req, serveLocally func(context.Context, Req) (Resp, error),
) (resp Resp, err error) {
	self := c.Cluster.Self()

	var managers []cluster.NodeID
	if !self.IsWorker() {
		managers = append(managers, self.ID)
	}
	// Even a manager may need the others: with a full disk, its store cannot catch up with the leader.
	for _, member := range c.Cluster.Members() {
		canAnswer := member.Alive() && !member.IsWorker() && !member.Witness
		if canAnswer && !slices.Contains(managers, member.ID) {
			managers = append(managers, member.ID)
		}
	}

	err = apierror.Unavailable("no manager is up")
	for _, id := range managers {
		attemptCtx, cancel := context.WithTimeout(ctx, managerTimeout)
		if id == self.ID {
			resp, err = serveLocally(attemptCtx, req)
		} else {
			resp, err = call.Do(attemptCtx, c.Peers, id, req)
		}
		cancel()
		if err == nil {
			return resp, nil
		}
	}

	return resp, c.Explain("find out what services need", err)
}

// Handlers returns the handlers for the calls of other hosts.
func (c *Checker) Handlers() rpc.Handlers {
	serveCheck := func(ctx context.Context, req checkRequest) (checkResponse, error) {
		return c.checkLocally(ctx, rpc.Peer(ctx), req, true)
	}
	return rpc.Handlers{
		managerHandler(c, callCheck, serveCheck),
		managerHandler(c, callBound, c.serveBound),
		managerHandler(c, callProtecting, c.serveProtecting),
		managerHandler(c, callNames, c.evaluateLocally),
		managerHandler(c, callOrigin, c.originLocally),
	}
}

// managerHandler returns a handler that serves a call only while this host is a manager.
func managerHandler[Req, Resp any](c *Checker, call rpc.Call[Req, Resp], serve func(context.Context, Req) (Resp, error)) rpc.Handler {
	return call.Handle(func(ctx context.Context, req Req) (Resp, error) {
		if self := c.Cluster.Self(); self.IsWorker() {
			// The caller has not heard of this host's demotion yet.
			var none Resp
			return none, apierror.Unavailable("%s is no longer a manager", self.Name)
		}
		return serve(ctx, req)
	})
}
