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

// call asks a manager about one volume or image of the caller. The answer names no others, because a worker may ask.
var call = rpc.Call[question, answer]{Name: "needs", Callers: rpc.Members, Idempotent: true, MaxResponse: 4 << 10}

type question struct {
	Volume *volume.Instance `json:"volume,omitempty"`
	Image  *image.Image     `json:"image,omitempty"` // only its names
}

type answer struct {
	Needed    bool   `json:"needed,omitempty"`
	Successor string `json:"successor,omitempty"`
}

// Cluster knows this host and the other members.
type Cluster interface {
	Self() cluster.Node
	Members() []cluster.Member
}

// Asker gets this host its answers, and gives other hosts theirs.
type Asker struct {
	Store     store.Store
	Cluster   Cluster
	Peers     rpc.Sender
	HasLeader func() bool
	Node      func(ctx context.Context, id string) (swarm.Node, error)
	// Explain turns an error of the store into one for the user.
	Explain func(what string, err error) error
}

// Volume reports whether a volume of this host is needed, by the leader's state.
func (a *Asker) Volume(ctx context.Context, c volume.Instance) (needed bool, err error) {
	r, err := a.ask(ctx, question{Volume: &c})
	if err != nil {
		return true, fmt.Errorf("%w; so volume %s stays: if it is not needed, run minictl volume rm %[2]s", err, c.Name)
	}
	return r.Needed, nil
}

// Image reports whether an image of this host is needed. A host that cannot ask goes by its own copy of the state, because
// full disks may be what has cost the quorum.
func (a *Asker) Image(ctx context.Context, img image.Image) (needed bool, err error) {
	q := question{Image: &image.Image{
		ID: img.ID, RepoTags: img.RepoTags, RepoDigests: img.RepoDigests, Target: ocispec.Descriptor{Digest: img.Target.Digest},
	}}

	r, _, err := a.askOrRecall(ctx, q)
	if err != nil {
		return true, fmt.Errorf("%w; so image %s stays: if it is not needed, run minictl rmi %[2]s", err, image.ShortID(img.ID))
	}
	return r.Needed, nil
}

// Successor returns the host of the volume that service bind has chosen over this host's, or "". It fails if it knows of none, but
// cannot be sure.
func (a *Asker) Successor(ctx context.Context, c volume.Instance) (string, error) {
	r, doubt, _ := a.askOrRecall(ctx, question{Volume: &c})
	if r.Successor != "" {
		return r.Successor, nil
	}
	return "", doubt
}

// Images returns the needed references as far as this host knows them, each with one who needs it: "service web".
func (a *Asker) Images(ctx context.Context) (map[string]string, error) {
	s, err := read(ctx, a.Store, false)
	if err != nil {
		return nil, err
	}
	return s.images(), nil
}

// askOrRecall is ask, except that it falls back on this host's own copy of the state, which on a worker is only its share. Then
// doubt says why.
func (a *Asker) askOrRecall(ctx context.Context, q question) (r answer, doubt, err error) {
	doubt = apierror.Unavailable("the cluster has no leader")
	if a.HasLeader() {
		if r, doubt = a.ask(ctx, q); doubt == nil {
			return r, nil, nil
		}
	}

	r, err = a.answer(ctx, a.Cluster.Self().ID, q, false)
	return r, doubt, err
}

func (a *Asker) ask(ctx context.Context, q question) (answer, error) {
	return askManagers(ctx, a, call, q, func(ctx context.Context, q question) (answer, error) {
		return a.answer(ctx, a.Cluster.Self().ID, q, true)
	})
}

// askManagers returns the first answer of a manager. This host comes first, but cannot follow the leader if its disk is full.
func askManagers[Q, A any](ctx context.Context, a *Asker, c rpc.Call[Q, A], q Q, own func(context.Context, Q) (A, error)) (r A, err error) {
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
func (a *Asker) Handlers() rpc.Handlers {
	one := func(ctx context.Context, q question) (answer, error) { return a.answer(ctx, rpc.Peer(ctx), q, true) }
	return rpc.Handlers{asManager(a, call, one), asManager(a, callNames, a.judge), asManager(a, callOrigin, a.origin)}
}

func asManager[Q, A any](a *Asker, c rpc.Call[Q, A], answer func(context.Context, Q) (A, error)) rpc.Handler {
	return c.Handle(func(ctx context.Context, q Q) (none A, _ error) {
		if a.Cluster.Self().IsWorker() { // the caller has not heard of the demotion
			return none, apierror.Unavailable("%s is no longer a manager", a.Cluster.Self().Name)
		}
		return answer(ctx, q)
	})
}

func (a *Asker) answer(ctx context.Context, asker cluster.NodeID, q question, fresh bool) (answer, error) {
	s, err := read(ctx, a.Store, fresh)
	switch {
	case err != nil:
		return answer{}, err
	case q.Image != nil:
		return answer{Needed: s.needsImage(*q.Image)}, nil
	case q.Volume == nil || volume.CheckName(q.Volume.Name) != nil:
		return answer{}, apierror.Invalid("the question names neither a volume nor an image")
	}

	n, err := a.Node(ctx, string(asker))
	return answer{Needed: s.needsVolume(object.Node{Node: n}, *q.Volume), Successor: s.successor(n.ID, *q.Volume)}, err
}
