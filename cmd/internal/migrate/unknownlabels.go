package migrate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/labelcheck"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

// Up to 0.4.0, a misspelt or misplaced io.minictl.* label was stored, and had no effect. These migrations change nothing, because only
// the user knows what was meant. They name each such label.

func announceUnknownLabels(ctx context.Context, c Cluster) error {
	for _, kind := range []struct{ noun, prefix string }{
		{"service", keyspace.ServicePrefix},
		{"network", keyspace.NetworkPrefix},
		{"network", keyspace.PerHostNetworkPrefix},
		{"secret", keyspace.SecretPrefix},
		{"config", keyspace.ConfigPrefix},
	} {
		records, err := readTrees(ctx, c.Store, kind.prefix)
		if err != nil {
			return err
		}
		for _, id := range slices.Sorted(maps.Keys(records)) {
			announceLabelsOf(c.Notify, kind.noun, records[id])
		}
	}

	nodes, _, err := c.Store.Range(ctx, keyspace.NodePrefix, store.ReadFromLeader)
	if err != nil {
		return err
	}
	for _, pair := range nodes {
		stored, _, err := store.Get(ctx, c.Store, keyspace.SpecPrefix+strings.TrimPrefix(pair.Key, keyspace.NodePrefix), store.ReadFromLeader)
		if err != nil {
			return err
		}
		node, _ := decodeTree(pair.Value)
		spec, _ := decodeTree(stored.Value)
		announceMistakes(c.Notify, "node "+node.text("name"), labelcheck.In(labelcheck.Node, labelsOf(spec.at("labels"))))
	}
	return nil
}

func announceUnknownLocalLabels(_ context.Context, h Host) error {
	for _, kind := range []struct {
		noun   string
		bucket state.Bucket
	}{{"container", state.Containers}, {"network", state.Networks}, {"volume", state.Volumes}} {
		err := h.State.EachKey(kind.bucket, func(_ string, value []byte) error {
			record, _ := decodeTree(value)
			announceLabelsOf(h.Notify, kind.noun, record)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// announceLabelsOf names the mistakes in the record of an object other than a node.
func announceLabelsOf(notify func(string), noun string, record jsonTree) {
	spec := record.at("spec")
	name := record.text("name") + spec.text("name") + spec.text("Name") // each kind has one of these

	var mistakes labelcheck.Mistakes
	switch noun {
	case "service":
		mistakes = labelcheck.InServiceLabels(labelsOf(spec.at("Labels")), labelsOf(spec.at("TaskTemplate", "ContainerSpec", "Labels")))
	case "container":
		labels := labelsOf(spec.at("config", "Labels"))
		if labels["com.docker.swarm.service.name"] == "" { // a replica's service is named instead
			mistakes = labelcheck.In(labelcheck.Container, labels)
		}
	case "network":
		mistakes = labelcheck.InNetwork(labelsOf(record.at("labels")), labelsOf(record.at("options")))
	case "volume":
		mistakes = labelcheck.In(labelcheck.Volume, labelsOf(record.at("labels")))
	case "secret":
		mistakes = labelcheck.In(labelcheck.Secret, labelsOf(spec.at("Labels")))
	case "config":
		mistakes = labelcheck.In(labelcheck.Config, labelsOf(spec.at("Labels")))
	}
	announceMistakes(notify, noun+" "+strings.TrimPrefix(name, "/"), mistakes)
}

func announceMistakes(notify func(string), object string, mistakes labelcheck.Mistakes) {
	for _, m := range mistakes {
		notify(fmt.Sprintf("The %s keeps a label that has no effect, and that commands and files can no longer set (%s).", object, m.Text))
	}
}

// labelsOf returns an object whose values are strings, without the labels that minictl has set itself and later migrations convert.
func labelsOf(object jsonTree) map[string]string {
	texts := map[string]string{}
	for key := range object {
		if !slices.Contains([]string{labelTagged, labelGivenAttributes, labelRestarts}, key) {
			texts[key] = object.text(key)
		}
	}
	return texts
}
