package e2e

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// apiClient speaks the Engine API itself.
type apiClient struct {
	t *testing.T
	h *lab.Host
}

// send makes a request such as "GET /info", and returns once the header has arrived.
func (p apiClient) send(line, body string) *http.Response {
	p.t.Helper()
	method, path, _ := strings.Cut(line, " ")
	req, err := http.NewRequestWithContext(p.t.Context(), method, "http://minictl"+path, strings.NewReader(body))
	if err != nil {
		p.t.Fatal(err)
	}

	req.Close = true
	req.Header.Set("Content-Type", "application/json")
	resp, err := p.h.HTTP().Do(req)
	if err != nil {
		p.t.Fatal(err)
	}
	return resp
}

// read returns the status code and the whole body of a response.
func (p apiClient) read(resp *http.Response) string {
	p.t.Helper()
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil {
		p.t.Fatal(err)
	}
	return fmt.Sprintf("%d %s", resp.StatusCode, body)
}

func (p apiClient) want(line, body, pattern string) string {
	p.t.Helper()
	got := p.read(p.send(line, body))
	wantMatch(p.t, line+" "+body, got, pattern)
	return got
}

func (p apiClient) create(name, fields string) {
	p.t.Helper()
	p.want("POST /containers/create?name="+name, `{"Image":"busybox",`+fields+`}`, `^201`)
}

// TestEngineAPI makes the requests that programs make and command lines do not.
func TestEngineAPI(t *testing.T) {
	t.Parallel()
	h := start(t, lab.New(t), "host1", "--init", "--default-cgroupns-mode", "private")
	step := func(name string, fn func(*testing.T, apiClient)) {
		t.Run(name, func(t *testing.T) { fn(t, apiClient{t, h}) })
	}

	step("only the requested networks", func(t *testing.T, p apiClient) {
		h.MustMinictl("network", "create", "--internal", "inner")
		p.create("shut", `"Cmd":["ip","route"],"MacAddress":"02:00:00:00:00:42","NetworkingConfig":{"EndpointsConfig":{"inner":{}}}`)
		if routes := h.MustMinictl("start", "-a", "shut"); len(lines(routes)) != 1 {
			t.Errorf("routes on an internal network:\n%s", routes)
		}
		wantMatch(t, "MAC", h.MustMinictl("inspect", "-f", "{{.Config.MacAddress}}", "shut"), `^02:00:00:00:00:42`)

		p.create("alone", `"Cmd":["ip","route"],"NetworkingConfig":{"EndpointsConfig":{"none":{}}}`)
		if routes := h.MustMinictl("start", "-a", "alone"); routes != "" {
			t.Errorf("routes without a network:\n%s", routes)
		}
	})

	step("the exit code is there when attach ends", func(_ *testing.T, p apiClient) {
		p.create("brief", `"Cmd":["sh","-c","exit 3"]`)
		stream := p.send("POST /containers/brief/attach?stream=1&stdout=1&stderr=1", "")
		p.want("POST /containers/brief/start", "", `^204`)
		p.read(stream)

		p.want("GET /containers/brief/json", "", `"Status":"exited".*"ExitCode":3`)
		p.want("GET /containers/json?limit=1", "", `"Command":"sh -c 'exit 3'"`)
	})

	step("create", func(t *testing.T, p apiClient) {
		p.want("POST /containers/create", `{"Image":"busybox","Env":[""]}`, `^400 .*invalid environment variable`)
		p.want("POST /containers/create", `{"Image":"busybox","HostConfig":{"Binds":["/var/lib/minictl:/x:rprivate"]}}`, `^400 .*rslave`)
		p.want("POST /containers/create", `{"Image":"busybox","ExposedPorts":{"1-65535":{},"2-65535":{},"3-65535":{},"4-65535":{}}}`, `^400`)

		p.create("plain", `"WorkingDir":"/tmp/","ExposedPorts":{"7000-7002/tcp":{}},"Cmd":["cat","/proc/1/cmdline"]`)
		p.want("GET /containers/plain/json", "", `"ExposedPorts":{"7000/tcp":{},"7001/tcp":{},"7002/tcp":{}}.*"WorkingDir":"/tmp"`)
		wantMatch(t, "by a range", h.MustMinictl("ps", "-a", "-f", "expose=6000-7000", "-f", "is-task=false"), `plain`)
		wantMatch(t, "its own init", h.MustMinictl("inspect", "-f", "{{json .HostConfig.Init}}", "plain"), `^null`)
		wantMatch(t, "the daemon's init", h.MustMinictl("start", "-a", "plain"), `docker-init`)

		p.create("second", `"HostConfig":{"PidMode":"container:plain"}`)
		p.want("POST /containers/second/start", "", `^409 .*failed to join PID namespace: .* is not running: start plain first`)
	})

	step("older versions", func(_ *testing.T, p apiClient) {
		p.want("GET /v1.48/info", "", `"NFd":[1-9].*"Expected":"[^"].*"BridgeNfIp6tables":false`)
		p.want("GET /system/df?type=container", "", `"Volumes":null,"BuildCache":null`)

		mode := `"CgroupnsMode":"private"`
		if strings.Contains(p.want("GET /info", "", `^200`), `"CgroupVersion":"1"`) {
			mode = `"CgroupnsMode":"host"`
		}
		p.create("mighty", `"HostConfig":{"Privileged":true}`)
		p.want("GET /containers/mighty/json", "", mode)

		p.want("POST /v1.39/containers/create?name=old", `{"Image":"busybox"}`, `^201`)
		p.want("POST /v1.39/containers/old/update", `{"PidsLimit":9}`, `^200 .*PidsLimit is ignored`)
		p.want("GET /containers/old/json", "", mode+`.*"PidsLimit":null`)
	})

	step("an exec outlives its container", func(t *testing.T, p apiClient) {
		h.MustMinictl("run", "-d", "--name", "long", "busybox", "sleep", "600")
		wantMatch(t, "a generated MAC", h.MustMinictl("inspect", "-f", `{{index .Config "MacAddress"}}`, "long"), `^(<no value>)?\n`)

		created := p.want("POST /containers/long/exec", `{"Cmd":["false"],"AttachStdout":true}`, `^201`)
		exec := "/exec/" + regexp.MustCompile(`[0-9a-f]{64}`).FindString(created)
		p.want("POST "+exec+"/start", `{}`, `^200`)
		h.MustMinictl("stop", "long")

		p.want("GET "+exec+"/json", "", `"ExitCode":1`)
		p.want("POST "+exec+"/resize?h=1&w=1", "", `^409 .*is not running`)
	})

	step("prune takes a spare tag", func(t *testing.T, p apiClient) {
		p.create("user", `"Cmd":["true"]`)
		h.MustMinictl("tag", "busybox", "spare:1")
		wantMatch(t, "prune", h.MustMinictl("image", "prune", "-af"), `(?i)untagged: spare:1`)
		p.want("GET /images/busybox/json", "", `"RepoTags":\["busybox:latest"\]`)
	})
}
