package move

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

// messageBacklog is how many messages can wait for a slow client.
const messageBacklog = 256

// outgoingMove is the state of a move on its source, the host that has the volumes and drives the steps in the package doc.
type outgoingMove struct {
	*Mover
	id            string
	names         []string // of the volumes
	sourceName    string
	targetName    string
	targetID      string
	coordinatorID string // the manager that took the user's command

	departures    map[string]*volumes.Departure // by name: the handles through which the volumes are read, frozen and retired
	firstPassSize map[string]int64              // by name, in bytes; deleted once a volume has been copied for the first time
	pendingPass   chan io.ReadCloser            // the data that the target is about to read
	messages      chan message                  // for the coordinator

	plan          plan
	downtimeStart time.Time // when the replicas were told to stop; zero before that
}

// serveMove carries out a move from this host, and streams its progress and its result to the coordinator.
func (m *Mover) serveMove(ctx context.Context, req moveRequest) (io.ReadCloser, error) {
	o := &outgoingMove{
		Mover:         m,
		id:            req.MoveID,
		names:         req.Names,
		sourceName:    m.cfg.Cluster.Self().Name,
		targetName:    m.nodeName(ctx, req.PeerID),
		targetID:      req.PeerID,
		coordinatorID: m.callerID(ctx),
		departures:    map[string]*volumes.Departure{},
		firstPassSize: map[string]int64{},
		pendingPass:   make(chan io.ReadCloser, 1),
		messages:      make(chan message, messageBacklog),
	}

	go func() {
		defer close(o.messages)
		o.messages <- resultMessage(o.run(ctx))
	}()

	return rpc.Produce(ctx, func(_ context.Context, w io.Writer) (err error) {
		// Drain the channel even after a failed write, or the goroutine above could block on its result.
		for msg := range o.messages {
			err = json.NewEncoder(w).Encode(msg)
		}
		return err
	}), nil
}

// handover identifies the move in the records on disk and in the store.
func (o *outgoingMove) handover() volume.Handover {
	return volume.Handover{Move: o.id, Node: o.targetID}
}

func (o *outgoingMove) sendProgress(progress transfer.Progress) {
	select {
	case o.messages <- message{Progress: progress}:
	default:
		// Drop the message, so that a slow client cannot prolong the replicas' downtime.
	}
}

// printf shows the user a line of text.
func (o *outgoingMove) printf(format string, args ...any) {
	o.sendProgress(transfer.Progress{Text: fmt.Sprintf(format, args...)})
}

func (o *outgoingMove) run(ctx context.Context) error {
	if err := o.moveVolumes(ctx); err != nil {
		return err
	}
	o.cfg.Log.Info("moved volumes", "volume", commaList(o.names), "node", o.targetID)

	o.awaitReplicas(ctx)
	o.printf("Moved %s to %s. The old copy stays on %s until you remove it:\n    minictl --node %[3]s volume rm %[4]s",
		commaList(o.names), o.targetName, o.sourceName, strings.Join(o.names, " "))
	return nil
}

func (o *outgoingMove) moveVolumes(ctx context.Context) error {
	o.outgoing.Put(o.id, o)
	defer o.outgoing.Delete(o.id)

	moveCtx, abort := context.WithCancelCause(ctx)
	defer abort(nil)

	if err := o.prepare(moveCtx, abort); err != nil {
		o.closeDepartures()
		return fmt.Errorf("cannot move %s to %s: %w", commaList(o.names), o.targetName, err)
	}

	moveErr := o.copyAndCommit(moveCtx)
	moveErr = cmp.Or(context.Cause(moveCtx), moveErr)
	o.closeDepartures()

	// The replicas must start again even if the client has gone.
	finishCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*transfer.CallTimeout)
	defer cancel()
	return o.finish(finishCtx, moveErr)
}

// prepare opens the volumes, checks the move, and tells the target to expect it. From then on, abort is called if the target fails.
func (o *outgoingMove) prepare(ctx context.Context, abort context.CancelCauseFunc) error {
	req := expectRequest{MoveID: o.id, SourceID: o.selfID()}
	for _, name := range o.names {
		departure, err := o.cfg.Volumes.Departures.Depart(name, o.targetName)
		if err != nil {
			return err
		}
		o.departures[name] = departure

		size, err := departure.Size()
		if err != nil {
			return err
		}
		o.firstPassSize[name] = size
		req.Volumes = append(req.Volumes, departure.Record())
		req.Size += size
	}

	go o.watchTarget(ctx, abort)
	if err := o.updatePlan(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}

	stream, err := streamExpect.Open(ctx, o, cluster.NodeID(o.targetID), req)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}

	go func() {
		defer stream.Close()
		// The stream carries no data. It ends when the target gives the move up or dies.
		_, _ = io.Copy(io.Discard, stream)
		abort(apierror.Unavailable("lost contact with %s", o.targetName))
	}()
	return nil
}

