package control

import (
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The classes that give docker's statuses.
var (
	is400 = errdefs.IsInvalidArgument
	is403 = errdefs.IsPermissionDenied
	is404 = errdefs.IsNotFound
	is409 = errdefs.IsAlreadyExists
	is500 = errdefs.IsUnknown
	is501 = errdefs.IsNotImplemented
)

func ports(list ...swarm.PortConfig) *swarm.EndpointSpec { return &swarm.EndpointSpec{Ports: list} }

// TestCreateRefusals holds docker's words, to the letter, for what cannot be a service.
func TestCreateRefusals(t *testing.T) {
	c := newControl(t)
	taken := web()
	taken.Name = "taken"
	taken.EndpointSpec = ports(swarm.PortConfig{TargetPort: 80, PublishedPort: 80}, swarm.PortConfig{TargetPort: 90, PublishedPort: 90, PublishMode: "host"})
	there, err := c.ServiceCreate(t.Context(), taken, api.ServiceOptions{})
	if err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct {
		change func(*swarm.ServiceSpec)
		status func(error) bool
		text   string
	}{
		{func(s *swarm.ServiceSpec) { s.Name = "TAKEN" }, is409,
			"rpc error: code = AlreadyExists desc = name conflicts with an existing object: service TAKEN already exists"},
		{func(s *swarm.ServiceSpec) { s.Name = "a.b" }, is400, "rpc error: code = InvalidArgument desc = name must be valid as a DNS name component"},
		{func(s *swarm.ServiceSpec) { s.Name = strings.Repeat("a", 64) }, is400, "rpc error: code = InvalidArgument desc = name must be 63 characters or fewer"},
		{func(s *swarm.ServiceSpec) {
			s.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1 << 40))}
		}, is400,
			"rpc error: code = InvalidArgument desc = a service can have 5000 replicas at most, not 1099511627776"},
		{func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec = nil }, is400, "mismatched Runtime and *Spec fields"},
		{func(s *swarm.ServiceSpec) { s.TaskTemplate.Runtime = "x" }, is400, "unsupported runtime"},
		{func(s *swarm.ServiceSpec) { s.TaskTemplate.Runtime = "plugin" }, is501, `runtime type "plugin" is not supported for services; only containers are`},
		{func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = "" }, is400, "rpc error: code = InvalidArgument desc = ContainerSpec: image reference must be provided"},
		{func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = "A B" }, is400, `rpc error: code = InvalidArgument desc = ContainerSpec: "A B" is not a valid repository/tag`},
		{func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Target: "/a", Type: "tmpfs"}, {Target: "/a", Type: "tmpfs"}}
		}, is400, "rpc error: code = InvalidArgument desc = ContainerSpec: duplicate mount point: /a"},
		{func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: "x"}} }, is400, `invalid MountType: "x"`},
		{func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.Healthcheck = &container.HealthConfig{Interval: time.Microsecond}
		}, is400, "rpc error: code = InvalidArgument desc = ContainerSpec: Interval in HealthConfig cannot be less than 1ms"},
		{func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Resources = &swarm.ResourceRequirements{Limits: &swarm.Limit{NanoCPUs: 1}}
		}, is400, "rpc error: code = InvalidArgument desc = invalid cpu value 1e-09: Must be at least 0.001"},
		{func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: 1}}
		}, is400, "rpc error: code = InvalidArgument desc = invalid memory value 1: Must be at least 4MiB"},
		{func(s *swarm.ServiceSpec) { s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: "x"} }, is400, `invalid RestartCondition: "x"`},
		{func(s *swarm.ServiceSpec) {
			s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Delay: new(-time.Second)}
		}, is400, "rpc error: code = InvalidArgument desc = TaskSpec: restart-delay cannot be negative"},
		{func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.role=manager"}}
		}, is500, "rpc error: code = Unknown desc = constraint expected one operator from ==, !="},
		{func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"a b==c"}}
		}, is500,
			"rpc error: code = Unknown desc = key 'a b' is invalid"},
		{func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "nope"}}
		}, is500, "network nope not found"},
		{func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "lonely"}}
		}, is403,
			"The network lonely cannot be used with services. Only networks scoped to the swarm can be used, such as those created with the overlay driver."},
		{func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "ingress"}}
		}, is400, `rpc error: code = InvalidArgument desc = Service cannot be explicitly attached to the ingress network "ingress"`},
		{func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "shop"}, {Target: "own1"}}
		}, is400, "rpc error: code = InvalidArgument desc = service web is on its hosts' own network, and so can be on no other: leave out --network host, or the others"},
		{func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "host"}}
			s.EndpointSpec = ports(swarm.PortConfig{TargetPort: 1})
		}, is400, "rpc error: code = InvalidArgument desc = service web is on its hosts' own network, where it opens its ports itself: leave out --publish"},
		{func(s *swarm.ServiceSpec) {
			s.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}, GlobalJob: &swarm.GlobalJob{}}
		}, is400, "must specify only one service mode"},
		{func(s *swarm.ServiceSpec) {
			s.Mode, s.UpdateConfig = swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}, &swarm.UpdateConfig{}
		}, is400, "rpc error: code = InvalidArgument desc = Jobs may not have an update config"},
		{func(s *swarm.ServiceSpec) { s.UpdateConfig = &swarm.UpdateConfig{Order: "x"} }, is400, "unrecognized update order x"},
		{func(s *swarm.ServiceSpec) { s.UpdateConfig = &swarm.UpdateConfig{FailureAction: "x"} }, is400, "unrecognized update failure action x"},
		{func(s *swarm.ServiceSpec) { s.UpdateConfig = &swarm.UpdateConfig{MaxFailureRatio: 2} }, is400,
			"rpc error: code = InvalidArgument desc = TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1"},
		{func(s *swarm.ServiceSpec) { s.EndpointSpec = &swarm.EndpointSpec{Mode: "x"} }, is400, `invalid resolution mode: "x"`},
		{func(s *swarm.ServiceSpec) {
			s.EndpointSpec = ports(swarm.PortConfig{TargetPort: 1})
			s.EndpointSpec.Mode = "dnsrr"
		}, is400, "rpc error: code = InvalidArgument desc = EndpointSpec: port published with ingress mode can't be used with dnsrr mode"},
		{func(s *swarm.ServiceSpec) {
			s.EndpointSpec = ports(swarm.PortConfig{TargetPort: 1, PublishedPort: 5}, swarm.PortConfig{TargetPort: 2, PublishedPort: 5})
		}, is400, "rpc error: code = InvalidArgument desc = EndpointSpec: duplicate published ports provided"},
		{func(s *swarm.ServiceSpec) {
			s.EndpointSpec = ports(swarm.PortConfig{TargetPort: 8080, PublishedPort: 80})
		}, is400,
			"rpc error: code = InvalidArgument desc = port '80' is already in use by service 'taken' (" + there.ID + ") as an ingress port"},
		{func(s *swarm.ServiceSpec) {
			s.EndpointSpec = ports(swarm.PortConfig{TargetPort: 8080, PublishedPort: 90})
		}, is400,
			"rpc error: code = InvalidArgument desc = port '90' is already in use by service 'taken' (" + there.ID + ") as a host-published port"},
		{func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretID: "x", SecretName: "key", File: &swarm.SecretReferenceFileTarget{Name: "key"}}}
		}, is400, "rpc error: code = InvalidArgument desc = secret not found: key"},
		{func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.Configs = []*swarm.ConfigReference{
				{ConfigID: "x", ConfigName: "a", File: &swarm.ConfigReferenceFileTarget{Name: "a"}}, {ConfigID: "x", ConfigName: "b", File: &swarm.ConfigReferenceFileTarget{Name: "b"}},
			}
		}, is400, "rpc error: code = InvalidArgument desc = configs not found: a, b"},
		{func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{nil} }, is400, "rpc error: code = InvalidArgument desc = malformed secret reference"},
	} {
		s := web()
		tt.change(&s)
		if _, err := c.ServiceCreate(t.Context(), s, api.ServiceOptions{}); err == nil || err.Error() != tt.text || !tt.status(err) {
			t.Errorf("%v\nwant %s", err, tt.text)
		}
	}

	if list, err := reporter(c).ServiceList(t.Context(), nil, false); err != nil || len(list) != 1 {
		t.Errorf("a refused service was made: %v, %v", list, err)
	}
	if held, _, err := c.Store.Range(t.Context(), "address/", true); err != nil || len(held) > 0 {
		t.Errorf("addresses stay taken: %v, %v", held, err)
	}
}

