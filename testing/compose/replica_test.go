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

	"github.com/minictl/minictl/testing/lab"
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
	listed listedContainer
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

// listedContainer is an entry of a host's list of containers.
type listedContainer struct {
	container.Summary
	host *lab.Host
}

// list returns the project's containers. Other hosts contribute only further replicas, so a first replica there counts as absent.
func (e *engine) list(ctx context.Context, query string) (all []listedContainer, err error) {
	for _, h := range e.hosts() {
		var containers []container.Summary
		if err := getJSON(ctx, e, h, "/containers/json"+query, &containers); err != nil {
			return nil, err
		}
		for _, c := range containers {
			if h == e.host || !strings.HasSuffix(replicaOf(c), "-1") {
				all = append(all, listedContainer{c, h})
			}
		}
	}
	return all, nil
}

// readReplicas chooses each replica's container: one that runs, or else the newest.
func (e *engine) readReplicas(ctx context.Context, containers []listedContainer) (map[string]replica, error) {
	rank := func(c listedContainer) int {
		return slices.Index([]container.ContainerState{container.StatePaused, container.StateRunning}, c.State)
	}
	bestFirst := func(a, b listedContainer) int {
		return cmp.Or(cmp.Compare(rank(b), rank(a)), cmp.Compare(b.Created, a.Created))
	}

	replicas := map[string]replica{}
	for _, c := range slices.SortedStableFunc(slices.Values(containers), bestFirst) {
		if _, chosen := replicas[replicaOf(c.Summary)]; chosen {
			continue
		}

		r, err := e.readReplica(ctx, c)
		if err != nil {
			return nil, err
		}
		replicas[replicaOf(c.Summary)] = r
	}
	return replicas, nil
}

func (e *engine) readReplica(ctx context.Context, c listedContainer) (replica, error) {
	inspected, err := e.inspect(ctx, c.host, c.ID)
	if err != nil {
		return replica{}, err
	}

	stream, err := e.get(ctx, c.host, "/containers/"+c.ID+"/logs?stdout=1")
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

func (e *engine) inspect(ctx context.Context, h *lab.Host, nameOrID string) (container.InspectResponse, error) {
	var c container.InspectResponse
	err := getJSON(ctx, e, h, "/containers/"+nameOrID+"/json", &c)
	return c, err
}
