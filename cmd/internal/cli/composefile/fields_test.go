package composefile

import (
	"errors"
	"reflect"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/cli/build"
	"github.com/minictl/minictl/cmd/internal/services/agent"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/testing/fields"
)

// model is one of everything that a project has. fields.Walk does not enter maps, so their values stand here.
type model struct {
	Service    types.ServiceConfig
	Dependency types.ServiceDependency
	Attachment types.ServiceNetworkConfig
	Ulimit     types.UlimitsConfig
	Network    types.NetworkConfig
	Volume     types.VolumeConfig
	Secret     types.FileObjectConfig
}

// Every key of compose changes the application, is refused by name, or is known to be harmless.
func TestEveryKey(t *testing.T) {
	const (
		here    = "cmd/internal/cli/composefile:"
		loader  = "the loader has applied it"
		idle    = "it has none in compose either, and a note says so"
		unknown = "the loader's schema refuses it"
	)
	value := func(json string) fields.Rule { return fields.Rule{Value: json} }
	refused := func(key string) fields.Rule { return fields.Rule{Refused: key} }
	bind := `{"type": "bind", "source": "/srv", "read_only": true}`

	rules := fields.Rules{
		"Extensions":   {Inert: "x- keys are the user's own"},
		"CustomLabels": {Inert: "no file has them"},
		"Develop":      {Inert: "it is for compose watch"},
		"Attach":       {Inert: "it is for the logs of compose up"},
		"Attachable":   {Inert: "every overlay is"},
		"AppProtocol":  {Inert: "it only documents the port"},
		"Consistency":  {Inert: "it is for Docker Desktop"},
		"SELinux":      {Inert: "containers have no SELinux labels"},
		"Service.Name": {Inert: loader}, "Profiles": {Inert: loader}, "Extends": {Inert: loader},
		"Net": {Inert: unknown}, "LogDriver": {Inert: unknown}, "LogOpt": {Inert: unknown}, "VolumeDriver": {Inert: unknown},
		"WorkloadSpec.Dockerfile": {Inert: unknown},
		"Build.Secrets.UID":       {Inert: "the Dockerfile's mount says that"},
		"Build.Secrets.GID":       {Inert: "the Dockerfile's mount says that"},
		"Build.Secrets.Mode":      {Inert: "the Dockerfile's mount says that"},

		"EnvFiles": {Tested: here + "format: raw"}, "LabelFiles": {Tested: here + "label_file"}, "Links": {Tested: here + "links:"},
		"DependsOn": {Tested: here + "depends_on"}, "ContainerSpec.Networks": {Tested: here + "networks:"},
		"ContainerSpec.Ulimits": {Tested: here + "ulimits:"}, "Secret.File": {Tested: here + "{file: key}"},
		"Secret.Environment": {Tested: here + "{environment: PW}"}, "Priority": {Tested: here + "priority:"},
		"Volumes.Type": {Value: `"image"`, Refused: "type image"}, "Volumes.Image": {Inert: "its type is refused"},

		"Provider": refused("provider"), "Models": refused("models"), "Gpus": {Tested: "cmd/internal/cli/composefile:TestDevices"}, "UseAPISocket": refused("use_api_socket"),
		"PreStart": {Tested: "cmd/internal/cli/composefile:pre_start:"}, "PostStart": value(`[{"command": ["a"]}]`), "PreStop": value(`[{"command": ["a"]}]`),
		"CPUCount": {Inert: idle}, "CPUPercent": {Inert: idle}, "CredentialSpec": {Inert: idle},
		"CPURTPeriod": refused("cpu_rt_period"), "CPURTRuntime": refused("cpu_rt_runtime"), "StorageOpt": refused("storage_opt"),
		"Isolation": refused("isolation"), "Limits.Devices": {Inert: idle}, "Reservations.Devices": {Tested: "cmd/internal/cli/composefile:TestDevices"},
		"GenericResources": refused("generic_resources"), "Reservations.Pids": {Inert: idle}, "Volume.Driver": refused("driver"),
		"Secret.Driver": refused("driver"), "Secret.DriverOpts": refused("driver"), "ExternalLinks": value(`["a:b"]`),

		"Service.Restart": value(`"always"`), "Deploy.Mode": value(`"global"`), "EndpointMode": value(`"dnsrr"`),
		"RestartPolicy.Condition": value(`"none"`), "FailureAction": value(`"pause"`), "Order": value(`"start-first"`),
		"MaxFailureRatio": value("0.5"), "Constraints": value(`["a.b==c"]`), "PullRefreshAfter": {With: `{"pull_policy": "refresh"}`},
		"MemLimit": value("67108864"), "MemReservation": value("67108864"), "MemoryBytes": value("67108864"),
		"MemSwapLimit": {With: `{"mem_limit": 67108864}`, Value: "-1"}, "CPUPeriod": value("1000"), "CPUQuota": value("1000"),
		"Cgroup": value(`"host"`), "Ipc": value(`"host"`), "Pid": value(`"host"`), "Uts": value(`"host"`), "UserNSMode": value(`"host"`),
		"Runtime": value(`"crun"`), "StopSignal": value(`"SIGINT"`), "WorkingDir": value(`"/srv"`), "Tmpfs": value(`["/run"]`),
		"SecurityOpt": value(`["no-new-privileges"]`), "CapAdd": value(`["NET_ADMIN"]`), "CapDrop": value(`["ALL"]`),
		"Logging.Driver": value(`"local"`), "Logging.Options": value(`{"max-size": "1m"}`),
		"Test": value(`["CMD", "true"]`), "Permissions": value(`"r"`), "DeviceCgroupRules": value(`["c 1:3 r"]`),
		"Interval": value(`"1s"`), "Timeout": value(`"1s"`), "StartPeriod": value(`"1s"`), "StartInterval": value(`"1s"`),
		"ContainerSpec.Devices": {With: `{"devices": [{"source": "/dev/a"}]}`}, "Devices.Source": value(`"/dev/b"`),
		"DNS": value(`["192.0.2.1"]`), "ExtraHosts": value(`{"a": ["192.0.2.1"]}`), "Expose": value(`["80"]`),
		"MacAddress": value(`"02:42:00:00:00:01"`), "Ipv4Address": value(`"10.0.0.2"`), "Ipv6Address": value(`"fd00::2"`),
		"LinkLocalIPs": value(`["169.254.0.2"]`), "UseServiceNameAlias": value("false"),
		"Subnet": value(`"10.0.0.0/24"`), "IPRange": value(`"10.0.0.0/25"`), "Gateway": value(`"10.0.0.1"`),
		"AuxiliaryAddresses": value(`{"a": "10.0.0.9"}`),
		"Ports":              {With: `{"ports": [{"target": 80}]}`}, "Ports.Mode": value(`"host"`), "HostIP": value(`"127.0.0.1"`),
		"Published": value(`"81"`), "Protocol": value(`"udp"`),
		"Volumes.Source": value(`""`), "Bind": {With: bind}, "Propagation": value(`"rslave"`), "Recursive": value(`"disabled"`),
		"Volumes.Tmpfs": {With: `{"type": "tmpfs"}`}, "Volume.DriverOpts": value(`{"type": "tmpfs", "device": "tmpfs"}`),
		"UID": value(`"7"`), "GID": value(`"7"`), "TemplateDriver": value(`"golang"`),
		"Build.Secrets": {With: `{"secrets": [{"source": "token"}]}`}, "Build.Secrets.Source": {Value: `"gone"`, Refused: "build.secrets"},
		"Soft":          {With: `{"hard": 9}`},
		"Build.Network": value(`"host"`), "Entitlements": value(`["network.host"]`), "Build.Ulimits": value(`{"core": {"soft": 1, "hard": 1}}`),
		"Provenance": refused("provenance"), "SBOM": refused("sbom"), "Build.Privileged": refused("privileged"),
		"Build.Args": value(`{"A": "1"}`), "Network.Driver": value(`"macvlan"`),
	}

	fields.Walk(t, `{
		"Service": {"image": "app", "volumes": [{"type": "volume", "source": "v", "target": "/v"}], "secrets": [{"source": "s"}]},
		"Network": {"name": "net"}, "Volume": {"name": "vol"}, "Secret": {"name": "secret"}
	}`, rules, func(m *model) fields.Outcome {
		s := m.Service
		s.Name, s.DependsOn = "web", types.DependsOnConfig{"db": m.Dependency}
		s.Networks, s.Ulimits = map[string]*types.ServiceNetworkConfig{"n": &m.Attachment}, map[string]*types.UlimitsConfig{"core": &m.Ulimit}
		if s.NetworkMode != "" {
			s.Networks = nil
		}

		p := &Project{Name: "shop", files: []types.ConfigFile{{}}, model: &types.Project{
			Services: types.Services{"web": s, "db": {Name: "db", ContainerSpec: types.ContainerSpec{Image: "db"}}},
			Networks: types.Networks{"n": m.Network}, Volumes: types.Volumes{"v": m.Volume},
			Secrets: types.Secrets{"s": types.SecretConfig(m.Secret), "token": {File: "/token"}},
		}}
		app, err := p.Application(afar)
		if err != nil {
			return fields.Outcome{Err: err}
		}

		// The daemon and minictl build must take what the translation makes.
		spec := serviceOf(t, app, "web").Spec.TaskTemplate
		err = agent.Check(spec, object.ParseOptions(spec), map[string]string{m.Network.Name: m.Network.Name})
		for _, b := range app.Builds {
			err = errors.Join(err, build.NewCommand(nil).ParseFlags(b.Args))
		}
		return fields.Outcome{Err: err, Effect: []any{app.Services, app.Builds, app.Networks, len(app.Volumes), app.Secrets, app.Configs}}
	})
}

func TestEveryTopLevelKey(t *testing.T) {
	if n := reflect.TypeFor[types.Project]().NumField(); n != 15 {
		t.Errorf("a project has %d fields now: translate or refuse the new ones", n)
	}

}
