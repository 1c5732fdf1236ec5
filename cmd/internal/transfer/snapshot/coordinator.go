package snapshot

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/await"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// A view is the cluster's hosts, volumes, snapshots and schedules at one moment.

const (
	// reportTimeout is how long a command waits for a host's storage report to show a change.
	reportTimeout      = 5 * time.Second
	reportPollInterval = 5 * time.Millisecond
)

// Config holds the dependencies of a [Coordinator].
type Config struct {
	Log     *slog.Logger
	Cluster transfer.Cluster
	Store   store.Store
	Peers   rpc.Sender
	Nodes   transfer.Nodes
	// Verdicts judges services after a restore. A coordinator that only runs schedules needs none.
	Verdicts await.Source
	// PinToData makes the constraints that deploys have added follow the services' volumes. It may be nil.
	PinToData func(ctx context.Context) error
	// Explain turns an error of the store into an error for the user.
	Explain func(action string, err error) error
}

// Coordinator is the API's back end for snapshots, and on the leader runs their schedules. It only directs other hosts, and needs no
// volumes of its own.
type Coordinator struct {
	cfg   Config
	views transfer.ViewLoader

	archives transfer.Registry[sharedArchives] // by the ID of a restore
}

// NewCoordinator returns a Coordinator.
func NewCoordinator(cfg Config) *Coordinator {
	return &Coordinator{cfg: cfg, views: transfer.ViewLoader{Cluster: cfg.Cluster, Store: cfg.Store, Nodes: cfg.Nodes}}
}

// loadView reads from the leader if fresh is set, and otherwise from this host's local store. The volumes and snapshots come from the
// storage report that each host writes to the store. A report lags, and lists only the newest snapshot of each volume.
func (c *Coordinator) loadView(ctx context.Context, fresh bool) (*view, error) {
	if c.cfg.Cluster.Self().IsWorker() {
		return nil, apierror.Forbidden("only a manager knows the copies of volumes: repeat the command on one")
	}

	ctx, cancel := context.WithTimeout(ctx, transfer.CallTimeout)
	defer cancel()

	const action = "find the volumes and their copies"
	shared, err := c.views.Load(ctx, fresh)
	if err != nil {
		return nil, c.cfg.Explain(action, err)
	}
	schedules, err := object.Schedules(ctx, c.cfg.Store, fresh)
	if err != nil {
		return nil, c.cfg.Explain(action, err)
	}

	v := &view{View: shared, schedules: map[string]*object.Schedule{}}
	for _, sched := range schedules {
		v.schedules[sched.Volume] = sched
	}
	return v, nil
}

// loadLiveView is like loadViewWithStacks, but asks each host for its present volumes and for all its snapshots of the named volume.
// The view's nodes list no other volume's snapshots.
func (c *Coordinator) loadLiveView(ctx context.Context, name string, fresh bool) (*view, error) {
	v, err := c.loadViewWithStacks(ctx, fresh)
	if err != nil {
		return nil, err
	}
	v.reportedSnapshots = v.snapshotsWhere(v.isTrustedSnapshot)

	answered := make([]bool, len(v.Nodes))
	var wg sync.WaitGroup
	for i, host := range v.Nodes {
		if !transfer.IsUp(host) {
			continue
		}
		wg.Go(func() {
			if storage, err := c.listStorage(ctx, host, name); err == nil {
				v.Nodes[i].Volumes = storage.Instances
				v.Nodes[i].Snapshots = storage.Snapshots
				v.Nodes[i].Room = storage.Room
				answered[i] = true
			}
		})
	}
	wg.Wait()

	for i := range v.Nodes {
		host := &v.Nodes[i]
		host.Snapshots = xslices.Filter(host.Snapshots, func(snap object.Snapshot) bool { return snap.Volume == name })
		if !answered[i] && len(host.Snapshots) > 0 {
			v.unreachableHosts = append(v.unreachableHosts, host.Name())
			host.Snapshots = nil
		}
	}
	return v, nil
}

// resolveNode returns the node that a user has given by name or ID. For an empty ref it returns the zero Node.
func (c *Coordinator) resolveNode(ctx context.Context, v *view, ref string) (object.Node, error) {
	if ref == "" {
		return object.Node{}, nil
	}

	found, err := c.cfg.Nodes.NodeInspect(ctx, ref)
	if err != nil {
		return object.Node{}, err
	}
	if !v.HasNode(found.ID) {
		// A view has all members except the witnesses.
		return object.Node{}, apierror.Invalid("%s is a witness, which has no volumes", found.Description.Hostname)
	}
	return v.Node(found.ID), nil
}

// awaitReport waits until a host's storage report shows a change, so that the user's next command sees it. It gives up silently.
func (c *Coordinator) awaitReport(ctx context.Context, host object.Node, showsChange func(object.Storage) bool) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()

	var seen store.Revision // the report of a host with many volumes takes long to decode
	_ = transfer.Poll(ctx, reportPollInterval, func() (bool, error) {
		pair, exists, err := store.Get(ctx, c.cfg.Store, object.KeyStorage+host.ID, store.ReadLocal)
		if err != nil || exists && pair.Rev == seen {
			return false, err
		}
		seen = pair.Rev

		var report object.Storage
		if exists {
			err = json.Unmarshal(pair.Value, &report)
		}
		return err == nil && showsChange(report), err
	})
}

// callHost makes a call that a host answers at once.
func callHost[Req, Resp any](ctx context.Context, c *Coordinator, call rpc.Call[Req, Resp], host object.Node, req Req) (Resp, error) {
	resp, err := transfer.Call(ctx, c.cfg.Peers, call, host.ID, req)
	return resp, explainCallError(host, err)
}

// explainCallError words the transport's errors for the user. The errors of the host's own handler, and nil, pass unchanged.
func explainCallError(host object.Node, err error) error {
	_, isFromHandler := errors.AsType[*rpc.Error](err)
	isCutOff := errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, context.DeadlineExceeded)
	if isCutOff && !isFromHandler {
		return apierror.Unavailable("lost contact with %s", host.Name())
	}
	return err
}

// explainStoreError is Config.Explain for an error that may be nil.
func (c *Coordinator) explainStoreError(action string, err error) error {
	if err == nil {
		return nil
	}
	return c.cfg.Explain(action, err)
}
