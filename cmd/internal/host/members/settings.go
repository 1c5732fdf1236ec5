package members

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
)

// certExpiry is how long the certificate of a host is valid, here as in docker.
const certExpiry = 90 * 24 * time.Hour

// SwarmUpdate replaces the cluster's settings if version is still current, or is 0.
func (ms *Members) SwarmUpdate(ctx context.Context, version uint64, spec swarm.Spec) error {
	const what = "update the cluster's settings"
	if err := checkSettings(spec); err != nil {
		return err
	}

	ctx, cancel := ms.cfg.Quorum.WithLeader(ctx)
	defer cancel()

	was, err := object.ReadSettings(ctx, ms.cfg.LocalStore.Store(), true)
	if err != nil {
		return ms.cfg.Quorum.Explain(what, err)
	}
	if version != 0 && version != ms.metaOf(was).Version.Index {
		return errSettingsChanged()
	}

	// ForceRotate is a counter. A client that leaves it out does not mean to change it.
	spec.CAConfig.ForceRotate = cmp.Or(spec.CAConfig.ForceRotate, was.Spec.CAConfig.ForceRotate)
	if spec.CAConfig.ForceRotate != was.Spec.CAConfig.ForceRotate {
		if err := ms.ClusterRotateCA(ctx, false); err != nil {
			return err
		}
	}

	err = ms.putSettings(ctx, withSpec(was, spec))
	if errdefs.IsConflict(err) {
		return errSettingsChanged()
	}
	if err != nil {
		return ms.cfg.Quorum.Explain(what, err)
	}
	return ms.cfg.Quorum.Synced(ctx)
}

// setFailoverDelay changes that setting alone.
func (ms *Members) setFailoverDelay(ctx context.Context, delay time.Duration) error {
	if err := checkFailoverDelay(delay); err != nil {
		return err
	}

	ctx, cancel := ms.cfg.Quorum.WithLeader(ctx)
	defer cancel()

	settings, err := object.ReadSettings(ctx, ms.cfg.LocalStore.Store(), true)
	if err != nil {
		return ms.cfg.Quorum.Explain("set the failover delay", err)
	}
	settings.Spec.Dispatcher.HeartbeatPeriod = delay / api.MissedHeartbeats
	return ms.SwarmUpdate(ctx, ms.metaOf(settings).Version.Index, settings.Spec)
}

func checkFailoverDelay(delay time.Duration) error {
	if delay < time.Second || delay > api.MaxFailoverDelay {
		return apierror.Invalid("invalid failover delay %s (three dispatcher heartbeats): use a duration from 1s to 24h, such as 30s or 2m", delay)
	}
	return nil
}

// failoverDelayOf returns the delay that Docker's form of the settings asks for, or 0 for the default.
func failoverDelayOf(spec swarm.Spec) time.Duration {
	return (api.MissedHeartbeats * spec.Dispatcher.HeartbeatPeriod).Round(time.Millisecond)
}

// setFastPath changes that setting alone.
func (ms *Members) setFastPath(ctx context.Context, on bool) error {
	if on && ms.cfg.Cluster.Self().Tunnel.Encrypted {
		return apierror.Conflict("the fast path is only for unencrypted clusters")
	}

	ctx, cancel := ms.cfg.Quorum.WithLeader(ctx)
	defer cancel()
	settings, err := object.ReadSettings(ctx, ms.cfg.LocalStore.Store(), store.ReadFromLeader)
	if err == nil {
		settings.FastPath = on
		err = ms.putSettings(ctx, settings)
	}
	if err != nil {
		return ms.cfg.Quorum.Explain("set the fast path", err)
	}
	return ms.cfg.Quorum.Synced(ctx)
}

func errSettingsChanged() error {
	return apierror.Invalid("update out of sequence: the cluster's settings were changed by somebody else; look at them again")
}

// initSettings stores the settings of a cluster that was just opened.
func (ms *Members) initSettings(ctx context.Context, spec swarm.Spec) error {
	was, err := object.ReadSettings(ctx, ms.cfg.LocalStore.Store(), true)
	if err == nil {
		err = ms.putSettings(ctx, withSpec(was, spec))
	}
	if err != nil {
		return fmt.Errorf("the cluster is open, but has the default settings; docker swarm update changes them: %w", err)
	}
	return nil
}

// withSpec returns the settings with what a request in Docker's form has chosen.
func withSpec(s object.Settings, spec swarm.Spec) object.Settings {
	s.ChosenFailoverDelay = failoverDelayOf(spec)
	s.Spec = spec
	s.Spec.Dispatcher.HeartbeatPeriod = 0
	return s
}

// putSettings stores the settings, unless they have changed since they were read.
func (ms *Members) putSettings(ctx context.Context, s object.Settings) error {
	s.Created = ms.metaOf(s).CreatedAt
	s.Updated = time.Now().UTC()
	unchanged := []store.Cond{{Key: object.KeySettings, Rev: s.Rev}}
	return store.PutJSON(ctx, ms.cfg.LocalStore.Store(), unchanged, map[string]any{object.KeySettings: s})
}

