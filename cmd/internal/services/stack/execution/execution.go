// Package execution is the leader's work on stacks: it executes the stored plan of each rollout, whether of a deploy or an operation,
// and rolls it back if it fails. Package stack defines the terms.
//
// leader.go keeps one rolloutRunner (runner*.go) for each rollout that is under way. planning.Rollout tells the runner which steps may
// begin, and whether the rollout has failed.
//
// A service is written in the same transaction that marks its step as begun, and only while the record still names that rollout. So a new
// leader can continue where the last one stopped, and a former leader can neither repeat a step nor continue a rollout that has ended.
package execution

import (
	"context"
	"io"
	"log/slog"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/clusterstate"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/stack/removal"
)

// Logs gives access to the logs of tasks.
type Logs interface {
	// Write copies the log of a service or of a task to w.
	Write(ctx context.Context, service, task string, o api.LogsOptions, raw bool, w io.Writer) error
}

// Copier takes copies of volumes.
type Copier interface {
	// CopyBeforeRelease copies the volumes of some schedules, as far as they exist.
	CopyBeforeRelease(ctx context.Context, schedules []object.Schedule) ([]api.VolumeCopy, error)
}

// Executor executes the rollouts of all stacks; see Lead.
type Executor struct {
	Log      *slog.Logger
	Services control.Reporter
	Cluster  clusterstate.Reader
	Logs     Logs
	Networks removal.Networks
	Copier   Copier
	Remover  removal.Remover
}

func (e *Executor) records() *records.Store {
	return &records.Store{Log: e.Log, Services: e.Services.Control}
}

func (e *Executor) store() store.Store { return e.Services.Store }
