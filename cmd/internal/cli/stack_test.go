package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

func TestStackFileMessages(t *testing.T) {
	d, file := clitest.Start(t), filepath.Join(t.TempDir(), "stack.yml")
	for _, c := range []struct {
		command, keys, want string
		code                int
	}{
		{"config", `tmpfs: /run`, "WARNING: services.db.tmpfs: ", 0},
		{"config", `mem_limit: 1g`, "mem_limit: Set resource limits using deploy.resources", 1},
		{"config", `[`, "stack.yml: yaml: ", 1},
		{"config", `ports: ["127.0.0.1:5432:5432"]`, "the port opens to everybody", 0},
	} {
		if err := os.WriteFile(file, []byte("services: {db: {image: postgres, "+c.keys+"}}"), 0o600); err != nil {
			t.Fatal(err)
		}
		r := clitest.Run(t, d, append(strings.Fields("stack "+c.command), "-c", file)...)
		if r.Code != c.code || !strings.Contains(r.Err, c.want) {
			t.Errorf("%s with %s: %+v", c.command, c.keys, r)
		}
	}
}

func TestDockersOtherCommands(t *testing.T) {
	d := clitest.Start(t)
	for args, want := range map[string]string{
		"swarm init":                  "'minictl cluster'",
		"swarm join --token T host1":  "'minictl cluster'",
		"compose up -d":               "'minictl stack deploy",
		"netwokr create -d overlay n": "did you mean 'minictl network'?",
	} {
		if r := clitest.Run(t, d, strings.Fields(args)...); r.Code != 1 || !strings.Contains(r.Err, want) {
			t.Errorf("%s: %+v", args, r)
		}
	}
}

func TestServiceUpdateForgetsNoFlag(t *testing.T) {
	const job = `{"ID":"s1","Spec":{"Mode":{"ReplicatedJob":{}},"TaskTemplate":{"ContainerSpec":{"Image":"shop:1"}}}}`
	for flag, want := range map[string]string{
		"--memory-swap=1k":           `"SwapBytes":1024`,
		"--memory-swappiness=0":      `"MemorySwappiness":0`,
		"--health-start-interval=1s": `"StartInterval":1000000000`,
		"--max-concurrent=3":         `"MaxConcurrent":3`,
	} {
		d := clitest.Start(t)
		d.Handle("GET /services/web", clitest.JSON(200, job))
		d.Handle("POST /services/s1/update", clitest.JSON(200, `{}`))

		r := clitest.Run(t, d, "service", "update", "-d", flag, "web")
		if body := string(d.Find(t, "POST", "/services/s1/update").Body); !strings.Contains(body, want) {
			t.Errorf("%s: %+v; sent %s", flag, r, body)
		}
	}
}

func TestLogOptionsNeedADriver(t *testing.T) {
	for flags, warned := range map[string]bool{"": false, "--log-opt max-size=1m": true, "--log-opt max-size=1m --log-driver local": false} {
		d := clitest.Start(t)
		d.Handle("GET /services/web", clitest.JSON(200, `{"ID":"s1","Spec":{"TaskTemplate":{"ContainerSpec":{"Image":"shop:1"}}}}`))
		d.Handle("POST /services/s1/update", clitest.JSON(200, `{}`))

		r := clitest.Run(t, d, strings.Fields("service update -d "+flags+" web")...)
		if r.Code != 0 || strings.Contains(r.Err, "--log-opt is ignored") != warned {
			t.Errorf("%q: %+v", flags, r)
		}
	}
}
