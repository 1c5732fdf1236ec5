package stack

import (
	"fmt"
	"regexp"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// minictl adopt sends the host names that Docker has given to containers with data. They are stored with the release, as the names that
// the replicas keep.

var dockerHostname = regexp.MustCompile(`^[0-9a-f]{12}$`)

// checkHostnames returns the reasons why the host names of a request cannot be kept.
func checkHostnames(req api.StackDeploy) (refusals []string) {
	for _, given := range req.Hostnames {
		if req.Spec.Service(given.Service) == nil || given.Slot < 1 || !dockerHostname.MatchString(given.Hostname) {
			refusals = append(refusals, fmt.Sprintf("invalid host name %.80q for replica %d of %.80q: want a container's short ID, "+
				"for a service of the release", given.Hostname, given.Slot, given.Service))
		}
	}
	return refusals
}

// withHostnames returns a transaction that also records host names.
func withHostnames(txn store.Txn, hostnames []api.ReplicaHostname) (store.Txn, error) {
	for _, given := range hostnames {
		kept := object.KeptHostname{Replica: object.Replica{Service: given.Service, Slot: given.Slot}, Hostname: given.Hostname}
		op, err := object.Put(kept.Key(), kept)
		if err != nil {
			return store.Txn{}, err
		}
		txn.Then = append(txn.Then, op)
	}
	return txn, nil
}
