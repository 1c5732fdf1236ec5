package object

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
)

// KeySettings holds the Settings.
const KeySettings = keyspace.Settings

// DefaultHistory is the number of tasks that docker retains per slot.
const DefaultHistory = 5

// Settings are what docker swarm init and update have chosen for the whole cluster. The zero value stands for docker's defaults.
type Settings struct {
	Spec    swarm.Spec `json:"spec"`
	Created time.Time  `json:"created"`
	Updated time.Time  `json:"updated"`
	// ChosenFailoverDelay is 0 for the default. In the API it is the heartbeat period, which Spec lacks.
	ChosenFailoverDelay time.Duration `json:"failoverDelay,omitempty"`
	// FastPath lets overlay packets skip the hosts' firewalls.
	FastPath bool `json:"fastPath,omitempty"`
	// Rehearsal is set in a trial copy of a cluster that may still run. It must leave that cluster's jobs, alerts, certificates, file
	// servers and backups alone.
	Rehearsal bool `json:"rehearsal,omitempty"`

	Rev store.Revision `json:"-"` // 0 if they were never written
}

// ReadSettings returns the settings from the local replica, or from the leader if fresh is set.
func ReadSettings(ctx context.Context, s store.Store, fresh bool) (Settings, error) {
	p, ok, err := store.Get(ctx, s, KeySettings, fresh)
	if err != nil || !ok {
		return Settings{}, err
	}
	return decodeSettings(p)
}

// IsRehearsal returns Settings.Rehearsal from this host's copy of the store.
func IsRehearsal(ctx context.Context, s store.Store) bool {
	settings, _ := ReadSettings(ctx, s, store.ReadLocal) // what a rehearsal must not use comes from the same store
	return settings.Rehearsal
}

func decodeSettings(p store.Pair) (Settings, error) {
	s := Settings{Rev: p.Rev}
	if err := json.Unmarshal(p.Value, &s); err != nil {
		return Settings{}, fmt.Errorf("read %s: %w: %w", p.Key, err, errdefs.ErrDataLoss)
	}
	return s, nil
}

// History returns the number of tasks to retain per slot.
func (s *Settings) History() int {
	switch limit := s.Spec.Orchestration.TaskHistoryRetentionLimit; {
	case limit == nil:
		return DefaultHistory
	case *limit < 0:
		return math.MaxInt32
	default:
		return int(min(*limit, math.MaxInt32))
	}
}

// DefaultFailoverDelay is how long Swarm waits for a silent host too.
const DefaultFailoverDelay = 15 * time.Second

// FailoverDelay returns how long a host may be silent before its replicas are replaced.
func (s *Settings) FailoverDelay() time.Duration {
	return cmp.Or(s.ChosenFailoverDelay, DefaultFailoverDelay)
}
