package composefile

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api/routing"
)

// The cluster hands out no secret's content. With --keep-secrets, a folder that lacks a secret's file can still be deployed.

// runningSecret returns the secret that a service runs with in place of a reference's missing file. A route's reference has no target.
func (cs contentStore) runningSecret(service string, r fileReference) (_ content, isFound bool) {
	if _, err := os.Stat(r.declared.File); r.kind != secrets || r.declared.File == "" || !errors.Is(err, fs.ErrNotExist) {
		return content{}, false
	}
	spec, runs := cs.existing.Running()[service]
	if !runs {
		return content{}, false
	}

	withoutSuffix := func(name string) string { return strings.TrimSuffix(name, path.Ext(name)) }
	wanted := withoutSuffix(cs.project.spec(r.declared.Name, textContent(nil)).Name)
	c := textContent(nil)
	for _, ref := range spec.TaskTemplate.ContainerSpec.Secrets {
		if file := value(ref.File); file.Name == r.Target && withoutSuffix(ref.SecretName) == wanted {
			c.runningSecret = ref.SecretName
			c.uid, c.gid, c.mode = ownerAndMode(file)
		}
	}
	for _, name := range routing.Secrets(spec) {
		if r.Target == "" && withoutSuffix(name) == wanted {
			c.runningSecret = name
		}
	}
	return c, c.runningSecret != ""
}

func ownerAndMode(file swarm.SecretReferenceFileTarget) (uid, gid int, mode fs.FileMode) {
	uid, _ = strconv.Atoi(file.UID) // the service would not run otherwise
	gid, _ = strconv.Atoi(file.GID)
	return uid, gid, file.Mode
}