// TestUpdateRefusals does the same for what a service cannot become.
func TestUpdateRefusals(t *testing.T) {
	c := newControl(t)
	created, err := c.ServiceCreate(t.Context(), web(), api.ServiceOptions{})
	if err != nil {
		t.Fatal(err)
	}
	now, err := c.ServiceInspect(t.Context(), "web", false)
	if err != nil {
		t.Fatal(err)
	}
	version := now.Version.Index

	global, renamed := web(), web()
	global.Mode.Global, renamed.Name = &swarm.GlobalService{}, "other"
	for _, tt := range []struct {
		ref     string
		spec    swarm.ServiceSpec
		version uint64
		o       api.ServiceOptions
		status  func(error) bool
		text    string
	}{
		{"nope", web(), version, api.ServiceOptions{}, is404, "service nope not found"},
		{"web", web(), version - 1, api.ServiceOptions{}, is500, "rpc error: code = Unknown desc = update out of sequence"},
		{"web", global, version, api.ServiceOptions{}, is501, "rpc error: code = Unimplemented desc = service mode change is not allowed"},
		{"web", renamed, version, api.ServiceOptions{}, is501, "rpc error: code = Unimplemented desc = renaming services is not supported"},
		{"web", web(), version, api.ServiceOptions{Rollback: "previous"}, is400,
			"rpc error: code = FailedPrecondition desc = service " + created.ID + " does not have a previous spec"},
		{"web", web(), version, api.ServiceOptions{Rollback: "x"}, is500, "unrecognized rollback option x"},
		{"web", web(), version, api.ServiceOptions{RegistryAuthFrom: "x"}, is500, "unsupported registryAuthFrom value"},
	} {
		if _, err := c.ServiceUpdate(t.Context(), tt.ref, tt.version, tt.spec, tt.o); err == nil || err.Error() != tt.text || !tt.status(err) {
			t.Errorf("%v\nwant %s", err, tt.text)
		}
	}
}

