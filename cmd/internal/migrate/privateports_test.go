package migrate

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/state"
)

func TestMarkPrivatePorts(t *testing.T) {
	const (
		bindings = `{"5432/tcp":[{"HostPort":"15432"}],"6379/tcp":[{"HostIp":"0.0.0.0","HostPort":"6379"}]}`
		private  = `{"proto":"tcp","hostPort":15432,"containerPort":5432`
		record   = `{"spec":{"name":"db","config":{},"hostConfig":{"PortBindings":` + bindings + `}},"status":{"endpoints":[{"id":"1",` +
			`"ports":[` + private + `},{"proto":"tcp","hostIP":"0.0.0.0","hostPort":6379,"containerPort":6379}]},{"id":"2"}],"pid":7}}`
	)
	h := newTestHost(t)
	h.put(state.Containers, "a", json.RawMessage(record))

	for range 2 {
		if notes := h.run(markPrivatePorts); !strings.Contains(notes, "shown: db (-p 0.0.0.0:15432:5432).") {
			t.Errorf("the notes are %q", notes)
		}
		if got := h.record(state.Containers, "a"); got != strings.Replace(record, private, private+`,"privateOnly":true`, 1) {
			t.Errorf("got %s", got)
		}
	}
}

func TestPortAddressesAreAnnounced(t *testing.T) {
	service := func(stack, name, ports string) string {
		return `{"spec":{"Name":"` + name + `","Labels":{"com.docker.stack.namespace":"` + stack + `"}},` +
			`"endpoint":{"Spec":{"Ports":[` + ports + `]}}}`
	}
	records := map[string]string{
		"service/1": service("", "db", `{"Protocol":"tcp","TargetPort":5432,"PublishedPort":5432}`),
		"service/2": service("mail", "mail_smtp", `{"Protocol":"tcp","TargetPort":25,"PublishedPort":25}`),
		"service/3": service("shop", "shop_web", ``),
	}

	got, notes := migrateRecords(t, announcePortAddresses, records)
	wantTrees(t, got, records)
	if !strings.Contains(notes, "--publish-add: db (0.0.0.0:5432:5432).") || !strings.Contains(notes, "the files of mail have") {
		t.Errorf("the notes are %q", notes)
	}
}
