package migrate

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/storage/dockerroot"
)

// storeDockerSockets gives the label io.minictl.docker-socket to the containers that mount Docker's socket or volumes, and lack it. Such
// a container got Docker's for as long as Docker listened, and otherwise minictl's. It keeps those that it would get now.
func storeDockerSockets(_ context.Context, h Host) error {
	return labelDockerSockets(h, dockerroot.Listens)
}

func labelDockerSockets(h Host, isDockerListening func() bool) error {
	const label = "io.minictl.docker-socket"
	isDockers := func(mount jsonTree) bool {
		return slices.Contains([]string{"/var/run/docker.sock", "/run/docker.sock", "/var/lib/docker/volumes"}, path.Clean(mount.text("source")))
	}

	records := map[string]jsonTree{}
	var names []string
	err := h.State.EachKey(state.Containers, func(id string, value []byte) error {
		record, _ := decodeTree(value)
		spec := record.at("spec")
		if spec.at("config") != nil && spec.at("config", "Labels").text(label) == "" && slices.ContainsFunc(spec.list("mounts"), isDockers) {
			records[id] = record
			names = append(names, strings.TrimPrefix(spec.text("name"), "/"))
		}
		return nil
	})
	if err != nil || len(records) == 0 {
		return err
	}

	owner, whose := "minictl", "minictl's socket and volumes in place of Docker's, even if Docker starts"
	if isDockerListening() {
		owner, whose = "docker", "Docker's own socket and volumes, even if Docker stops"
	}
	h.Notify(fmt.Sprintf("The containers %s keep %s.", commaList(names), whose))

	for id, record := range records {
		labels := map[string]any{}
		maps.Copy(labels, record.at("spec", "config", "Labels"))
		labels[label] = owner
		record.at("spec", "config")["Labels"] = labels
		if err := h.State.Put(state.Containers, id, record); err != nil {
			return fmt.Errorf("write container %s: %w", id, err)
		}
	}
	return nil
}