// TestObjectRefusals does the same for secrets and configs.
func TestObjectRefusals(t *testing.T) {
	c, ctx := newControl(t), t.Context()
	named := func(name string, size int) (swarm.SecretSpec, swarm.ConfigSpec) {
		a := swarm.Annotations{Name: name}
		return swarm.SecretSpec{Annotations: a, Data: make([]byte, size)}, swarm.ConfigSpec{Annotations: a, Data: make([]byte, size)}
	}
	secret, config := named("key", 511_999)
	secretID, err := c.Contents().SecretCreate(ctx, secret)
	if err != nil {
		t.Fatal(err)
	}

	config.Data = make([]byte, 1_023_999)
	configID, err := c.Contents().ConfigCreate(ctx, config)
	if err != nil {
		t.Fatal(err)
	}

	user := web()
	user.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretID: secretID, SecretName: "key", File: &swarm.SecretReferenceFileTarget{Name: "key"}}}
	user.TaskTemplate.ContainerSpec.Configs = []*swarm.ConfigReference{{ConfigID: configID, ConfigName: "key", File: &swarm.ConfigReferenceFileTarget{Name: "key"}}}
	if _, err := c.ServiceCreate(ctx, user, api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	made := func(name string, size int, of string) error {
		s, f := named(name, size)
		if of == "secret" {
			_, err := c.Contents().SecretCreate(ctx, s)
			return err
		}
		_, err := c.Contents().ConfigCreate(ctx, f)
		return err
	}

	other, _ := named("key", 5)
	_, otherConfig := named("other", 0)
	const badName = "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]"
	for _, tt := range []struct {
		err    error
		status func(error) bool
		text   string
	}{
		{made("Key", 5, "secret"), is409, "AlreadyExists desc = secret Key already exists; " + toReplace("secret", "Key")},
		{made("Key", 5, "config"), is409, "AlreadyExists desc = config Key already exists; " + toReplace("config", "Key")},
		{made("", 5, "secret"), is400, "InvalidArgument desc = name must be provided"},
		{made("-a", 5, "secret"), is400, "InvalidArgument desc = " + badName},
		{made(strings.Repeat("a", 65), 5, "config"), is400, "InvalidArgument desc = " + badName},
		{made("a", 0, "secret"), is400, "InvalidArgument desc = secret data must be larger than 0 and less than 512000 bytes"},
		{made("a", 512_000, "secret"), is400, "InvalidArgument desc = secret data must be larger than 0 and less than 512000 bytes"},
		{made("a", 1_024_000, "config"), is400, "InvalidArgument desc = config data must be larger than 0 and less than 1024000 bytes"},
		{c.Contents().SecretRemove(ctx, "key"), is400, "InvalidArgument desc = secret 'key' is in use by the following service: web; " +
			"to replace its content, run `minictl secret update key FILE`"},
		{c.Contents().ConfigRemove(ctx, configID[:5]), is400, "InvalidArgument desc = config 'key' is in use by the following service: web; " +
			"to replace its content, run `minictl config update key FILE`"},
		{c.Contents().SecretUpdate(ctx, "key", 1, other), is400, "InvalidArgument desc = only updates to Labels are allowed: the content of secret key cannot change this way; " +
			toReplace("secret", "key")},
		{c.Contents().ConfigUpdate(ctx, "key", 1, otherConfig), is400, "InvalidArgument desc = only updates to Labels are allowed: the content of config key cannot change this way; " +
			toReplace("config", "key")},
		{c.Contents().SecretUpdate(ctx, "key", 99, swarm.SecretSpec{Annotations: swarm.Annotations{Name: "key"}}), is500, "Unknown desc = update out of sequence"},
	} {
		if want := "rpc error: code = " + tt.text; tt.err == nil || tt.err.Error() != want || !tt.status(tt.err) {
			t.Errorf("%v\nwant %s", tt.err, want)
		}
	}

	if err := c.Contents().SecretRemove(ctx, "nope"); !is404(err) || err.Error() != "secret nope not found" {
		t.Error(err)
	}

	// A stack that is deployed again sends what is there already.
	s, err := c.Contents().SecretInspect(ctx, "key")
	if err == nil {
		err = c.Contents().SecretUpdate(ctx, "key", s.Version.Index, secret)
	}
	if err != nil {
		t.Errorf("the same secret again: %v", err)
	}

	f, err := c.Contents().ConfigInspect(ctx, "key")
	if err == nil {
		err = c.Contents().ConfigUpdate(ctx, "key", f.Version.Index, config)
	}
	if err != nil {
		t.Errorf("the same config again: %v", err)
	}
}

func TestVolumeNames(t *testing.T) {
	for name, refused := range map[string]bool{"d": true, "/srv/db": true, "db": false, "": false, "db-{{.Task.Slot}}": false} {
		c, spec := newControl(t), web()
		if _, err := c.ServiceCreate(t.Context(), web(), api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}

		spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: name, Target: "/data"}}
		_, updated := c.ServiceUpdate(t.Context(), spec.Name, inspect(t, c, spec.Name).Version.Index, spec, api.ServiceOptions{})
		spec.Name, spec.EndpointSpec = "other", nil
		_, created := c.ServiceCreate(t.Context(), spec, api.ServiceOptions{})

		for _, err := range []error{updated, created} {
			if refused && !is400(err) || !refused && err != nil {
				t.Errorf("volume %q: %v", name, err)
			}
		}
	}
}
