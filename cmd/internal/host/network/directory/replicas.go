package directory

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Cluster knows this host and the other members.
type Cluster interface {
	Self() cluster.Node
	Members() []cluster.Member
}

// Replicas tells which replica of a compose service a container is. It needs no leader, and nothing of the container but its
// labels.
type Replicas struct {
	Directory *Directory
	Store     store.Store
	Cluster   Cluster
}

// ComposeNames returns the names in compose, such as shop-db-1, of the container with those labels.
func (r Replicas) ComposeNames(labels map[string]string) []string {
	place := r.placeOf(labels)
	if place.IsGlobal() {
		place.Host = r.Cluster.Self().Name
		place.ServiceHosts = r.hostsOf(labels[object.LabelService])
	}
	return place.Names(labels[api.LabelComposeProject], labels[api.LabelComposeService])
}

// HasMoved reports whether the replica of the container with those labels belongs to another host now.
func (r Replicas) HasMoved(labels map[string]string) bool {
	place := r.placeOf(labels)
	if place.IsGlobal() {
		return false
	}

	tasks := slices.DeleteFunc(r.tasksOf(labels[object.LabelService]), func(t *object.Task) bool {
		return t.Slot != place.Slot || t.Node == ""
	})
	if slices.ContainsFunc(tasks, (*object.Task).Wanted) {
		tasks = slices.DeleteFunc(tasks, func(t *object.Task) bool { return !t.Wanted() })
	}
	return len(tasks) > 0 && slices.MaxFunc(tasks, object.Older).Node != string(r.Cluster.Self().ID)
}

func (r Replicas) placeOf(labels map[string]string) api.ReplicaPlace {
	// The task's name is SERVICE.SLOT.TASK. It has a node's ID in place of slot 0.
	rest := strings.TrimPrefix(labels[object.LabelTaskName], labels[object.LabelServiceName]+".")
	number, _, _ := strings.Cut(rest, ".")

	var place api.ReplicaPlace
	if slot, err := strconv.Atoi(number); err == nil {
		place.Slot = slot
	}
	if service := r.Directory.Record(labels[object.LabelService]); service != nil {
		place.IsJob = service.Spec.Mode.ReplicatedJob != nil || service.Spec.Mode.GlobalJob != nil
	}
	return place
}

// hostsOf returns the name of the host of each of a service's tasks.
func (r Replicas) hostsOf(serviceID string) (hosts []string) {
	names := map[string]string{}
	for _, member := range r.Cluster.Members() {
		names[string(member.ID)] = member.Name
	}
	for _, t := range r.tasksOf(serviceID) {
		hosts = append(hosts, cmp.Or(names[t.Host()], t.Host()))
	}
	return hosts
}

// readTimeout bounds a read of this host's copy of the store.
const readTimeout = 2 * time.Second

// tasksOf returns a service's tasks, or none while the store cannot be read. Names then resolve by this host's containers alone.
func (r Replicas) tasksOf(serviceID string) []*object.Task {
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()

	tasks, _ := object.Tasks(ctx, r.Store, false)
	return slices.DeleteFunc(tasks, func(t *object.Task) bool { return t.Service != serviceID })
}
