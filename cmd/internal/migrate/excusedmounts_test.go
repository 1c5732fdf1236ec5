package migrate

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
)

// writerOf returns a container that writes to a host's directory. It is a replica if its name has dots.
func writerOf(name, dir string) (c state.Container) {
	c.Spec.ID = name
	c.Spec.Name = name
	c.Spec.Mounts = []container.Mount{{Type: mount.TypeBind, Source: dir, Target: "/data"}}
	c.Spec.Config = &mobycontainer.Config{Labels: map[string]string{}}
	c.Status.State = mobycontainer.StateExited
	if service, _, isReplica := strings.Cut(name, "."); isReplica {
		task := strings.Repeat("t", 25)
		c.Spec.Name += "." + task
		c.Spec.Config.Labels = map[string]string{object.LabelServiceName: service, object.LabelTaskName: c.Spec.Name, object.LabelTaskID: task}
	}
	return c
}

func TestExcusedPairsAreNamed(t *testing.T) {
	const both = `[{"owner":"old","source":"/srv/db","target":"/data"},{"owner":"db.1.","source":"/srv/db/base","target":"/data"}]`
	const want = "The service db and the container old share /srv/db/base, so one will no longer start while the other runs the same server there: " +
		"to keep both, run minictl service update --container-label-add io.minictl.shared-data=true db."

	for name, c := range map[string]struct {
		file                   string
		areInUse, hasConsented bool
		isNamed                bool
	}{
		"recorded":         {file: both, isNamed: true},
		"one is recorded":  {file: `[{"owner":"old","source":"/srv/db","target":"/data"}]`, areInUse: true},
		"none is recorded": {file: `[]`, areInUse: true},
		"with consent":     {file: both, hasConsented: true},
		"0.1, in use":      {areInUse: true, isNamed: true},
		"0.1, stopped":     {},
		"a damaged record": {file: `[{`, areInUse: true, isNamed: true},
	} {
		h := newTestHost(t)
		if c.file != "" {
			h.writeFile(excusedMountsFile, c.file)
		}
		for _, writer := range []state.Container{writerOf("old", "/srv/db"), writerOf("db.1", "/srv/db/base"), writerOf("web", "/srv/web")} {
			writer.Status.Interrupted = c.areInUse
			writer.Status.StartedAt = time.Unix(1, 0)
			if c.hasConsented && writer.Spec.Name == "old" {
				writer.Spec.Config.Labels[api.LabelSharedData] = "true"
			}
			h.put(state.Containers, writer.Spec.ID, writer)
		}

		if said := h.run(announceSecondServers); (said != "") != c.isNamed || (c.isNamed && said != want) {
			t.Errorf("%s: got %q", name, said)
		}
		if text, _ := os.ReadFile(filepath.Join(h.Root, excusedMountsFile)); string(text) != c.file {
			t.Errorf("%s: the release that goes back finds %q", name, text)
		}
	}
}

func TestRemedyForASecondServer(t *testing.T) {
	deployed := writerOf("shop_db.1", "")
	deployed.Spec.Config.Labels[api.LabelComposeProject] = "shop"
	const middle = " run the same server on volume data, so one will no longer start while the other runs: to keep both, "

	for want, pair := range map[string][2]state.Container{
		"The container a and the container b" + middle + "create a anew with --label":          {writerOf("a", ""), writerOf("b", "")},
		"The replicas of db" + middle + "run minictl service update":                           {writerOf("db.1", ""), writerOf("db.2", "")},
		"The service shop_db and the container a" + middle + "add io.minictl.shared-data=true": {writerOf("a", ""), deployed},
	} {
		second := volumes.SecondServer{Pair: [2]container.Spec{pair[0].Spec, pair[1].Spec}, Source: "data", IsCertain: true}
		if got := describeSecondServer(second); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
