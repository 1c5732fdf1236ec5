package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// object is a decoded JSON object.
type object = map[string]any

// TestPortainer replays the requests that Portainer makes without an agent: snapshots, swarm pages and service actions.
// Every field that its pages read unconditionally must be present.
func TestPortainer(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	p := portainer{t, start(t, l, "host1")}
	p.h.MustDocker("swarm", "init")
	p.h.MustDocker("network", "create", "-d", "overlay", "--attachable", "front")

	networks := p.list("/networks", "Id", "Name", "Driver", "Scope", "IPAM.Driver")
	front := ""
	for _, n := range networks {
		if at(n, "Name") == "front" {
			front = at(n, "Id").(string)
		}
	}
	created := p.ask("POST", "/services/create", formOfService(front))
	service := "/services/" + at(created, "ID").(string)
	p.runs(l, 2)

	for _, c := range p.list("/containers/json?all=1", "Id", "State", "Labels", "Names", "NetworkSettings.Networks") {
		p.get("/containers/"+at(c, "Id").(string)+"/json", "Config.Env", "HostConfig", "State.Status")
	}

	p.get("/info", "Swarm.NodeID", "Swarm.Nodes", "Swarm.Managers", "Swarm.Cluster.ID", "NCPU", "MemTotal", "Plugins.Volume", "Plugins.Network", "Plugins.Log")
	if info := p.get("/info"); at(info, "Swarm.ControlAvailable") != true {
		t.Errorf("no manager: %v", at(info, "Swarm"))
	}

	p.get("/volumes", "Volumes")
	p.get("/version", "ApiVersion", "Components")
	p.get("/swarm", "ID", "Spec")
	for _, path := range []string{"/images/json?all=0", "/secrets", "/configs", "/plugins", "/services"} {
		p.list(path)
	}

	p.read("GET", "/_ping", nil)
	p.read("GET", "/events?since=0&until=1", nil)
	p.read("GET", service+"/logs?stdout=true&stderr=true&tail=100", nil)
	if of := p.list("/services?filters=" + url.QueryEscape(`{"label":["com.docker.stack.namespace=shop"]}`)); len(of) != 1 {
		t.Errorf("the stack's services: %v", of)
	}

	for _, task := range p.tasks() {
		p.get("/tasks/"+at(task, "ID").(string), "Slot", "NodeID", "Spec.ContainerSpec.Image", "Status.ContainerStatus.ContainerID", "UpdatedAt")
	}

	p.press(service, "", func(spec object) { spec["Mode"] = object{"Replicated": object{"Replicas": 3}} })
	p.runs(l, 3)
	p.press(service, "", func(spec object) { spec["TaskTemplate"].(object)["ForceUpdate"] = 1 })
	l.Eventually(patient, func() error {
		if s := p.get(service); at(s, "UpdateStatus.State") != "completed" {
			return errf("the update: %v", at(s, "UpdateStatus"))
		}
		return nil
	})
	p.runs(l, 3)
	p.press(service, "rollback=previous&", func(object) {})
	p.runs(l, 3)

	node := p.list("/nodes", "Version.Index", "Spec.Role", "Spec.Availability", "Description.Hostname", "Description.Platform.Architecture",
		"Description.Platform.OS", "Description.Resources.NanoCPUs", "Description.Resources.MemoryBytes", "Description.Engine.EngineVersion",
		"Status.State", "Status.Addr", "ManagerStatus.Leader")[0]
	path := "/nodes/" + at(node, "ID").(string)
	spec := at(node, "Spec").(object)
	spec["Labels"] = object{"disk": "ssd"}
	p.read("POST", fmt.Sprintf("%s/update?version=%.0f", path, at(node, "Version.Index")), spec)
	if got := at(p.get(path), "Spec.Labels.disk"); got != "ssd" {
		t.Errorf("the node's label: %v", got)
	}

	p.read("DELETE", service, nil)
	if left := p.list("/services"); len(left) != 0 {
		t.Errorf("still there: %v", left)
	}
}