// watchTarget aborts the move when the cluster sees the target as down. That detects a hung daemon, whose connections stay open.
func (o *outgoingMove) watchTarget(ctx context.Context, abort context.CancelCauseFunc) {
	for {
		if target, err := o.inspectNode(ctx, o.targetID); err != nil || !transfer.IsUp(target) {
			abort(apierror.Unavailable("%s is down", o.targetName))
			return
		}
		if !wait.Sleep(ctx, time.Second) {
			return
		}
	}
}

// updatePlan sets o.plan. It returns an error if something that uses the volumes could not follow them.
func (o *outgoingMove) updatePlan(ctx context.Context) error {
	users, err := o.listVolumeUsers(ctx)
	if err != nil {
		return err
	}

	if !o.cfg.Cluster.Self().IsWorker() {
		o.plan, err = o.planAndPrepare(ctx, order{names: o.names, sourceID: o.selfID(), targetID: o.targetID}, users)
		return err
	}

	// A worker sees too little of the cluster to make the plan itself.
	resp, err := callCheck.Do(ctx, o, cluster.NodeID(o.coordinatorID), checkRequest{MoveID: o.id, Users: users})
	if err != nil {
		return err
	}
	o.plan = resp.Plan
	return resp.Result.err()
}

// closeDepartures lets containers use the volumes again, unless the volumes have been retired.
func (o *outgoingMove) closeDepartures() {
	for _, departure := range o.departures {
		departure.Close()
	}
}

// copyAndCommit takes the move as far as the target's commit.
func (o *outgoingMove) copyAndCommit(ctx context.Context) error {
	for _, warning := range o.plan.Warnings {
		o.printf("Warning: %s.", warning)
	}
	if err := o.warnOfAnonymousVolumes(ctx); err != nil {
		return err
	}

	o.printf("Copying %s from %s to %s", commaList(o.names), o.sourceName, o.targetName)
	if err := o.sendLivePasses(ctx); err != nil {
		return err
	}
	if err := o.letJobsFinish(ctx); err != nil {
		return err
	}

	// Check again, because the copying may have taken hours.
	if err := o.updatePlan(ctx); err != nil {
		return err
	}
	if err := o.stopReplicas(ctx); err != nil {
		return err
	}

	failpoint.Reach("move-frozen")
	if _, err := o.sendPass(ctx); err != nil {
		return err
	}

	// Give the volumes up on disk before the target takes them, so that they are never writable on both hosts.
	for _, departure := range o.departures {
		if err := departure.Retire(o.targetName, o.handover()); err != nil {
			return err
		}
		failpoint.Reach("move-retired")
	}

	resp, err := transfer.Call(ctx, o, callCommit, o.targetID, stepRequest{MoveID: o.id})
	failpoint.Reach("move-handed")
	for _, warning := range resp.LostReflinks.Warnings(o.names, o.targetName) {
		o.printf("%s", warning)
	}
	return err
}

// finish lets the replicas start on whichever host has the volumes now, and returns the move's result. moveErr is the error of
// copyAndCommit. Mover.Run retries any step that fails here.
func (o *outgoingMove) finish(ctx context.Context, moveErr error) error {
	names := commaList(o.names)
	errNotMoved := apierror.WithNote(fmt.Errorf("move %s to %s: %w", names, o.targetName, moveErr), "the data stays on "+o.sourceName)

	if hasRetired := o.cfg.Volumes.Departures.Unresolved()[o.handover()]; !hasRetired {
		_ = o.releaseHolds(ctx, o.id)
		return errNotMoved
	}

	// moveErr does not tell the outcome: the target may have committed, and only its answer been lost.
	committed, err := o.resolveHandover(ctx, o.handover())
	switch {
	case committed && err != nil:
		return apierror.Unavailable("%s has taken %s, and replicas follow once the cluster can record that: %v", o.targetName, names, err)
	case err != nil:
		return apierror.Unavailable("the handover of %s was interrupted: %v. It is completed or undone when %s answers; "+
			"if that host is lost, minictl node rm %[3]s returns the data to %s", names, err, o.targetName, o.sourceName)
	case !committed:
		return errNotMoved
	}
	return nil
}
