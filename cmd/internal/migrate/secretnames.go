package migrate

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/store"
)

// Before protocol 5, the name of a deploy's secret ended in a hash of its content, against which guesses can be checked.

// secretRenaming is the new name for all versions of such a secret.
type secretRenaming struct {
	name string
	// sourceID is the version from whose random ID the name is derived. It is renamed last, so a second run arrives at the same name.
	sourceID string
}

// renameHashedSecrets gives these secrets other names, in all records that refer to them. Tasks find their secrets by ID, and change
// together with their services, so no container restarts.
func renameHashedSecrets(ctx context.Context, c Cluster) error {
	renamings, err := findHashedSecrets(ctx, c)
	if err != nil || len(renamings) == 0 {
		return err
	}

	var stems []string
	for name := range renamings {
		stems = append(stems, strings.TrimSuffix(name, path.Ext(name)))
	}
	c.Notify(fmt.Sprintf("The names of the secrets %s get random suffixes in place of a hash of their content: "+
		"change a weak password once, because backups keep that hash.", commaList(stems)))

	if err := editSpecsAndTasks(ctx, c.Store, func(spec jsonTree) { renameSecretsInSpec(spec, renamings) }); err != nil {
		return err
	}
	if err := renameSecretsInSettings(ctx, c.Store, renamings); err != nil {
		return err
	}

	for _, includesSource := range []bool{false, true} {
		err := editTrees(ctx, c.Store, "secret/", func(secret jsonTree) {
			renaming, isRenamed := renamings[secret.at("spec").text("Name")]
			if isRenamed && (includesSource || secret.text("id") != renaming.sourceID) {
				secret.at("spec")["Name"] = renaming.name
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// findHashedSecrets returns the renamings by the old names.
func findHashedSecrets(ctx context.Context, c Cluster) (map[string]secretRenaming, error) {
	renamings := map[string]secretRenaming{}
	isNewName := map[string]bool{}
	secrets, err := readTrees(ctx, c.Store, "secret/")
	for _, id := range slices.Sorted(maps.Keys(secrets)) { // a repeated run must choose the same version of a name
		secret := secrets[id]
		name := secret.at("spec").text("Name")
		if _, isFound := renamings[name]; isFound || !mayEndInHash(secret, c.Sealer) {
			continue
		}

		sum := sha256.Sum256([]byte(secret.text("id")))
		newName := fmt.Sprintf("%s.%x", strings.TrimSuffix(name, path.Ext(name)), sum[:4])
		renamings[name] = secretRenaming{name: newName, sourceID: secret.text("id")}
		isNewName[newName] = true
	}
	maps.DeleteFunc(renamings, func(name string, _ secretRenaming) bool { return isNewName[name] })
	return renamings, err
}

// mayEndInHash reports whether a deploy has made a secret, and may have named it by its content.
func mayEndInHash(secret jsonTree, sealer Sealer) bool {
	const maxName = 64

	spec := secret.at("spec")
	name := spec.text("Name")
	if spec.at("Labels").text("io.minictl.deploy") != "file" {
		return false
	}
	if len(name) == maxName {
		return true // the hash covers the name before it was shortened, so it cannot be checked
	}

	sealed, _ := base64.StdEncoding.DecodeString(secret.text("sealed")) // Open refuses a damaged value
	data, err := sealer.Open(sealed)
	if err != nil {
		return false // no service can use it
	}

	ownLabels := maps.Clone(spec.at("Labels"))
	for _, added := range []string{"io.minictl.deploy", "io.minictl.empty", "com.docker.stack.namespace"} {
		delete(ownLabels, added)
	}
	stack := spec.at("Labels").text("com.docker.stack.namespace")
	content := sha256.Sum256(data)
	hashed, _ := json.Marshal([]any{stack, strings.TrimSuffix(name, path.Ext(name)), content[:], ownLabels, spec.at("Templating").text("Name")})
	sum := sha256.Sum256(hashed)
	return path.Ext(name) == fmt.Sprintf(".%x", sum[:4])
}

func renameSecretsInSpec(spec jsonTree, renamings map[string]secretRenaming) {
	for _, ref := range spec.at("TaskTemplate", "ContainerSpec").list("Secrets") {
		if renaming, isRenamed := renamings[ref.text("SecretName")]; isRenamed {
			ref["SecretName"] = renaming.name
		}
	}

	// Spaces separate the routes, and commas their options.
	for _, label := range []string{"io.minictl.routes", "io.minictl.routes-restricted"} {
		routes := strings.Fields(spec.at("Labels").text(label))
		for i, route := range routes {
			options := strings.Split(route, ",")
			for j, option := range options {
				key, value, _ := strings.Cut(option, "=")
				renaming, isRenamed := renamings[value]
				if isRenamed && slices.Contains([]string{"cert", "key", "auth"}, strings.ToLower(key)) {
					options[j] = key + "=" + renaming.name
					routes[i] = strings.Join(options, ",")
					spec.at("Labels")[label] = strings.Join(routes, " ")
				}
			}
		}
	}
}

// renameSecretsInSettings covers the record of a secret's last update, and the credentials for DNS providers and ACME.
func renameSecretsInSettings(ctx context.Context, s store.Store, renamings map[string]secretRenaming) error {
	for _, prefix := range []string{"replacement/secret/", "acme/options", "certificate/", "dns/"} {
		pairs, _, err := s.Range(ctx, prefix, store.ReadFromLeader)
		if err != nil {
			return fmt.Errorf("read %s: %w", prefix, err)
		}

		for _, pair := range pairs {
			put := store.Op{Key: pair.Key, Value: pair.Value}
			for name, renaming := range renamings {
				put.Value = bytes.ReplaceAll(put.Value, []byte(`"`+name+`"`), []byte(`"`+renaming.name+`"`))
				if pair.Key == "replacement/secret/"+name {
					put.Key = "replacement/secret/" + renaming.name
				}
			}
			if bytes.Equal(put.Value, pair.Value) {
				continue
			}

			txn := store.Txn{If: []store.Cond{{Key: pair.Key, Rev: pair.Rev}}, Then: []store.Op{put}}
			if put.Key != pair.Key {
				txn.Then = append(txn.Then, store.Op{Key: pair.Key, Delete: true})
			}
			if _, err := s.Txn(ctx, txn); err != nil {
				return fmt.Errorf("write %s: %w", prefix, err)
			}
		}
	}
	return nil
}
