// Package site saves the objects that users have created in a cluster, and recreates them in another cluster.
//
// Unlike `cluster restore`, it restores no cluster member. The new cluster keeps its own identity, hosts and
// encryption. References to a lost host are rewritten to its successor, the host that takes its place. [NewPlan]
// computes the changes without I/O, and [Site.Restore] applies them.
package site

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/await"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
	"github.com/minictl/minictl/runtime/image/bundle"
	"github.com/minictl/minictl/runtime/volume"
)

// Format is the version of a Manifest. Version 2 adds StoreFormat, without which a release would misread a later one's records.
const Format = 2

// Manifest is a backup's file cluster.json: the cluster's state, and an index of the backup's other files.
type Manifest struct {
	Format    int    `json:"format"`
	Encrypted bool   `json:"encrypted,omitempty"`
	Hosts     []Host `json:"hosts"`

	// StoreFormat says which migrations the services, bindings and records have had. It is zero in version 1.
	StoreFormat format.Record `json:"storeFormat"`

	Services []*object.Service `json:"services"` // in the order of their creation, with networks by name
	// Finished names the services that had run to their end, such as migrations.
	Finished []string          `json:"finished,omitempty"`
	Bindings []*object.Binding `json:"bindings"`
	Records  []Record          `json:"records"` // all other keys, in dependency order
	Keys     []keyring.Key     `json:"keys"`    // decrypt the sealed values in services and records

	Copies  []snapshot.Exported `json:"copies"`
	Images  []bundle.Image      `json:"images"`
	LeftOut []string            `json:"leftOut,omitempty"`
	Policy  *api.BackupPolicy   `json:"policy,omitempty"` // of the backups themselves
}

// Host is a member at the time of a backup.
type Host struct {
	ID     string            `json:"id"`
	Name   string            `json:"name"`
	Worker bool              `json:"worker,omitempty"`
	Arch   string            `json:"arch,omitempty"`
	Labels map[string]string `json:"labels,omitempty"`
	// Volumes lists only the volumes that are stored outside the host's data root.
	Volumes []volume.Instance `json:"volumes,omitempty"`
}

// Record is a key of the cluster's store.
type Record struct {
	Key   string `json:"key"`
	Value []byte `json:"value"`
}

// Keyring has the keys that seal secrets.
type Keyring interface {
	Keys(ctx context.Context) []keyring.Key
	AddKeys(ctx context.Context, keys []keyring.Key) error
}

// Networks are the cluster's networks.
type Networks interface {
	ServiceNetworks(ctx context.Context, use func([]object.Network) error) error
	Recreate(ctx context.Context, record []byte) error
}

// Services adds services to the cluster.
type Services interface {
	Recreate(ctx context.Context, saved *object.Service) error
}

// Site reads and writes one cluster.
type Site struct {
	Store store.Store
	// Kinds are the daemon's kinds of store keys, excluding kinds.Base.
	Kinds    kinds.Table
	Views    *transfer.ViewLoader
	Keyring  Keyring
	Networks Networks
	Services Services
	Peers    rpc.Sender
	Verdicts await.Source
	// Synced returns when all live hosts have the store's latest changes.
	Synced func(ctx context.Context) error
}

// Capture returns the cluster's state at one instant. The caller adds the copies and the images.
func (s *Site) Capture(ctx context.Context) (*Manifest, error) {
	present, err := s.ReadPresent(ctx)
	if err != nil {
		return nil, err
	}
	m := &Manifest{Format: Format, Encrypted: present.Encrypted, Keys: s.Keyring.Keys(ctx)}
	for _, host := range present.Nodes {
		m.Hosts = append(m.Hosts, Host{
			ID: host.ID, Name: host.Name(), Worker: host.Worker, Arch: host.Description.Platform.Architecture, Labels: host.Spec.Labels,
			Volumes: slices.DeleteFunc(slices.Clone(host.Volumes), func(v volume.Instance) bool { return !v.Portable && !v.HasDevice }),
		})
	}

	if err := m.setRecords(present.Records, s.Kinds); err != nil {
		return nil, err
	}
	m.dropPreviews()

	tasks, err := object.Tasks(ctx, s.Store, store.ReadFromLeader)
	if err != nil {
		return nil, err
	}
	for _, service := range m.Services {
		if hasFinished(service, tasks) {
			m.Finished = append(m.Finished, service.Spec.Name)
		}
	}
	return m, s.Networks.ServiceNetworks(ctx, m.nameNetworks)
}

