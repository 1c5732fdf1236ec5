package control

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/server"
	"github.com/minictl/minictl/cmd/internal/api/server/imagerouter"
	"github.com/minictl/minictl/cmd/internal/api/server/networkrouter"
	"github.com/minictl/minictl/cmd/internal/api/server/systemrouter"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/testing/need"
)

// The rest of a daemon, as far as docker's client asks for it beside services.
type (
	nets     struct{ networkrouter.Backend }
	host     struct{ systemrouter.Backend }
	members  struct{ server.ClusterBackend }
	images   struct{ imagerouter.RegistryBackend }
	taskLogs struct{}
)

func (nets) NetworkInspect(_ context.Context, ref, _ string, _ bool) (api.NetworkInspect, error) {
	if ref != "shop" && ref != "net1" {
		return api.NetworkInspect{}, notFound("network", ref)
	}
	return api.NetworkInspect{Inspect: network.Inspect{Network: network.Network{ID: "net1", Name: "shop", Scope: "swarm", Driver: "overlay"}}}, nil
}
func (nets) NetworkList(context.Context, api.Filters) ([]network.Summary, error) { return nil, nil }

func (host) SwarmState(context.Context) string { return "active/manager" }
func (host) Info(context.Context, []api.Finding) (system.Info, error) {
	return system.Info{Name: "host1", Swarm: swarm.Info{NodeID: "node1", LocalNodeState: "active", ControlAvailable: true}}, nil
}

func (members) NodeInspect(context.Context, string) (swarm.Node, error) {
	return swarm.Node{ID: "node1", Description: swarm.NodeDescription{Hostname: "host1"}}, nil
}
func (m members) NodeList(ctx context.Context, _ api.Filters) ([]swarm.Node, error) {
	n, err := m.NodeInspect(ctx, "")
	return []swarm.Node{n}, err
}

func (images) DistributionInspect(context.Context, string, string) (registry.DistributionInspect, error) {
	return registry.DistributionInspect{}, errors.New("no registry")
}

func (taskLogs) Write(_ context.Context, service, task string, _ api.LogsOptions, _ bool, w io.Writer) error {
	line := fmt.Sprintf("com.docker.swarm.node.id=node1,com.docker.swarm.service.id=%s,com.docker.swarm.task.id=task1 hello\n", service+task)
	_, err := w.Write(append([]byte{1, 0, 0, 0, 0, 0, 0, byte(len(line))}, line...))
	return err
}

func (taskLogs) WriteStack(context.Context, api.StackLogsOptions, io.Writer) error { return nil }

// serve serves the API and returns a stock docker client for it.
func serve(t *testing.T, c *Control) (docker func(stdin string, args ...string) (string, int)) {
	t.Helper()
	bin := need.Program(t, "docker")

	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}

	log := slog.New(slog.DiscardHandler)
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- server.Serve(ctx, log, l, server.New(server.Config{
			Log: log, Network: nets{}, System: host{}, Cluster: members{}, Registry: images{}, Service: reporter(c), Secret: c.Contents(), Configs: c.Contents(), Logs: taskLogs{},
		}))
	}()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})

	home := t.TempDir()
	return func(stdin string, args ...string) (string, int) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		cmd := exec.CommandContext(ctx, bin, append([]string{"-H", "unix://" + socket}, args...)...)
		cmd.Env, cmd.Dir = []string{"HOME=" + home, "PATH=" + os.Getenv("PATH"), "DOCKER_CLI_HINTS=false"}, home
		var out bytes.Buffer
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &out, &out
		var exit *exec.ExitError
		if err := cmd.Run(); err != nil && !errors.As(err, &exit) {
			t.Fatal(err)
		}
		return out.String(), cmd.ProcessState.ExitCode()
	}
}

const stack = `
services:
  web:
    image: shop:1
    ports: ["81:80"]
    networks: [front]
    secrets: [key]
    configs: [{source: conf, target: /etc/conf}]
    deploy: {replicas: 2, update_config: {order: start-first}}
networks:
  front: {external: true, name: shop}
secrets:
  key: {external: true}
configs:
  conf: {external: true}
`

