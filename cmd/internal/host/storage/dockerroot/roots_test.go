package dockerroot

import (
	"testing"
	"testing/fstest"
	"time"

	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
)

func TestDataIsFoundWhereTheEngineHasIt(t *testing.T) {
	const (
		snap     = "var/snap/docker/common/var-lib-docker"
		override = "etc/systemd/system/docker.service.d/override.conf"
	)
	for name, c := range map[string]struct {
		files map[string]string
		root  string
	}{
		"by default":      {nil, "var/lib/docker"},
		"the snap":        {nil, snap},
		"the snap's own":  {map[string]string{"var/snap/docker/current/config/daemon.json": `{"data-root": "/big"}`}, "big"},
		"a flag":          {map[string]string{"run/docker.pid": "7\n", "proc/7/cmdline": "/usr/bin/dockerd\x00--data-root\x00/big disk\x00"}, "big disk"},
		"a flag with =":   {map[string]string{"run/docker.pid": "7", "proc/7/cmdline": "dockerd\x00--data-root=/big\x00"}, "big"},
		"a reused pid":    {map[string]string{"run/docker.pid": "7", "proc/7/cmdline": "cc\x00-g\x00/big\x00"}, "var/lib/docker"},
		"a stopped unit":  {map[string]string{override: "[Service]\nExecStart=\nExecStart=/usr/bin/dockerd -H fd:// \\\n  --data-root /big\n"}, "big"},
		"a comment":       {map[string]string{override: "#ExecStart=/usr/bin/dockerd --data-root /big\n"}, "var/lib/docker"},
		"unused defaults": {map[string]string{"etc/default/docker": `DOCKER_OPTS="-g /big"`}, "var/lib/docker"},
		"the defaults":    {map[string]string{"etc/default/docker": `DOCKER_OPTS="-g /big"`}, "big"},
	} {
		host := fstest.MapFS{c.root + "/volumes/shop_data/_data/row": {}}
		for file, text := range c.files {
			host[file] = &fstest.MapFile{Data: []byte(text)}
		}
		r := engineOn(host, nil).remains("shop", adoption.Record{}, func(string) (time.Time, bool) { return time.Time{}, false })
		if want := "/" + c.root + "/volumes/shop_data/_data"; r.Volumes["shop_data"] != want {
			t.Errorf("%s: got %v, want %s", name, r.Volumes, want)
		}
	}
}
