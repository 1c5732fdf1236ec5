package migrate

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/compression"
)

// This file edits the records that hold services' specs. It treats them as plain JSON, so that a migration keeps the fields that it does
// not know. It changes no service's version, so the orchestrator sees no update.

// jsonTree is a decoded JSON object. Its methods return the zero value for a field that is missing or has another type.
type jsonTree map[string]any

// at returns the object at a path of fields. Changes to it are changes to t.
func (t jsonTree) at(path ...string) jsonTree {
	for _, field := range path {
		t, _ = t[field].(map[string]any)
	}
	return t
}

func (t jsonTree) text(field string) string {
	text, _ := t[field].(string)
	return text
}

// list returns the objects in an array.
func (t jsonTree) list(field string) (objects []jsonTree) {
	elements, _ := t[field].([]any)
	for _, element := range elements {
		if object, isObject := element.(map[string]any); isObject {
			objects = append(objects, object)
		}
	}
	return objects
}

// decodeTree decodes JSON that may be compressed. It returns nil if the value is damaged.
func decodeTree(value []byte) (tree jsonTree, isCompressed bool) {
	if isCompressed = compression.Format(value) != ""; isCompressed {
		value, _ = object.Decompress(value) // what is left of a damaged value does not decode
	}

	decoder := json.NewDecoder(bytes.NewReader(value))
	decoder.UseNumber() // a float would round large integers
	if err := decoder.Decode(&tree); err != nil {
		return nil, isCompressed
	}
	return tree, isCompressed
}

func (t jsonTree) encode() []byte {
	encoded, _ := json.Marshal(t) // it holds only values of JSON
	return encoded
}

func (t jsonTree) compressed() []byte { return object.Compress(t.encode()) }

// readTrees returns the records under a prefix, by the rest of their keys.
func readTrees(ctx context.Context, s store.Store, prefix string) (map[string]jsonTree, error) {
	pairs, _, err := s.Range(ctx, prefix, store.ReadFromLeader)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", prefix, err)
	}
	records := map[string]jsonTree{}
	for _, pair := range pairs {
		records[strings.TrimPrefix(pair.Key, prefix)], _ = decodeTree(pair.Value)
	}
	return records, nil
}

// editTrees calls edit for each record under a prefix, and stores those that it has changed. A damaged record stays as it is.
func editTrees(ctx context.Context, s store.Store, prefix string, edit func(record jsonTree)) error {
	pairs, _, err := s.Range(ctx, prefix, store.ReadFromLeader)
	if err != nil {
		return fmt.Errorf("read %s: %w", prefix, err)
	}

	for _, pair := range pairs {
		record, isCompressed := decodeTree(pair.Value)
		if record == nil {
			continue
		}

		before := record.encode()
		edit(record)
		value := record.encode()
		if bytes.Equal(value, before) {
			continue
		}
		if isCompressed {
			value = record.compressed()
		}

		txn := store.Txn{If: []store.Cond{{Key: pair.Key, Rev: pair.Rev}}, Then: []store.Op{{Key: pair.Key, Value: value}}}
		if _, err := s.Txn(ctx, txn); err != nil {
			return fmt.Errorf("write %s: %w", pair.Key, err)
		}
	}
	return nil
}

// editServiceSpecs calls edit for each spec of a service that is stored: present and previous ones, and those of releases and plans.
func editServiceSpecs(ctx context.Context, s store.Store, edit func(spec jsonTree)) error {
	err := editTrees(ctx, s, "service/", func(service jsonTree) {
		edit(service.at("spec"))
		edit(service.at("previous"))
	})
	if err != nil {
		return err
	}

	err = editTrees(ctx, s, "stack-release/", func(release jsonTree) {
		for _, service := range release.list("Services") {
			edit(service.at("Spec"))
		}
	})
	if err != nil {
		return err
	}

	return editTrees(ctx, s, "stack-course/", func(plan jsonTree) {
		wayBack := plan.at("Back")
		for _, service := range slices.Concat(plan.list("Plan"), wayBack.list("Restore"), wayBack.list("OneShots")) {
			edit(service.at("Spec"))
		}
	})
}

// editSpecsAndTasks is editServiceSpecs for changes to the containers' settings. It also calls edit for the parts of its service's spec
// that each task has copied, because the orchestrator would replace a task that differs from its service.
func editSpecsAndTasks(ctx context.Context, s store.Store, edit func(spec jsonTree)) error {
	if err := editServiceSpecs(ctx, s, edit); err != nil {
		return err
	}
	return editTrees(ctx, s, "task/", func(task jsonTree) {
		spec := jsonTree{"Name": task["name"], "Labels": task["labels"], "TaskTemplate": task["spec"], "EndpointSpec": task.at("endpoint")["Spec"]}
		if task["iteration"] != nil {
			spec["Mode"] = map[string]any{"ReplicatedJob": map[string]any{}}
		}
		edit(spec)
	})
}

// isLastingComposeSpec reports whether minictl deploy has made a spec, and that is no job's.
func isLastingComposeSpec(spec jsonTree) bool {
	isJob := spec.at("Mode", "ReplicatedJob") != nil || spec.at("Mode", "GlobalJob") != nil
	return !isJob && spec.at("TaskTemplate", "ContainerSpec", "Labels").text("io.minictl.own-names") == "true"
}

// commaList returns names for a sentence of the plan: sorted, and each once.
func commaList(names []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", ")
}
