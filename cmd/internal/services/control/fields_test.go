package control

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/agent"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/testing/fields"
)

// A field of a service has an effect if it changes the container or the endpoint. Package oci follows the container's fields.
func TestEveryField(t *testing.T) {
	const (
		planner   = "cmd/internal/services/orchestrate:"
		scheduler = "cmd/internal/services/schedule:"
		files     = "cmd/internal/services/files:"
		memory    = `{"Limits": {"MemoryBytes": 8000000}}`
	)

	rules := fields.Rules{
		"PluginSpec":            {Warned: "PluginSpec"},
		"NetworkAttachmentSpec": {Warned: "NetworkAttachmentSpec"},
		"TaskTemplate.Runtime":  {Value: `"plugin"`, Refused: `runtime type "plugin"`},
		"LogDriver.Name":        {Value: `"fluentd"`, Refused: "--log-driver fluentd"},

		"Dir":              {Value: `"/srv"`},
		"StopSignal":       {Value: `"INT"`},
		"Healthcheck.Test": {Value: `["NONE"]`},
		"Hosts":            {Warned: "Hosts"},
		"Isolation":        {Refused: "--isolation"},
		"CapabilityAdd":    {Value: `["NET_ADMN"]`, Refused: "NET_ADMN"},
		"CapabilityDrop":   {Value: `["mknod"]`},
		"Sysctls":          {Value: `{"vm.max_map_count": "262144"}`, Warned: "vm.max_map_count"},
		"Ulimits":          {With: `{"Ulimits": [{"Name": "nofile", "Hard": 9}]}`},
		"Ulimits.Name":     {Value: `"nproc"`},

		"CredentialSpec.Config":   {Refused: "CredentialSpec"},
		"CredentialSpec.File":     {Warned: "--credential-spec"},
		"CredentialSpec.Registry": {Warned: "--credential-spec"},
		"SELinuxContext.User":     {Refused: "label=user"},
		"SELinuxContext.Role":     {Refused: "label=role"},
		"SELinuxContext.Type":     {Refused: "label=type"},
		"SELinuxContext.Level":    {Refused: "label=level"},
		"Seccomp.Mode":            {Warned: "Seccomp.Mode"},
		"Seccomp.Profile":         {Warned: "Seccomp.Profile"},
		"AppArmor.Mode":           {Warned: "AppArmor.Mode"},

		"Mounts":               {With: `{"Mounts": [{"Type": "volume", "Source": "data", "Target": "/data"}]}`},
		"Mounts.Type":          {Value: `"cluster"`, Refused: "type cluster"},
		"BindOptions":          {With: `{"Type": "bind", "Source": "/srv", "ReadOnly": true}`},
		"Propagation":          {Value: `"rslave"`},
		"DriverConfig.Name":    {Warned: "volume-driver"},
		"TmpfsOptions":         {With: `{"Type": "tmpfs", "Source": ""}`},
		"TmpfsOptions.Options": {Value: `[["exec"]]`},
		"ImageOptions":         {Refused: "ImageOptions"},
		"ClusterOptions":       {Refused: "ClusterOptions"},

		"File.Name":       {Tested: files + "Name:"},
		"File.UID":        {Tested: files + "UID:"},
		"File.GID":        {Tested: files + "GID:"},
		"File.Mode":       {Tested: files + "Mode:"},
		"SecretID":        {Tested: files + "SecretID"},
		"SecretName":      {Tested: files + "SecretName"},
		"ConfigID":        {Tested: files + "ConfigID"},
		"ConfigName":      {Tested: files + "ConfigName"},
		"Configs.Runtime": {With: `{"ConfigID": "c1", "ConfigName": "conf"}`, Warned: "Runtime target"},

		"Limits.NanoCPUs":          {Value: "500000000"},
		"Limits.MemoryBytes":       {Value: "8000000"},
		"SwapBytes":                {With: memory},
		"Reservations.NanoCPUs":    {Tested: scheduler + "NanoCPUs"},
		"Reservations.MemoryBytes": {Tested: scheduler + "MemoryBytes"},
		"GenericResources":         {Warned: "--generic-resource"},
		"Constraints":              {Tested: scheduler + "TestConstraints"},
		"SpreadDescriptor":         {With: `{"SpreadDescriptor": "node.labels.rack"}`, Warned: "--placement-pref"},
		"MaxReplicas":              {Tested: scheduler + "MaxReplicas"},
		"Platforms.Architecture":   {Tested: scheduler + "Architecture"},
		"Platforms.OS":             {Tested: scheduler + "OS:"},

		"Networks":          {With: `{"Networks": [{"Target": "shop"}]}`},
		"Networks.Target":   {Value: `"back"`},
		"Aliases":           {With: `{"Target": "host"}`, Warned: "aliases"},
		"EndpointSpec.Mode": {Value: `"dnsrr"`},
		"Ports":             {With: `{"Ports": [{"TargetPort": 80, "PublishedPort": 80}]}`},
		"Protocol":          {Value: `"udp"`},
		"PublishMode":       {Value: `"host"`},
	}
	for _, name := range strings.Fields(`Condition Delay MaxAttempts Window ForceUpdate Replicas Global MaxConcurrent TotalCompletions
		GlobalJob Parallelism FailureAction Monitor MaxFailureRatio Order`) {
		rules[name] = fields.Rule{Tested: planner + name}
	}

	const base = `{"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "shop:1"}}}`
	fields.Walk(t, base, rules, func(spec *swarm.ServiceSpec) fields.Outcome {
		c := newControl(t)
		put(t, c, object.KeyConfig+"c1", object.Config{ID: "c1", Spec: swarm.ConfigSpec{Annotations: swarm.Annotations{Name: "conf"}}})
		put(t, c, object.KeyConfigData+"c1", "data")

		r, err := c.ServiceCreate(t.Context(), *spec, api.ServiceOptions{})
		if err != nil {
			return fields.Outcome{Err: err}
		}
		s, err := c.ServiceInspect(t.Context(), r.ID, false)
		effect := []any{s.Spec.Annotations, s.Endpoint.Spec.Mode, s.Endpoint.Ports, agent.Preview(s.Spec.TaskTemplate)}
		return fields.Outcome{Err: err, Warnings: r.Warnings, Effect: effect}
	})
}

