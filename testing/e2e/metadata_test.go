package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestCloudMetadata has a machine of the lab stand in for the metadata service. No packet goes to a cloud's address.
func TestCloudMetadata(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	cloud := l.Client("cloud")
	var listener net.Listener
	if err := cloud.Do(func() (err error) { listener, err = net.Listen("tcp", ":80"); return err }); err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "credentials") })}
	go func() { _ = server.Serve(listener) }()
	defer server.Close()

	h := start(t, l, "host1", "--metadata-address", cloud.Addr().String())
	const label, refused, allowed = "io.minictl.cloud-metadata=true", `Connection refused`, `credentials`
	url := "http://" + cloud.Addr().String()
	ask := "wget -qO- " + url + " 2>&1 || true"
	run := func(flagsAndImage ...string) string {
		return h.MustMinictl(append(append([]string{"run", "--rm"}, flagsAndImage...), "sh", "-c", ask)...)
	}

	wantMatch(t, "the host", fetch(t, h, url), allowed)
	wantMatch(t, "with the label", run("--label", label, "busybox"), allowed)
	wantMatch(t, "the next at its address", run("busybox"), refused)
	fails(t, h, 125, `use true or false`, "run", "--label", "io.minictl.cloud-metadata=yes", "busybox", "true")

	conf := confFile(t, h, "10-flannel.conflist", fmt.Sprintf(flannelShape, "1.0.0"))
	h.MustMinictl("network", "create", "-d", "cni", "-o", "conf="+conf, "plugged")
	wantMatch(t, "on a plugin's network", run("--network", "plugged", "busybox"), refused)
	wantMatch(t, "there with the label", run("--network", "plugged", "--label", label, "busybox"), allowed)

	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	p := newAppFolder(t, "shop")
	p.write("Dockerfile", "FROM busybox\nLABEL "+label+"\nRUN ("+ask+") >/answer\n")
	p.write("compose.yaml", `
services:
  web: {build: ., init: true, command: [sleep, "600"], container_name: web}
  backup: {image: busybox, init: true, command: [sleep, "600"], container_name: backup, labels: [`+label+`]}
`)
	p.run(h, 0, "minictl deploy")
	wantMatch(t, "a build", h.MustMinictl("exec", "web", "cat", "/answer"), refused)
	wantMatch(t, "a one-off", p.run(h, 0, "minictl compose run --rm backup wget -qO- "+url), allowed)

	h.RestartDaemon()
	wantMatch(t, "a service with the label", h.MustMinictl("exec", "backup", "sh", "-c", ask), allowed)
	wantMatch(t, "a service whose image has it", h.MustMinictl("exec", "web", "sh", "-c", ask), refused)
	doctor, _, _ := h.Minictl("doctor")
	wantMatch(t, "doctor", doctor, `(?s)metadata\s+service.*shop_web.*`+label)
}
