package compose

import (
	"bytes"
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
)

const composeLabel = "com.docker.compose."

// Parts of names such as shop-db-1 and shop_db.1.TASKID.
var (
	replicaNumber = regexp.MustCompile(`shop[-_][a-z]+[-.](\d+)`)
	taskID        = regexp.MustCompile(`\.\w{25}$`)
)

// replica is the current container of a replica, as the socket shows it.
type replica struct {
	container.InspectResponse
	listed container.Summary
	log    string
	inside map[string]string // what the program has printed at its latest start
}

func (r replica) runs() bool {
	return r.State != nil && r.State.Status == container.StateRunning && r.State.Pid > 0
}

func serviceOf(c container.Summary) string { return c.Labels[composeLabel+"service"] }

func replicaOf(c container.Summary) string { return replicaName(serviceOf(c), c.Names[0]) }

// replicaName returns a name such as db-1. A container_name has no number, and allows only one replica.
func replicaName(service, containerName string) string {
	if match := replicaNumber.FindStringSubmatch(containerName); match != nil {
		return service + "-" + match[1]
	}
	return service + "-1"
}

// readReplicas chooses each replica's container: one that runs, or else the newest.
func (e *engine) readReplicas(ctx context.Context, containers []container.Summary) (map[string]replica, error) {
	rank := func(c container.Summary) int {
		return slices.Index([]container.ContainerState{container.StatePaused, container.StateRunning}, c.State)
	}
	bestFirst := func(a, b container.Summary) int {
		return cmp.Or(cmp.Compare(rank(b), rank(a)), cmp.Compare(b.Created, a.Created))
	}

	replicas := map[string]replica{}
	for _, c := range slices.SortedStableFunc(slices.Values(containers), bestFirst) {
		if _, chosen := replicas[replicaOf(c)]; chosen {
			continue
		}

		r, err := e.readReplica(ctx, c)
		if err != nil {
			return nil, err
		}
		replicas[replicaOf(c)] = r
	}
	return replicas, nil
}

func (e *engine) readReplica(ctx context.Context, c container.Summary) (replica, error) {
	inspected, err := e.inspect(ctx, c.ID)
	if err != nil {
		return replica{}, err
	}

	stream, err := e.get(ctx, "/containers/"+c.ID+"/logs?stdout=1")
	if err != nil {
		return replica{}, err
	}
	var log strings.Builder
	if _, err := stdcopy.StdCopy(&log, &log, bytes.NewReader(stream)); err != nil {
		return replica{}, err
	}

	r := replica{InspectResponse: inspected, listed: c, log: log.String(), inside: map[string]string{}}
	for word := range strings.FieldsSeq(r.log) {
		key, value, _ := strings.Cut(word, "=")
		r.inside[key] = value
	}
	return r, nil
}

func (e *engine) inspect(ctx context.Context, nameOrID string) (container.InspectResponse, error) {
	var c container.InspectResponse
	err := getJSON(ctx, e, "/containers/"+nameOrID+"/json", &c)
	return c, err
}