func TestNamespacedSysctls(t *testing.T) {
	for name, want := range map[string]bool{
		"net.core.somaxconn": true, "net/ipv4/ip_forward": true, "kernel.shmmax": true, "fs.file-max": false, "kernel.pid_max": false,
	} {
		if got := namespaced(name); got != want {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
}

func TestMountIsABindByDefault(t *testing.T) {
	c, spec := newControl(t), web()
	spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Source: "/srv", Target: "/srv"}}
	if _, err := c.ServiceCreate(t.Context(), spec, api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	s, err := c.ServiceInspect(t.Context(), "web", false)
	if err != nil || s.Spec.TaskTemplate.ContainerSpec.Mounts[0].Type != mount.TypeBind {
		t.Errorf("%+v, %v", s.Spec.TaskTemplate.ContainerSpec, err)
	}
}

func TestPortsThatStayClosed(t *testing.T) {
	for on, closed := range map[string]bool{"": false, "shop": true, "shop back": false, "back lan": true} {
		c, spec := newControl(t), web()
		h, lan := c.Cluster.(*hosts), aNetwork("lan1", "lan", true)
		lan.Global, lan.PerHost, lan.DriverState.Name = false, true, "macvlan"
		h.networks = append(h.networks, lan)
		h.networks[0].Spec.Internal = true

		spec.EndpointSpec = ports(swarm.PortConfig{TargetPort: 80, PublishedPort: 8300})
		for name := range strings.FieldsSeq(on) {
			spec.TaskTemplate.Networks = append(spec.TaskTemplate.Networks, swarm.NetworkAttachmentConfig{Target: name})
		}

		r, err := c.ServiceCreate(t.Context(), spec, api.ServiceOptions{})
		if err != nil || strings.Contains(strings.Join(r.Warnings, "\n"), "ports stay closed") != closed {
			t.Errorf("on %q: %q, %v", on, r.Warnings, err)
		}
	}
}

// An update to what no host can run is refused. A service that was stored with such a spec can still be scaled.
func TestUpdateToWhatNoHostRuns(t *testing.T) {
	c, spec := newControl(t), web()
	spec.TaskTemplate.LogDriver = &swarm.Driver{Name: "fluentd"}
	if err := normalise(&spec); err != nil {
		t.Fatal(err)
	}
	put(t, c, object.KeyService+"s1", &object.Service{ID: "s1", Spec: spec, Version: 1})

	update := func() error {
		s, err := c.ServiceInspect(t.Context(), "web", false)
		if err == nil {
			_, err = c.ServiceUpdate(t.Context(), "web", s.Version.Index, spec, api.ServiceOptions{})
		}
		return err
	}
	spec.Mode.Replicated.Replicas = new(uint64(0))
	if err := update(); err != nil {
		t.Errorf("scale: %v", err)
	}

	spec.TaskTemplate.LogDriver.Name = "gelf"
	if err := update(); !is501(err) {
		t.Errorf("update: %v", err)
	}
}