// formOfService is the request of Portainer's new-service form, including its empty fields.
func formOfService(network string) object {
	return object{
		"Name": "web", "Labels": object{"com.docker.stack.namespace": "shop"}, "Mode": object{"Replicated": object{"Replicas": 2}},
		"TaskTemplate": object{
			"ContainerSpec": object{"Image": "busybox:latest", "Command": []string{"httpd", "-f", "-p", "80"}, "Mounts": []string{}, "Env": []string{"A=b"}, "Labels": object{}},
			"Placement":     object{"Constraints": []string{}, "Preferences": []string{}},
			"Resources":     object{"Limits": object{}, "Reservations": object{}},
			"RestartPolicy": object{"Condition": "any", "Delay": 5e9, "MaxAttempts": 0, "Window": 0},
			"LogDriver":     nil,
		},
		"Networks":     []object{{"Target": network}},
		"UpdateConfig": object{"Parallelism": 1, "Delay": 0, "FailureAction": "pause", "Order": "start-first"},
		"EndpointSpec": object{"Mode": "vip", "Ports": []object{{"PublishedPort": 8080, "TargetPort": 80, "Protocol": "tcp", "PublishMode": "ingress"}}},
	}
}

// portainer imitates Portainer's server, which forwards requests without an API version.
type portainer struct {
	t *testing.T
	h *lab.Host
}

// read returns a response body.
func (p portainer) read(method, path string, body any) []byte {
	p.t.Helper()
	sent, err := json.Marshal(body)
	if err != nil {
		p.t.Fatal(err)
	}

	req, err := http.NewRequestWithContext(p.t.Context(), method, "http://minictl"+path, bytes.NewReader(sent))
	if err != nil {
		p.t.Fatal(err)
	}

	req.Header.Set("Content-Type", "application/json")
	resp, err := p.h.HTTP().Do(req)
	if err != nil {
		p.t.Fatal(err)
	}
	defer resp.Body.Close()

	got, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode > 299 {
		p.t.Fatalf("%s %s: %s, %v: %s", method, path, resp.Status, err, got)
	}
	return got
}

// ask decodes a JSON response.
func (p portainer) ask(method, path string, body any) (out any) {
	p.t.Helper()
	if text := p.read(method, path, body); json.Unmarshal(text, &out) != nil {
		p.t.Fatalf("%s %s: no JSON: %s", method, path, text)
	}
	return out
}

// get returns one object and checks that it has the given fields.
func (p portainer) get(path string, fields ...string) any {
	p.t.Helper()
	out := p.ask("GET", path, nil)
	for _, f := range fields {
		if at(out, f) == nil {
			p.t.Errorf("%s has no %s: %v", path, f, out)
		}
	}
	return out
}

// list returns objects and checks that each has the given fields.
func (p portainer) list(path string, fields ...string) []any {
	p.t.Helper()
	out, ok := p.ask("GET", path, nil).([]any)
	if !ok {
		p.t.Fatalf("%s: no list", path)
	}
	for _, o := range out {
		for _, f := range fields {
			if at(o, f) == nil {
				p.t.Errorf("%s: one has no %s: %v", path, f, o)
			}
		}
	}
	return out
}

func (p portainer) tasks() []any {
	p.t.Helper()
	return p.list("/tasks?filters="+url.QueryEscape(`{"service":["web"]}`), "ID", "Status.State", "DesiredState")
}

// runs waits until the service has so many replicas.
func (p portainer) runs(l *lab.Lab, n int) {
	p.t.Helper()
	l.Eventually(patient, func() error {
		got := 0
		for _, task := range p.tasks() {
			if at(task, "Status.State") == "running" && at(task, "DesiredState") == "running" {
				got++
			}
		}
		if got != n {
			return errf("%d replicas run, want %d", got, n)
		}
		return nil
	})
}

// press does what a service's buttons do: read it, change it, and send back the parts that Portainer knows.
func (p portainer) press(service, query string, change func(spec object)) {
	p.t.Helper()
	s := p.get(service, "Endpoint.VirtualIPs", "Endpoint.Ports", "Spec.TaskTemplate.ContainerSpec.Image", "Spec.Mode.Replicated.Replicas")
	spec := object{}
	for _, part := range []string{"Name", "Labels", "TaskTemplate", "Mode", "UpdateConfig", "Networks", "EndpointSpec"} {
		spec[part] = at(s, "Spec."+part)
	}
	change(spec)
	p.ask("POST", fmt.Sprintf("%s/update?%sversion=%.0f", service, query, at(s, "Version.Index")), spec)
}

// at returns the value at a path in an object, or nil.
func at(v any, path string) any {
	for part := range strings.SplitSeq(path, ".") {
		o, _ := v.(object)
		v = o[part]
	}
	return v
}