// TestDockerClient is the stock CLI from a service's creation to its end.
func TestDockerClient(t *testing.T) {
	c := newControl(t)
	docker := serve(t, c)
	for _, tt := range []struct {
		args, stdin string
		code        int
		want        string
	}{
		{"service create --detach --name web -p 80:80 --network shop shop:1", "", 0, `(?ms)one replica, and an update stops it.*^[0-9a-z]{25}$`},
		{"service create --detach --name web shop:1", "", 1, `name conflicts with an existing object: service web already exists`},
		{"service create --detach --name two -p 80:80 shop:1", "", 1, `port '80' is already in use by service 'web' \([0-9a-z]{25}\) as an ingress port`},
		{"service create --detach --constraint a=b shop:1", "", 1, `constraint expected one operator from ==, !=`},
		{"service ls", "", 0, `(?m)^[0-9a-z]{12} +web +replicated +1/1 +shop:1 +\*:80->80/tcp$`},
		{"service ls --filter mode=global -q", "", 0, `^$`},
		{"service ps web --format {{.Name}}:{{.Node}}:{{.CurrentState}}", "", 0, `^web\.1:host1:Running`},
		{"service inspect --pretty web", "", 0, `(?s)Service Mode:\tReplicated\n Replicas:\t1.*On failure:\tpause.*Endpoint Mode:\tvip`},
		{"service inspect nope", "", 1, `no such service: nope`},
		{"service update --detach --image shop:2 --replicas 3 web", "", 0, `web\n$`},
		{"service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Image}}:{{.PreviousSpec.TaskTemplate.ContainerSpec.Image}}:{{.UpdateStatus.State}} web", "", 0, `^shop:2:shop:1:updating\n$`},
		{"service scale --detach web=5", "", 0, `web scaled to 5`},
		{"service ls --format {{.Replicas}}", "", 0, `^1/5\n$`},
		{"service rollback --detach web", "", 0, `web\n$`},
		{"service inspect -f {{.Spec.Mode.Replicated.Replicas}}:{{.UpdateStatus.Message}} web", "", 0, `^3:manually requested rollback\n$`},
		{"service logs web", "", 0, `^web\.1\.task1@host1 +\| hello\n$`},
		{"node ps node1 --format {{.Name}}", "", 0, `^web\.1\n$`},

		{"secret create -l a=b key -", "hidden", 0, `^[0-9a-z]{25}\n$`},
		{"secret create key -", "hidden", 1, `secret key already exists`},
		{"secret ls --format {{.Name}}", "", 0, `^key\n$`},
		{"secret inspect key", "", 0, `"Name": "key",\n +"Labels": \{\n +"a": "b"`},
		{"config create conf -", "open", 0, `^[0-9a-z]{25}\n$`},
		{"config ls --format {{.Name}}", "", 0, `^conf\n$`},
		{"config inspect --pretty conf", "", 0, `(?s)Data:\nopen`},

		{"stack deploy --detach --resolve-image never -c - shop", stack, 0, `Creating service shop_web`},
		{"stack ls", "", 0, `(?m)^shop +1`},
		{"stack services shop --format {{.Name}}:{{.Replicas}}", "", 0, `^shop_web:0/2\n$`},
		{"stack deploy --detach --resolve-image never -c - shop", stack, 0, `Updating service shop_web`},
		{"secret rm key", "", 1, `secret 'key' is in use by the following service: shop_web`},
		{"config rm conf", "", 1, `config 'conf' is in use by the following service: shop_web`},
		{"stack ps shop", "", 1, `nothing found in stack: shop`},
		{"stack rm shop", "", 0, `Removing service shop_web`},
		{"secret rm key", "", 0, `^key\n$`},
		{"config rm conf", "", 0, `^conf\n$`},
		{"service rm web", "", 0, `^web\n$`},
		{"service ls -q", "", 0, `^$`},
	} {
		out, code := docker(tt.stdin, strings.Fields(tt.args)...)
		if code != tt.code || !regexp.MustCompile(tt.want).MatchString(out) {
			t.Errorf("docker %s: code %d, want %d and %s:\n%s", tt.args, code, tt.code, tt.want, out)
		}
		if strings.HasPrefix(tt.args, "service create") && code == 0 {
			runTask(t, c)
		}
	}
}

// runTask is the leader's and the host's part: the first service's task runs.
func runTask(t *testing.T, c *Control) {
	t.Helper()
	s, err := serviceKind.one(t.Context(), c.records(), "web")
	if err != nil {
		t.Fatal(err)
	}
	put(t, c, object.KeyTask+"task1", object.Task{
		ID: "task1", Service: s.ID, Name: "web", Slot: 1, Node: "node1", Spec: s.Spec.TaskTemplate, Version: s.Version, Desired: swarm.TaskStateRunning,
		Labels: s.Spec.Labels, Endpoint: s.Endpoint,
	})
	put(t, c, object.KeyStatus+"task1", object.Status{
		Node: "node1", State: swarm.TaskStateRunning, Time: time.Now(), Container: "c1", Networks: []object.Attached{{Network: "net1", Addresses: []string{"10.0.0.9/24"}}},
	})
}
