package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

// configDir returns a docker configuration directory whose config.json holds text.
func configDir(t *testing.T, text string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "config.json"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Scripts pass the output of -q to other commands, so a format in config.json must not affect it.
func TestQuietIgnoresConfiguredFormat(t *testing.T) {
	const short = "0123456789ab"
	d := clitest.Start(t)
	d.Handle("GET /containers/json", clitest.JSON(200, `[{"Id":"`+short+`"}]`))
	d.Handle("GET /images/json", clitest.JSON(200, `[{"Id":"`+short+`","RepoTags":["web:1"]}]`))
	d.Handle("GET /networks", clitest.JSON(200, `[{"Id":"`+short+`"}]`))
	d.Handle("GET /volumes", clitest.JSON(200, `{"Volumes":[{"Name":"`+short+`"}]}`))
	d.Handle("GET /nodes", clitest.JSON(200, `[]`))
	d.Handle("GET /cluster/status", clitest.JSON(200, `{"Nodes":[{"ID":"`+short+`"}]}`))
	dir := configDir(t, `{"psFormat": "x", "imagesFormat": "x", "networksFormat": "x", "volumesFormat": "x", "nodesFormat": "x"}`)

	for _, noun := range []string{"container", "image", "network", "volume", "node"} {
		if r := clitest.RunConfig(t, d, dir, noun, "ls"); r.Out != "x\n" {
			t.Errorf("%s ls: %+v", noun, r)
		}
		if r := clitest.RunConfig(t, d, dir, noun, "ls", "-q"); r.Out != short+"\n" {
			t.Errorf("%s ls -q: %+v", noun, r)
		}
	}
}

// A config.json with a syntax error still holds the user's credentials.
func TestContextUseKeepsBrokenConfig(t *testing.T) {
	noWhere(t)
	const broken = `{"auths": {"reg:5000": {"auth": "am9lOnNlY3JldA=="}},}`
	dir := configDir(t, broken)
	if r := plain(t, dir, "context", "create", "lab", "--docker", "host="+clitest.Start(t).Host); r.Code != 0 {
		t.Fatalf("context create: %+v", r)
	}

	if r := plain(t, dir, "context", "use", "lab"); r.Code != 1 || !strings.Contains(r.Err, "fix it first") {
		t.Errorf("context use: %+v", r)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "config.json")); err != nil || string(got) != broken {
		t.Errorf("config.json holds %q (%v), want it unchanged", got, err)
	}
}

func TestContextsFollowTheConfigFlag(t *testing.T) {
	noWhere(t)
	usual, other := t.TempDir(), t.TempDir()
	if r := plain(t, usual, "--config", other, "context", "create", "lab", "--docker", "host=ssh://root@host1"); r.Code != 0 {
		t.Fatalf("context create: %+v", r)
	}

	for dir, want := range map[string]string{other: "default\nlab\n", usual: "default\n"} {
		if r := plain(t, usual, "--config", dir, "context", "ls", "-q"); r.Out != want {
			t.Errorf("context ls: %+v, want %q", r, want)
		}
	}
}
