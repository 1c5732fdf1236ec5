package migrate

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"strings"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

// Before protocol 8, only its name showed that a volume stands for a relative mount. The config with its edited files had a target
// that ended in that name. The IDs of the restores that those may replace were in the header of an empty first gzip member, which stays,
// because a config's data never changes.
const volumeFilesTarget = "/.minictl/volumes/"

// listVolumeFiles puts these facts into the run options, as a deploy of the same files would write them.
func listVolumeFiles(ctx context.Context, c Cluster) error {
	restores, err := replacedRestores(ctx, c.Store)
	if err != nil {
		return err
	}

	return editSpecsAndTasks(ctx, c.Store, func(spec jsonTree) {
		container := spec.at("TaskTemplate", "ContainerSpec")
		labels := container.at("Labels")
		options := rawFields{}
		text := cmp.Or(labels.text("io.minictl.run-options"), "{}")
		if json.Unmarshal([]byte(text), &options) != nil || options == nil || options["VolumeFiles"] != nil {
			return
		}

		files := map[string]jsonTree{}
		for _, mount := range container.list("Mounts") {
			isPlain := mount.at("VolumeOptions")["NoCopy"] == true && mount.at("VolumeOptions", "DriverConfig") == nil
			if isPlain && api.StandsForPath(labels.text("com.docker.stack.namespace"), mount.text("Source")) {
				files[mount.text("Source")] = jsonTree{}
			}
		}
		for _, ref := range container.list("Configs") {
			if volume, isEdit := strings.CutPrefix(ref.at("File").text("Name"), volumeFilesTarget); isEdit {
				config := ref.text("ConfigName")
				ref.at("File")["Name"] = config
				files[volume] = jsonTree{"Config": config}
				if ids := restores[config]; len(ids) > 0 {
					files[volume]["ReplacesRestores"] = ids
				}
			}
		}

		if len(files) > 0 && labels != nil {
			options["VolumeFiles"], _ = json.Marshal(files) // it holds only strings
			label, _ := json.Marshal(options)
			labels["io.minictl.run-options"] = string(label)
		}
	})
}

// replacedRestores returns the IDs in the headers of archives, by the names of their configs.
func replacedRestores(ctx context.Context, s store.Store) (map[string][]string, error) {
	configs, err := readTrees(ctx, s, "config/")
	if err != nil {
		return nil, err
	}

	restores := map[string][]string{}
	for id, config := range configs {
		if config.at("spec", "Labels").text("io.minictl.archive") == "" {
			continue
		}
		data, _, err := store.Get(ctx, s, "config-data/"+id, store.ReadFromLeader)
		if err != nil {
			return nil, err
		}
		if archive, err := gzip.NewReader(bytes.NewReader(data.Value)); err == nil {
			restores[config.at("spec").text("Name")] = strings.Fields(string(archive.Extra))
		}
	}
	return restores, nil
}

// labelVolumesOfPaths gives the volumes of relative mounts their stack's label. Only the mounts of containers had it.
func labelVolumesOfPaths(_ context.Context, h Host) error {
	const label = "com.docker.stack.namespace"
	stacks := map[string]string{} // by volume
	err := h.State.EachKey(state.Containers, func(_ string, value []byte) error {
		record, _ := decodeTree(value)
		for _, mount := range record.at("spec").list("mounts") {
			if stack := mount.at("labels").text(label); stack != "" {
				stacks[mount.text("name")] = stack
			}
		}
		return nil
	})
	if err != nil {
		return err
	}

	return editRecords(h.State, state.Volumes, func(record rawFields) (isChanged bool) {
		var name string
		_ = json.Unmarshal(record["name"], &name) // without one, it has no stack
		labels, _ := decodeTree(record["labels"])
		if labels.text("io.minictl.deploy.filling") == "" || labels.text(label) != "" || stacks[name] == "" {
			return false
		}
		labels[label] = stacks[name]
		record["labels"] = labels.encode()
		return true
	})
}
