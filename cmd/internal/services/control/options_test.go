package control

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

type specChange func(*swarm.ServiceSpec)

func withOptions(name, options string, changes ...specChange) swarm.ServiceSpec {
	s := web()
	s.Name, s.TaskTemplate.ContainerSpec.Labels = name, map[string]string{api.LabelRunOptions: options}
	for _, change := range changes {
		change(&s)
	}
	return s
}

func onShop(s *swarm.ServiceSpec) {
	s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "shop"}}
}

func twice(s *swarm.ServiceSpec) {
	s.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(2))}
}

func onPort(number uint32) specChange {
	return func(s *swarm.ServiceSpec) {
		s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: number}}}
	}
}

func saysOrPasses(t *testing.T, what string, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("%s: %v, want %q", what, err, text)
	}
}

// resend updates a service with a change to what the API shows of it.
func resend(t *testing.T, c *Control, name string, change specChange) (swarm.Service, error) {
	t.Helper()
	s, err := c.ServiceInspect(t.Context(), name, false)
	if err != nil {
		t.Fatal(err)
	}

	change(&s.Spec)
	if _, err := c.ServiceUpdate(t.Context(), name, s.Version.Index, s.Spec, api.ServiceOptions{}); err != nil {
		return s, err
	}
	return c.ServiceInspect(t.Context(), name, false)
}

func TestOptionsAreChecked(t *testing.T) {
	host := func(fields string) string { return `{"HostConfig": {` + fields + `}}` }
	address := func(a string) string { return `{"Endpoints": {"shop": {"IPAMConfig": {"IPv4Address": "` + a + `"}}}}` }
	local := func(port string) string {
		return host(`"PortBindings": {"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "` + port + `"}]}`)
	}

	const taken = `{"Name": "front", "HostConfig": {"PortBindings": {"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "5432"}]}},
		"Endpoints": {"shop": {"IPAMConfig": {"IPv4Address": "10.0.0.9"}}}}`

	for _, tc := range []struct {
		options, refused string
		change           specChange
	}{
		{options: host(`"Privileged": true, "ShmSize": 1024, "Tmpfs": {"/t": ""}, "Binds": ["/a:/a:ro", "vol:/v"], "CapAdd": []`)},
		{options: host(`"NetworkMode": "service:vpn", "IpcMode": "service:vpn", "VolumesFrom": ["service:vpn:ro"]`)},
		{options: host(`"NetworkMode": "lonely"`), change: onShop},
		{options: address("10.0.0.8"), change: onShop},
		{options: local("5433")},

		{options: `{"Nmae": "db"}`, refused: `unknown field "Nmae"`},
		{options: `{} {}`, refused: "text follows"},
		{options: host(`"AutoRemove": true, "RestartPolicy": {"Name": "always"}`), refused: "HostConfig.RestartPolicy, HostConfig.AutoRemove"},
		{options: host(`"Memory": 8000000`), refused: "HostConfig.Memory"},
		{options: host(`"PublishAllPorts": true`), refused: "HostConfig.PublishAllPorts"},
		{options: `{"Config": {"Image": "other", "Entrypoint": ["sh"]}}`, refused: "Config.Entrypoint, Config.Image"},
		{options: `{"Endpoints": {"shop": {"Aliases": ["a"]}}}`, change: onShop, refused: "Endpoints.shop.Aliases"},
		{options: host(`"StorageOpt": {"size": "1G"}`), refused: "--storage-opt"},
		{options: host(`"DeviceRequests": [{"Driver": "tpu", "Count": -1}]`), refused: "could not select device driver"},
		{options: host(`"DeviceCgroupRules": ["x"]`), refused: "rule"},
		{options: host(`"Binds": ["/a:relative"]`), refused: "must be absolute"},
		{options: host(`"Binds": ["a b:/v"]`), refused: `cannot mount "a b"`},
		{options: host(`"VolumesFrom": ["db:wr"]`), refused: "invalid mode for volumes-from"},

		{options: host(`"NetworkMode": "host"`), refused: "NetworkMode host"},
		{options: host(`"NetworkMode": "shop"`), refused: "list that among its networks"},
		{options: host(`"NetworkMode": "none"`), change: onShop, refused: "on no other network"},
		{options: host(`"NetworkMode": "service:vpn"`), change: onPort(81), refused: "can publish no ports"},
		{options: host(`"PidMode": "service:web"`), refused: "name another service"},
		{options: host(`"PidMode": "service:vpn:ro"`), refused: "name another service"},

		{options: local("x"), refused: `invalid host port "x"`},
		{options: local("80"), refused: "in use by service 'front'"},
		{options: local("81"), change: onPort(81), refused: "publishes port 81/tcp twice"},
		{options: `{}`, change: onPort(5432), refused: "in use by service 'front'"},

		{options: `{"Name": "-"}`, refused: "invalid container name"},
		{options: `{"Name": "db"}`, change: twice, refused: "only one replica"},
		{options: `{"Name": "front"}`, refused: "in use by service front"},
		{options: address("10.0.0.8"), refused: "network shop, which it is not on"},
		{options: address("10.0.0.9"), change: onShop, refused: "in use by service front"},
		{options: address("10.9.0.9"), change: onShop, refused: "no subnet contains"},
		{options: address("fd00::9"), change: onShop, refused: "not of the family"},
	} {
		c := newControl(t)
		front := withOptions("front", taken, onShop, onPort(80))
		if _, err := c.ServiceCreate(t.Context(), front, api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}

		spec := withOptions("web", tc.options)
		if tc.change != nil {
			tc.change(&spec)
		}
		_, err := c.ServiceCreate(t.Context(), spec, api.ServiceOptions{})
		saysOrPasses(t, tc.options, err, tc.refused)

		if _, missing := c.ServiceInspect(t.Context(), "web", false); (err == nil) != (missing == nil) {
			t.Errorf("%s: %v, but then %v", tc.options, err, missing)
		}
	}
}

func TestNamedServiceIsNotScaled(t *testing.T) {
	c := newControl(t)
	_, err := c.ServiceCreate(t.Context(), withOptions("web", `{"Name": "db"}`), api.ServiceOptions{})
	saysOrPasses(t, "create", err, "")

	_, err = resend(t, c, "web", twice)
	saysOrPasses(t, "scale", err, "service web has the container name db, and so can run only one replica")
}

func TestMarkedConfigs(t *testing.T) {
	var archive bytes.Buffer
	zipped := gzip.NewWriter(&archive)
	if err := errors.Join(tar.NewWriter(zipped).Close(), zipped.Close()); err != nil {
		t.Fatal(err)
	}

	for _, tc := range []struct{ label, data, refused string }{
		{api.LabelEmpty, "", ""},
		{api.LabelEmpty, "x", "has data"},
		{"other", "", "must be larger than 0"},
		{api.LabelArchive, archive.String(), ""},
		{api.LabelArchive, "this is just a text", "config site: invalid archive"},
	} {
		c := newControl(t)
		spec := swarm.ConfigSpec{Annotations: swarm.Annotations{Name: "site", Labels: map[string]string{tc.label: "true"}}, Data: []byte(tc.data)}
		_, err := c.Contents().ConfigCreate(t.Context(), spec)
		if saysOrPasses(t, tc.label, err, tc.refused); err != nil {
			continue
		}

		stored, err := c.Contents().ConfigInspect(t.Context(), "site")
		saysOrPasses(t, "inspect", err, "")
		stored.Spec.Labels = nil
		saysOrPasses(t, "without the label", c.Contents().ConfigUpdate(t.Context(), "site", stored.Version.Index, stored.Spec), "cannot change")
	}
}
