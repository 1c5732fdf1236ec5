package alert

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/plan"
)

const keyPrefix = "alert/" // + name: a storedAlert

// Kinds declares how the cluster's store treats alerts.
func Kinds() kinds.Table {
	return kinds.Table{{
		Key:      keyPrefix,
		Noun:     "alert",
		Access:   authz.Rule{Manager: authz.Always, Worker: authz.Never, Read: authz.Hidden},
		Backup:   kinds.Saved,
		Takeover: kinds.Merged,
		Leave:    kinds.Kept,
		Events:   kinds.Silent,
	}}
}

type storedAlert struct {
	plan.Alert
	Created   time.Time `json:"created"`
	SealedURL []byte    `json:"sealedURL"`
}

// list returns the alerts, ordered by name.
func (a *Alerts) list(ctx context.Context, fresh bool) ([]storedAlert, error) {
	pairs, _, err := a.cfg.Store.Range(ctx, keyPrefix, fresh)
	alerts := make([]storedAlert, len(pairs))
	for i, pair := range pairs {
		// A damaged record must not stop the other alerts. Its own deliveries fail, and the status reports that.
		_ = json.Unmarshal(pair.Value, &alerts[i])
		alerts[i].Name = strings.TrimPrefix(pair.Key, keyPrefix)
	}
	return alerts, err
}

// listLatest returns the leader's list of the alerts, or this host's if no leader answers soon.
func (a *Alerts) listLatest(ctx context.Context) ([]storedAlert, error) {
	leaderCtx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()

	if alerts, err := a.list(leaderCtx, store.ReadFromLeader); err == nil {
		return alerts, nil
	}
	return a.list(ctx, store.ReadLocal)
}

func (a *Alerts) find(ctx context.Context, name string) (storedAlert, error) {
	if err := api.CheckAlertName(name); err != nil {
		return storedAlert{}, err
	}

	alerts, err := a.listLatest(ctx)
	if err != nil {
		return storedAlert{}, err
	}
	for _, alert := range alerts {
		if alert.Name == name {
			return alert, nil
		}
	}
	return storedAlert{}, apierror.NotFound("no such alert: %s", name)
}