// metaOf returns the version and dates of the settings. If they were never written, they are as old as the oldest member.
func (ms *Members) metaOf(s object.Settings) swarm.Meta {
	if s.Rev == 0 {
		s.Created = time.Now().UTC()
		for _, m := range ms.cfg.Cluster.Members() {
			if !m.Joined.IsZero() && m.Joined.Before(s.Created) {
				s.Created = m.Joined
			}
		}
		s.Updated = s.Created
	}

	// Versions start at 1, because a 0 is omitted from the JSON.
	return swarm.Meta{Version: swarm.Version{Index: uint64(s.Rev) + 1}, CreatedAt: s.Created, UpdatedAt: s.Updated}
}

// showSettings adds the cluster's settings to its description.
func (ms *Members) showSettings(ctx context.Context, info *swarm.Info) {
	s, err := object.ReadSettings(ctx, ms.cfg.LocalStore.Store(), false)
	if err != nil {
		info.Error = err.Error()
	}
	info.Cluster.Meta, info.Cluster.Spec = ms.metaOf(s), withDefaults(s.Spec)
	info.Cluster.Spec.Dispatcher.HeartbeatPeriod = s.FailoverDelay() / api.MissedHeartbeats

	if names := inert(info.Cluster.Spec); len(names) > 0 {
		info.Warnings = append(info.Warnings, "WARNING: these swarm settings have no effect, "+
			"because minictl has its own settings for raft: "+strings.Join(names, ", "))
	}
}

// checkSettings refuses the settings that promise what the cluster does not do.
func checkSettings(s swarm.Spec) error {
	switch ca := s.CAConfig; {
	case ca.SigningCACert != "" || ca.SigningCAKey != "" || len(ca.ExternalCAs) > 0:
		return apierror.Unsupported("a certificate authority of your own (--ca-cert, --ca-key, --external-ca) is not supported; " +
			"leave these out and the cluster makes a new one")
	case ca.NodeCertExpiry != 0 && ca.NodeCertExpiry != certExpiry:
		return apierror.Unsupported("--cert-expiry is not supported; certificates last 90 days and are renewed automatically")
	case s.EncryptionConfig.AutoLockManagers:
		return apierror.Unsupported("--autolock is not supported; keep the daemon's data directory on an encrypted disk instead")
	}

	if s.Dispatcher.HeartbeatPeriod != 0 {
		if err := checkFailoverDelay(failoverDelayOf(s)); err != nil {
			return err
		}
	}
	if d := s.TaskDefaults.LogDriver; d != nil {
		return container.CheckLog(mobycontainer.LogConfig{Type: d.Name, Config: d.Options})
	}
	return nil
}

// withDefaults fills in docker's defaults. Tools such as Ansible compare them with what they want.
func withDefaults(s swarm.Spec) swarm.Spec {
	s.Name = cmp.Or(s.Name, "default")
	if s.Labels == nil {
		s.Labels = map[string]string{}
	}

	s.Orchestration.TaskHistoryRetentionLimit = cmp.Or(s.Orchestration.TaskHistoryRetentionLimit, new(int64(object.DefaultHistory)))
	s.CAConfig.NodeCertExpiry = certExpiry
	s.Raft = swarm.RaftConfig{
		SnapshotInterval:           cmp.Or(s.Raft.SnapshotInterval, 10000),
		KeepOldSnapshots:           cmp.Or(s.Raft.KeepOldSnapshots, new(uint64)),
		LogEntriesForSlowFollowers: cmp.Or(s.Raft.LogEntriesForSlowFollowers, 500),
		ElectionTick:               cmp.Or(s.Raft.ElectionTick, 10),
		HeartbeatTick:              cmp.Or(s.Raft.HeartbeatTick, 1),
	}
	return s
}

// inert names the changed settings that tune Swarm's internals. They are kept rather than refused, so that playbooks run.
func inert(s swarm.Spec) (names []string) {
	add := func(changed bool, name string) {
		if changed {
			names = append(names, name)
		}
	}

	usual := withDefaults(swarm.Spec{})
	add(s.Raft.SnapshotInterval != usual.Raft.SnapshotInterval, "--snapshot-interval")
	add(*s.Raft.KeepOldSnapshots != *usual.Raft.KeepOldSnapshots, "--max-snapshots")
	add(s.Raft.LogEntriesForSlowFollowers != usual.Raft.LogEntriesForSlowFollowers, "Raft.LogEntriesForSlowFollowers")
	add(s.Raft.ElectionTick != usual.Raft.ElectionTick, "Raft.ElectionTick")
	add(s.Raft.HeartbeatTick != usual.Raft.HeartbeatTick, "Raft.HeartbeatTick")
	return names
}
