package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// The client of protocol 3 kept a stack in configs: STACK.release.N for each release, STACK.home for the host with the project's files,
// and STACK.lock while it deployed. The label io.minictl.deploy gives each config's role.

// stackConfig is one of those configs.
type stackConfig struct {
	id, role, created string
	number            int // of a release
	labels            jsonTree
}

// convertStackConfigs turns each such stack into a record with releases, and deletes its configs.
func convertStackConfigs(ctx context.Context, c Cluster) error {
	stacks := map[string][]stackConfig{}
	records, err := readTrees(ctx, c.Store, "config/")
	if err != nil {
		return err
	}
	for _, id := range slices.Sorted(maps.Keys(records)) {
		record := records[id]
		labels := record.at("spec", "Labels")
		config := stackConfig{id: record.text("id"), role: labels.text("io.minictl.deploy"), created: record.text("created"), labels: labels}
		config.number, _ = strconv.Atoi(labels.text("io.minictl.deploy.release"))

		name := labels.text("com.docker.stack.namespace")
		if config.role == "home" { // it lacks the stack's label, so that stack rm did not remove it
			name = strings.TrimSuffix(record.at("spec").text("Name"), ".home")
		}
		if name != "" && slices.Contains([]string{"release", "home", "lock"}, config.role) {
			stacks[name] = append(stacks[name], config)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(stacks)) {
		// The record is written after its releases, and before a config goes. So a stack that has one is converted.
		_, isConverted, err := store.Get(ctx, c.Store, "stack/"+name, store.ReadFromLeader)
		if err == nil && !isConverted {
			err = convertStack(ctx, c, name, stacks[name])
		}
		if err != nil {
			return fmt.Errorf("convert stack %s: %w", name, err)
		}

		for _, config := range stacks[name] {
			deletions := []store.Op{{Key: "config/" + config.id, Delete: true}, {Key: "config-data/" + config.id, Delete: true}}
			if _, err := c.Store.Txn(ctx, store.Txn{Then: deletions}); err != nil {
				return fmt.Errorf("delete a config of stack %s: %w", name, err)
			}
		}
	}
	return nil
}

// convertStack writes a stack's releases, and then its record.
func convertStack(ctx context.Context, c Cluster, name string, configs []stackConfig) error {
	// The home's config has no number, and so comes before the releases, which may override it.
	slices.SortStableFunc(configs, func(a, b stackConfig) int { return cmp.Compare(a.number, b.number) })

	record := jsonTree{"Name": name}
	var entries []jsonTree
	var ops []store.Op
	var number int
	for _, config := range configs {
		if config.role == "home" {
			record["Home"] = config.labels.text("io.minictl.deploy.home")
			record["Folder"] = config.labels.text("io.minictl.deploy.folder")
			record["WritesHome"] = true
		}
		if config.role != "release" {
			continue
		}

		data, _, err := store.Get(ctx, c.Store, "config-data/"+config.id, store.ReadFromLeader)
		if err != nil {
			return err
		}
		number = max(config.number, number+1)
		entry := jsonTree{"Number": number, "State": "superseded", "Time": config.created}
		entries = append(entries, entry)

		release := releaseOfConfig(data.Value, name, number)
		if release == nil {
			entry["State"] = "failed"
			entry["Error"] = "its record was damaged"
			c.Notify(fmt.Sprintf("Release %d of stack %s is damaged, so no rollback can return to it.", number, name))
			continue
		}
		if release.text("Home") != "" {
			record["Home"] = release["Home"]
			record["Folder"] = release["Folder"]
		}
		if config.labels.text("io.minictl.deploy.state") == "done" {
			entry["State"] = "deployed"
			ops = append(ops, store.Op{Key: fmt.Sprintf("stack-release/%s/%d", name, number), Value: release.compressed()})
		}
	}

	if len(entries) > 0 {
		record["Releases"] = entries
		c.Notify(fmt.Sprintf("The history of stack %s leaves the list of configs, and its next deploy may build its images again "+
			"and restart their services once.", name))
	} else if record["Home"] == nil {
		return nil // there is only a lock
	}

	// One release may fill a transaction.
	for _, op := range append(ops, store.Op{Key: "stack/" + name, Value: record.encode()}) {
		if _, err := c.Store.Txn(ctx, store.Txn{Then: []store.Op{op}}); err != nil {
			return err
		}
	}
	return nil
}

// releaseOfConfig returns the release in a config's data, in the form of the key stack-release/. It returns nil if the data is damaged.
func releaseOfConfig(data []byte, stack string, number int) jsonTree {
	old, _ := decodeTree(data)
	if old == nil {
		return nil
	}

	var services []jsonTree
	for _, service := range old.list("services") {
		container := service.at("spec", "TaskTemplate", "ContainerSpec")
		secrets, _ := container["Secrets"].([]any)
		configs, _ := container["Configs"].([]any)
		if container == nil || slices.Contains(secrets, nil) || slices.Contains(configs, nil) {
			return nil
		}
		services = append(services, jsonTree{"Spec": service["spec"], "DependsOn": service["dependsOn"]})
	}

	// A value of the wrong type would make the list of all releases unreadable.
	release := jsonTree{"Stack": stack, "Number": number, "Home": old.text("home"), "Folder": old.text("folder"), "Services": services}
	if json.Unmarshal(release.encode(), new(api.ReleaseSpec)) != nil {
		return nil
	}
	return release
}
