package plan

import (
	"fmt"
	"io/fs"
	"testing"
	"testing/fstest"

	"github.com/moby/moby/api/types/container"
)

// madeFrom returns a container of the project shop, with compose's record of its files.
func madeFrom(t *testing.T, version, dir, files, envFiles string) container.InspectResponse {
	t.Helper()
	return running(t, "shop", "db", fmt.Sprintf(`{"Config": {"Labels": {"com.docker.compose.version": %q,
		"com.docker.compose.project.working_dir": %q, "com.docker.compose.project.config_files": %q,
		"com.docker.compose.project.environment_file": %q}}}`, version, dir, files, envFiles))
}

func TestPathsOfCompose1(t *testing.T) {
	host := fstest.MapFS{"srv/shop/a.yml": {}, "srv/shop/b.yml": {}, "srv/shop/prod/b.yml": {}, "srv/prod.env": {}}
	for typed, want := range map[[3]string]string{
		{"/srv/shop", "a.yml", ""}:                              "-f a.yml",
		{"/srv/shop", "../a.yml", ""}:                           "-f a.yml",
		{"/srv/shop", "/srv/shop/a.yml", ""}:                    "-f a.yml",
		{"/srv/shop", "shop/a.yml,shop/prod/b.yml", "prod.env"}: "-f a.yml -f prod/b.yml --env-file /srv/prod.env",
		{"/srv/shop", "prod/b.yml", ""}:                         "-f prod/b.yml", // with --project-directory .
	} {
		inv := inventoryOf(t, madeFrom(t, "1.29.2", typed[0], typed[1], typed[2]))
		inv.FindFiles(host)
		c := inv.Containers[0]
		if got := ComposeCommand(c); got != "cd /srv/shop && docker-compose -p shop "+want {
			t.Errorf("%q: %s", typed, got)
		}
		if err := CheckFiles(c, inv, host); err != nil {
			t.Errorf("%q: %v", typed, err)
		}
	}
}

func TestFilesOfPortainer(t *testing.T) {
	portainer := running(t, "", "portainer", `{"Mounts": [{"Source": "/run/docker.sock", "Destination": "/run/docker.sock"},
		{"Name": "portainer", "Source": "/docker/portainer", "Destination": "/data"}]}`)

	for _, recorded := range []string{"/data/compose/5/docker-compose.yml", ""} {
		host := fstest.MapFS{
			"docker/portainer/compose/5/docker-compose.yml": {},
			"docker/portainer/compose/5/stack.env":          {},
			"docker/portainer/compose/5/nginx.conf":         {},
			"docker/portainer/compose/5/db/seed":            {},
			"data/compose/5/db/row":                         {},
			"data/compose/5/nginx.conf":                     {Mode: fs.ModeDir}, // as Docker makes it for a mount
		}
		inv := inventoryOf(t, portainer, madeFrom(t, "2.26.1", "/data/compose/5", recorded, ""))
		inv.FindFiles(host)
		c := inv.Of("shop")[0]
		wantLines(t, "the cure", []string{fmt.Sprint(CheckFiles(c, inv, host))}, `Portainer[^\n]*:
    install -D -m 600 /docker/portainer/compose/5/docker-compose.yml /data/compose/5/docker-compose.yml
    install -D -m 600 /docker/portainer/compose/5/stack.env /data/compose/5/stack.env$`)

		// Portainer may be removed once the files are copied.
		host["data/compose/5/docker-compose.yml"], host["data/compose/5/stack.env"] = &fstest.MapFile{}, &fstest.MapFile{}
		inv = inventoryOf(t, madeFrom(t, "2.26.1", "/data/compose/5", recorded, ""))
		inv.FindFiles(host)
		c = inv.Containers[0]
		wantLines(t, "the copies", []string{fmt.Sprintln(CheckFiles(c, inv, host), ComposeCommand(c))},
			`^<nil> cd /data/compose/5 && docker compose -p shop -f docker-compose.yml --env-file stack.env\n$`)
	}
}

func TestLostFiles(t *testing.T) {
	for files, want := range map[string]string{"/srv/shop/a.yml": `/srv/shop/a.yml does not exist. Copy it back`, "-": "recorded no files", "": "recorded no files"} {
		inv := inventoryOf(t, madeFrom(t, "2.26.1", "/srv/shop", files, ""))
		inv.FindFiles(fstest.MapFS{})
		wantLines(t, files, []string{fmt.Sprint(CheckFiles(inv.Containers[0], inv, fstest.MapFS{}))}, want)
	}
}