// setRecords takes what belongs in a backup from all records of a store.
func (m *Manifest) setRecords(all []Record, table kinds.Table) (err error) {
	for _, record := range ofKind(all, keyspace.Format) {
		if err := json.Unmarshal(record.Value, &m.StoreFormat); err != nil {
			return fmt.Errorf("read %s: %w", record.Key, err)
		}
	}

	m.Records = slices.Concat(ofKind(all, keyspace.NetworkPrefix), ofKind(all, keyspace.PerHostNetworkPrefix))
	for _, kind := range table {
		hasOwnField := kind.Key == object.KeyService || kind.Key == object.KeyBinding
		if kind.Backup == kinds.Saved && !hasOwnField {
			m.Records = append(m.Records, ofKind(all, kind.Key)...)
		}
	}
	if m.Bindings, err = decodeAll[object.Binding](all, object.KeyBinding); err != nil {
		return err
	}
	if m.Services, err = decodeAll[object.Service](all, object.KeyService); err != nil {
		return err
	}
	slices.SortFunc(m.Services, func(a, b *object.Service) int {
		return cmp.Or(cmp.Compare(a.Serial, b.Serial), a.Created.Compare(b.Created))
	})
	return nil
}

// nameNetworks makes the services refer to networks by name. The new cluster may have its own network of that name, such as host.
func (m *Manifest) nameNetworks(networks []object.Network) error {
	for _, service := range m.Services {
		attachments := service.Spec.TaskTemplate.Networks
		for i, attachment := range attachments {
			if at := slices.IndexFunc(networks, func(n object.Network) bool { return n.ID == attachment.Target }); at >= 0 {
				attachments[i].Target = networks[at].Spec.Name
				service.RetargetClaims(attachment.Target, networks[at].Spec.Name)
			}
		}
	}
	return nil
}

// hasFinished reports whether a service is an unscheduled job, or has completed and will not be restarted. Tasks are
// not backed up, so the new cluster would run such a service again.
func hasFinished(service *object.Service, tasks []*object.Task) bool {
	if api.IsJob(service.Spec) {
		return !service.Scheduled()
	}
	policy := service.Spec.TaskTemplate.RestartPolicy
	if policy == nil || policy.Condition == "" || policy.Condition == swarm.RestartPolicyConditionAny {
		return false
	}

	hasCompleted := false
	hasTasks := false
	for _, task := range tasks {
		if task.Service != service.ID {
			continue
		}
		if !task.Ended() {
			return false
		}
		hasTasks = true
		hasCompleted = hasCompleted || (task.State() == swarm.TaskStateComplete && !task.Displaced)
	}
	return hasCompleted || (service.RestoredAsFinished && !hasTasks)
}

// Present is the current state of a cluster.
type Present struct {
	transfer.View
	Records   []Record // the whole store
	Kinds     kinds.Table
	Encrypted bool
}

// ReadPresent reads the cluster from the leader.
func (s *Site) ReadPresent(ctx context.Context) (Present, error) {
	view, err := s.Views.Load(ctx, store.ReadFromLeader)
	if err != nil {
		return Present{}, err
	}
	present := Present{View: view, Kinds: s.Kinds, Encrypted: s.Views.Cluster.Self().Tunnel.Encrypted}
	pairs, _, err := s.Store.Range(ctx, "", store.ReadFromLeader)
	present.Records = recordsOf(pairs)
	return present, err
}

func recordsOf(pairs []store.Pair) (records []Record) {
	for _, pair := range pairs {
		records = append(records, Record{Key: pair.Key, Value: pair.Value})
	}
	return records
}

// Releases returns the kept releases of all stacks, sorted by number. It skips damaged releases, which no rollback can
// use.
func (m *Manifest) Releases() (releases []*object.Release) {
	for _, record := range ofKind(m.Records, object.KeyRelease) {
		if release, err := object.Unpack[object.Release](record.Value); err == nil {
			releases = append(releases, release)
		}
	}
	slices.SortStableFunc(releases, func(a, b *object.Release) int { return cmp.Compare(a.Number, b.Number) })
	return releases
}

func ofKind(records []Record, kind string) []Record {
	return slices.DeleteFunc(slices.Clone(records), func(record Record) bool { return keyspace.Kind(record.Key) != kind })
}

func decodeAll[T any](records []Record, kind string) (values []*T, err error) {
	for _, record := range ofKind(records, kind) {
		value := new(T)
		if err := json.Unmarshal(record.Value, value); err != nil {
			return nil, fmt.Errorf("read %s: %w", record.Key, err)
		}
		values = append(values, value)
	}
	return values, nil
}
