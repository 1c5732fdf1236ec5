package inuse

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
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

// askTimeout bounds one manager's answer.
const askTimeout = 10 * time.Second

// callCheck asks a manager about one volume or image of the caller. The answer names no others, because a worker may ask.
var callCheck = rpc.Call[checkRequest, checkResponse]{Name: "needs", Callers: rpc.Members, Idempotent: true, MaxResponse: 4 << 10}

type checkRequest struct {
	Volume *volume.Instance `json:"volume,omitempty"`
	Image  *image.Image     `json:"image,omitempty"` // only its names
}

type checkResponse struct {
	Needed    bool   `json:"needed,omitempty"`
	Successor string `json:"successor,omitempty"`
}

// Cluster knows this host and the other members.
type Cluster interface {
	Self() cluster.Node
	Members() []cluster.Member
}

// Checker gets this host its answers, and gives other hosts theirs.
type Checker struct {
	Store     store.Store
	Cluster   Cluster
	Peers     rpc.Sender
	HasLeader func() bool
	Node      func(ctx context.Context, id string) (swarm.Node, error)
	// Explain turns an error of the store into one for the user.
	Explain func(what string, err error) error
}

// Volume reports whether a volume of this host is needed, by the leader's state.
func (a *Checker) Volume(ctx context.Context, c volume.Instance) (needed bool, err error) {
	r, err := a.checkWithManagers(ctx, checkRequest{Volume: &c})
	if err != nil {
		return true, fmt.Errorf("%w; so volume %s stays: if it is not needed, run minictl volume rm %[2]s", err, c.Name)
	}
	return r.Needed, nil
}

// Image reports whether an image of this host is needed. A host that cannot ask goes by its own copy of the state, because
// full disks may be what has cost the quorum.
func (a *Checker) Image(ctx context.Context, img image.Image) (needed bool, err error) {
	q := checkRequest{Image: &image.Image{
		ID: img.ID, RepoTags: img.RepoTags, RepoDigests: img.RepoDigests, Target: ocispec.Descriptor{Digest: img.Target.Digest},
	}}

	r, _, err := a.checkWithFallback(ctx, q)
	if err != nil {
		return true, fmt.Errorf("%w; so image %s stays: if it is not needed, run minictl rmi %[2]s", err, image.ShortID(img.ID))
	}
	return r.Needed, nil
}

// Successor returns the host of the volume that service bind has chosen over this host's, or "". It fails if it knows of none, but
// cannot be sure.
func (a *Checker) Successor(ctx context.Context, c volume.Instance) (string, error) {
	r, doubt, _ := a.checkWithFallback(ctx, checkRequest{Volume: &c})
	if r.Successor != "" {
		return r.Successor, nil
	}
	return "", doubt
}

// Images returns the needed references as far as this host knows them, each with one who needs it: "service web".
func (a *Checker) Images(ctx context.Context) (map[string]string, error) {
	s, err := loadState(ctx, a.Store, false)
	if err != nil {
		return nil, err
	}
	return s.neededImages(), nil
}

// checkWithFallback is ask, except that it falls back on this host's own copy of the state, which on a worker is only its share. Then
// doubt says why.
func (a *Checker) checkWithFallback(ctx context.Context, q checkRequest) (r checkResponse, doubt, err error) {
	doubt = apierror.Unavailable("the cluster has no leader")
	if a.HasLeader() {
		if r, doubt = a.checkWithManagers(ctx, q); doubt == nil {
			return r, nil, nil
		}
	}

	r, err = a.checkLocally(ctx, a.Cluster.Self().ID, q, false)
	return r, doubt, err
}

func (a *Checker) checkWithManagers(ctx context.Context, q checkRequest) (checkResponse, error) {
	return askManagers(ctx, a, callCheck, q, func(ctx context.Context, q checkRequest) (checkResponse, error) {
		return a.checkLocally(ctx, a.Cluster.Self().ID, q, true)
	})
}

// askManagers returns the first answer of a manager. This host comes first, but cannot follow the leader if its disk is full.
func askManagers[Q, A any](ctx context.Context, a *Checker, c rpc.Call[Q, A], q Q, own func(context.Context, Q) (A, error)) (r A, err error) {
	self, managers := a.Cluster.Self(), []cluster.NodeID{}
	if !self.IsWorker() {
		managers = append(managers, self.ID)
	}
	for _, m := range a.Cluster.Members() {
		if m.Alive() && !m.IsWorker() && !m.Witness && !slices.Contains(managers, m.ID) {
			managers = append(managers, m.ID)
		}
	}

	err = apierror.Unavailable("no manager is up")
	for _, id := range managers {
		attempt, cancel := context.WithTimeout(ctx, askTimeout)
		if id == self.ID {
			r, err = own(attempt, q)
		} else {
			r, err = c.Do(attempt, a.Peers, id, q)
		}
		if cancel(); err == nil {
			return r, nil
		}
	}

	if errdefs.IsNotImplemented(err) {
		err = apierror.Unsupported("the managers' minictl is too old to tell: upgrade it")
	}
	return r, a.Explain("find out what services need", err)
}

// Handlers answer other hosts.
func (a *Checker) Handlers() rpc.Handlers {
	one := func(ctx context.Context, q checkRequest) (checkResponse, error) {
		return a.checkLocally(ctx, rpc.Peer(ctx), q, true)
	}
	return rpc.Handlers{managerHandler(a, callCheck, one), managerHandler(a, callNames, a.evaluateLocally), managerHandler(a, callOrigin, a.originLocally)}
}

func managerHandler[Q, A any](a *Checker, c rpc.Call[Q, A], answer func(context.Context, Q) (A, error)) rpc.Handler {
	return c.Handle(func(ctx context.Context, q Q) (none A, _ error) {
		if a.Cluster.Self().IsWorker() { // the caller has not heard of the demotion
			return none, apierror.Unavailable("%s is no longer a manager", a.Cluster.Self().Name)
		}
		return answer(ctx, q)
	})
}

func (a *Checker) checkLocally(ctx context.Context, asker cluster.NodeID, q checkRequest, fresh bool) (checkResponse, error) {
	s, err := loadState(ctx, a.Store, fresh)
	switch {
	case err != nil:
		return checkResponse{}, err
	case q.Image != nil:
		return checkResponse{Needed: s.needsImage(*q.Image)}, nil
	case q.Volume == nil || volume.CheckName(q.Volume.Name) != nil:
		return checkResponse{}, apierror.Invalid("the question names neither a volume nor an image")
	}

	n, err := a.Node(ctx, string(asker))
	return checkResponse{Needed: s.needsVolume(object.Node{Node: n}, *q.Volume), Successor: s.successor(n.ID, *q.Volume)}, err
}
