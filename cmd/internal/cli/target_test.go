package cli_test

import (
	"context"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/cli"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
	"github.com/minictl/minictl/cmd/internal/cli/service"
)

func TestDockersVariablesNameAnotherMachine(t *testing.T) {
	noWhere(t)
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/Dockerfile", []byte("FROM scratch\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	production := hello(t, "web")
	production.Handle("DELETE /volumes/data", clitest.Empty(204))
	production.Handle("GET /containers/web/json", clitest.JSON(200, `{"Id":"`+id+`","State":{"Running":true},"Config":{}}`))
	for _, path := range []string{"/cluster/stacks/shop", "/cluster/status", "/info"} {
		production.Handle("GET "+path, clitest.JSON(200, `{}`))
	}
	for _, path := range []string{
		"/nodes", "/services", "/tasks", "/networks", "/secrets", "/configs", "/cluster/rollouts",
		"/cluster/stacks/shop/builds", endpoint.BindingList.Path,
	} {
		production.Handle("GET "+path, clitest.JSON(200, `[]`))
	}
	plain(t, dir, "context", "create", "staging", "--docker", "host=ssh://staging.invalid")
	plain(t, dir, "context", "create", "prod", "--docker", "host="+production.Host)
	plain(t, dir, "context", "use", "prod")
	run := func(command string) (code int, stderr string) {
		var errs strings.Builder
		streams := cli.Streams{In: io.NopCloser(strings.NewReader("")), Out: io.Discard, Err: &errs, Services: service.Commands}
		return cli.Main(context.Background(), strings.Fields(command), streams), errs.String()
	}

	for variable, value := range map[string]string{"DOCKER_HOST": "ssh://staging.invalid", "DOCKER_CONTEXT": "staging"} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, value)
			earlier := len(production.Requests())
			for _, command := range []string{
				"volume rm data", "run busybox", "exec web true", "attach web", "service rm web", "env set -p shop A=1", "build " + dir,
				"cluster upgrade", "node reboot --all",
			} {
				code, stderr := run(command)
				if code == 0 || !strings.Contains(stderr, variable+" is "+value) || !strings.Contains(stderr, "--context prod") {
					t.Errorf("%s: exit code %d: %s", command, code, stderr)
				}
			}
			requests := production.Requests()[earlier:]
			isChange := func(r string) bool { return !strings.HasPrefix(r, "GET") && !strings.HasSuffix(r, "/wait") }
			if slices.ContainsFunc(requests, isChange) {
				t.Errorf("production got %q", requests)
			}

			if _, stderr := run("stack rollback --dry-run shop"); !slices.Contains(production.Requests(), "POST /cluster/stacks/shop/releases") {
				t.Errorf("a dry run has asked for no plan after %q: %s", production.Requests(), stderr)
			}
			for _, command := range []string{"ps", "--context prod volume rm data", "--host " + production.Host + " volume rm data"} {
				if code, stderr := run(command); code != 0 {
					t.Errorf("%s: %s", command, stderr)
				}
			}
			t.Setenv("MINICTL_CONTEXT", "prod")
			if code, stderr := run("volume rm data"); code != 0 {
				t.Errorf("with MINICTL_CONTEXT: %s", stderr)
			}
		})
	}
}
