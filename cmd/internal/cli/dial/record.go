package dial

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"time"

	"github.com/docker/cli/cli/context/docker"
	"github.com/docker/cli/cli/context/store"
)

// recordKey is the key of a clusterRecord in a context's metadata. Docker keeps keys that it does not know.
const recordKey = "io.minictl.cluster"

// clusterRecord is what an ssh context remembers about its host's cluster.
type clusterRecord struct {
	Endpoint  string // the context's address. The record is void once any program has changed that
	ClusterID string
	NodeID    string // of the context's own host
	Managers  []manager

	Fallback string    `json:",omitempty"` // the ID of the manager to try first, because the own host has failed
	FailedAt time.Time `json:",omitzero"`  // when it has
}

// readRecord returns a context's record. One that is missing, damaged or void has only the endpoint.
func readRecord(c store.Metadata) clusterRecord {
	ep, _ := docker.EndpointFromContext(c) // a context without an endpoint has no record
	meta, _ := c.Metadata.(Meta)
	text, _ := json.Marshal(meta[recordKey]) // the value was read from JSON

	var r clusterRecord
	if err := json.Unmarshal(text, &r); err != nil || r.Endpoint != ep.Host {
		return clusterRecord{Endpoint: ep.Host}
	}
	return r
}

// saveRecord stores a context's record, and passes its managers on to the other contexts of that cluster.
func saveRecord(name string, record clusterRecord) error {
	s := Contexts()
	all, err := s.List()
	for _, c := range all {
		stored := readRecord(c)
		wanted := stored
		switch {
		case c.Name == name && stored.Endpoint == record.Endpoint:
			wanted = record
		case stored.ClusterID != "" && stored.ClusterID == record.ClusterID:
			wanted.Managers = record.Managers
		}
		if reflect.DeepEqual(stored, wanted) {
			continue
		}

		meta := Meta{}
		previous, _ := c.Metadata.(Meta)
		maps.Copy(meta, previous)
		meta[recordKey] = wanted
		c.Metadata = meta
		err = errors.Join(err, s.CreateOrUpdate(c))
	}
	return err
}

// RecordManagers ties a context to the cluster of a daemon. nodeID is the context's own host.
func RecordManagers(ctx context.Context, name, nodeID string, daemon connectFunc) error {
	c, err := Contexts().GetMetadata(name)
	if err != nil {
		return err
	}

	view, err := fetchView(ctx, daemon)
	if err != nil {
		return err
	}
	managers, err := fetchManagers(ctx, daemon, view, nil)
	if err != nil {
		return err
	}
	return saveRecord(name, clusterRecord{Endpoint: readRecord(c).Endpoint, ClusterID: view.clusterID, NodeID: nodeID, Managers: managers})
}

// ForgetCluster removes what a context's metadata says about its cluster.
func ForgetCluster(c store.Metadata) {
	meta, _ := c.Metadata.(Meta)
	delete(meta, recordKey)
}

// WithSocket adds minictl's socket to ssh://USER@HOST. Without it, docker's client would reach a Docker Engine on that host.
func WithSocket(login string) string { return withoutSocket(login) + defaultSocket }

func withoutSocket(address string) string {
	return strings.TrimRight(strings.TrimSuffix(address, defaultSocket), "/")
}

// switchCommand returns the command that makes later commands go to a manager.
func switchCommand(current string, record clusterRecord, to candidate) string {
	all, _ := Contexts().List() // the other command works too
	for _, c := range all {
		if r := readRecord(c); r.ClusterID == record.ClusterID && r.NodeID == to.id {
			return "minictl context use " + c.Name
		}
	}
	return updateCommand(current, to.address)
}

func updateCommand(name, address string) string {
	return fmt.Sprintf("minictl context update %s --docker host=%s", name, address)
}
