package agent

import (
	"context"
	"encoding/json"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func taskWith(id, options string, desired swarm.TaskState) object.Task {
	spec := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1", Labels: map[string]string{api.LabelRunOptions: options}}}
	return object.Task{ID: id, Service: "s", Name: "web", Node: "host1", Slot: 1, Desired: desired, Spec: spec, Options: object.ParseOptions(spec)}
}

// withEntrypoint is a host whose images have one.
type withEntrypoint struct{ *host }

func (withEntrypoint) ImageInspect(context.Context, string) (img image.InspectResponse, err error) {
	err = json.Unmarshal([]byte(`{"Config": {"Entrypoint": ["init"], "Cmd": ["serve"]}}`), &img)
	return img, err
}

func requestOf(t *testing.T, task object.Task) container.CreateRequest {
	t.Helper()
	a := &Agent{view: object.NewView(), cfg: Config{
		Images: withEntrypoint{}, NetworkName: func(_ context.Context, id string) (string, error) { return strings.TrimSuffix(id, "-id"), nil },
	}}

	req, err := a.request(t.Context(), &task)
	if err != nil {
		t.Fatal(err)
	}
	return req
}

func TestOptionsAddToTheSpec(t *testing.T) {
	task := taskWith("t", `{
		"Config": {"Domainname": "example.test"},
		"HostConfig": {"Privileged": true, "CpuShares": 2, "SecurityOpt": ["apparmor=own"], "MaskedPaths": [], "NetworkMode": "lan",
			"PidMode": "service:db", "VolumesFrom": ["service:db:ro", "plain"], "PortBindings": {"80/tcp": [{"HostIp": "127.0.0.1"}]}},
		"Endpoints": {"shop": {"IPAMConfig": {"IPv4Address": "10.0.0.9"}}, "lan": {"GwPriority": 7}}}`, swarm.TaskStateRunning)
	task.Spec.ContainerSpec.Privileges = &swarm.Privileges{NoNewPrivileges: true}
	task.Spec.Resources = &swarm.ResourceRequirements{Limits: &swarm.Limit{MemoryBytes: 8 << 20}}
	task.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: "shop-id", DriverOpts: map[string]string{"a": "b"}}}
	task.Endpoint.Ports = []api.ServicePort{{PortConfig: swarm.PortConfig{TargetPort: 80, PublishedPort: 81, PublishMode: swarm.PortConfigPublishModeHost}}}
	task.Joined = map[string]object.Joined{"db": {Container: "c1"}}

	req := requestOf(t, task)
	want := &container.HostConfig{
		Privileged: true, Resources: container.Resources{CPUShares: 2, Memory: 8 << 20}, MaskedPaths: []string{},
		SecurityOpt: []string{"no-new-privileges=true", "apparmor=own"}, NetworkMode: "lan", PidMode: "container:c1",
		VolumesFrom:  []string{"c1:ro", "plain"},
		PortBindings: network.PortMap{network.MustParsePort("80/tcp"): {{HostPort: "81"}, {HostIP: netip.MustParseAddr("127.0.0.1")}}},
	}
	if !reflect.DeepEqual(req.HostConfig, want) || req.Domainname != "example.test" || req.Labels[api.LabelRunOptions] != "" {
		t.Errorf("%+v\n%+v", req.HostConfig, req.Config)
	}

	endpoints := map[string]*network.EndpointSettings{
		"lan":     {GwPriority: 7},
		"shop-id": {DriverOpts: map[string]string{"a": "b"}, IPAMConfig: &network.EndpointIPAMConfig{IPv4Address: netip.MustParseAddr("10.0.0.9")}},
	}
	if !reflect.DeepEqual(req.NetworkingConfig.EndpointsConfig, endpoints) {
		t.Errorf("%+v", req.NetworkingConfig.EndpointsConfig)
	}
}

// passes fails unless set copies each of the named fields to the field of the same name.
func passes[T any](t *testing.T, set func(to, from *T), names string) {
	t.Helper()
	for name := range strings.FieldsSeq(names) {
		var to, from T
		v := reflect.ValueOf(&from).Elem().FieldByName(name)
		switch kind := v.Type(); v.Kind() {
		case reflect.Bool:
			v.SetBool(true)
		case reflect.Pointer:
			v.Set(reflect.New(kind.Elem()))
		case reflect.Slice:
			v.Set(reflect.MakeSlice(kind, 1, 1))
		case reflect.Map:
			v.Set(reflect.MakeMap(kind))
			v.SetMapIndex(reflect.Zero(kind.Key()), reflect.Zero(kind.Elem()))
		default:
			v.Set(reflect.ValueOf(65).Convert(kind))
		}

		if refused := apply(set, &to, &from, ""); len(refused) > 0 || reflect.ValueOf(to).FieldByName(name).IsZero() {
			t.Errorf("%s does not pass: %v", name, refused)
		}
	}
}

func TestFieldsThatOptionsMaySet(t *testing.T) {
	passes(t, setConfig, "Domainname ExposedPorts Entrypoint Cmd")
	passes(t, setEndpoint, "IPAMConfig MacAddress GwPriority Links")
	passes(t, setHost, `Privileged SecurityOpt MaskedPaths ReadonlyPaths Umask Runtime Annotations StorageOpt CgroupParent Cgroup
		Devices DeviceCgroupRules DeviceRequests Binds Tmpfs ShmSize VolumesFrom VolumeDriver
		NetworkMode PortBindings PidMode IpcMode UTSMode CgroupnsMode UsernsMode
		CPUShares CPUPeriod CPUQuota CPURealtimePeriod CPURealtimeRuntime CPUCount CPUPercent CpusetCpus CpusetMems
		MemoryReservation MemorySwap OomKillDisable IOMaximumIOps IOMaximumBandwidth
		BlkioWeight BlkioWeightDevice BlkioDeviceReadBps BlkioDeviceWriteBps BlkioDeviceReadIOps BlkioDeviceWriteIOps`)
}

func TestClearedCommand(t *testing.T) {
	for config, entrypoint := range map[string][]string{
		`{"Entrypoint": [""]}`: {""}, `{"Cmd": [""]}`: {"init"}, `{"Entrypoint": [], "Cmd": [""]}`: {""}, `{}`: nil,
	} {
		req := requestOf(t, taskWith("t", `{"Config": `+config+`}`, swarm.TaskStateRunning))
		if !slices.Equal(req.Entrypoint, entrypoint) || len(req.Cmd) > 0 {
			t.Errorf("%s: entrypoint %q, command %q", config, req.Entrypoint, req.Cmd)
		}
	}
}

func TestPortOnOneAddressIsAwaitedButNotShown(t *testing.T) {
	task := taskWith("t", `{"HostConfig": {"PortBindings": {"80/tcp": [{"HostIp": "127.0.0.1"}, {"HostPort": "82"}]}}}`, swarm.TaskStateRunning)
	open := network.PortMap{network.MustParsePort("80/tcp"): {
		{HostIP: netip.MustParseAddr("127.0.0.1"), HostPort: "32768"}, {HostIP: netip.IPv4Unspecified(), HostPort: "82"},
	}}

	if shown := published(withoutPrivate(open, &task)); len(shown) != 1 || shown[0].PublishedPort != 82 {
		t.Errorf("shows %+v", shown)
	}
	if other := (map[port]bool{{network.TCP, 9}: true}); !reachable(&task) || listens(other, awaited(&task)) {
		t.Error("it is ready before it listens")
	}
}

// The name passes from replica to replica, also over a restart of the daemon, and never from a user's container.
func TestChosenName(t *testing.T) {
	const named = `{"Name": "db"}`
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.put(object.KeyTask+"t", taskWith("t", named, swarm.TaskStateRunning))
		r.is(swarm.TaskStateRunning, "create "+it, "rename "+it+" db", "start "+it, "serve "+it)

		r.put(object.KeyTask+"u", taskWith("u", named, swarm.TaskStateReady))
		r.is(swarm.TaskStateRunning, "create web.1.u")

		r.put(object.KeyTask+"t", taskWith("t", named, swarm.TaskStateShutdown))
		r.put(object.KeyTask+"u", taskWith("u", named, swarm.TaskStateRunning))
		r.is(swarm.TaskStateShutdown, "withdraw "+it, "stop "+it, "rename "+it+" "+it, "rename web.1.u db", "start web.1.u", "serve web.1.u")

		r.end()
		if _, err := r.store.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: object.KeyTask + "u", Delete: true}}}); err != nil {
			t.Fatal(err)
		}
		r.begin()
		r.is(swarm.TaskStateShutdown, "withdraw web.1.u", "stop web.1.u", "remove web.1.u")
	})

	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.mu.Lock()
		r.containers["db"] = &container.InspectResponse{ID: "db", Name: "/db", Config: &container.Config{}, State: &container.State{}}
		r.mu.Unlock()

		r.put(object.KeyTask+"t", taskWith("t", named, swarm.TaskStateRunning))
		if st := r.is(swarm.TaskStateRejected); !strings.Contains(st.Err, "minictl --node host1 rm -f db") {
			t.Errorf("because %q", st.Err)
		}
	})
}

// The task list tells when a container has started, although it is not ready.
func TestStartIsReportedBeforeHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.task(swarm.TaskStateReady)
		r.is(swarm.TaskStateReady, "create "+it)

		r.mu.Lock()
		r.containers[it].State.Health, r.pid = &container.Health{Status: container.Starting}, 42
		r.mu.Unlock()

		r.task(swarm.TaskStateRunning)
		if st := r.is(swarm.TaskStateStarting, "start "+it); st.PID != 42 {
			t.Errorf("%+v", st)
		}
	})
}

// A task's options are parsed once, and serve each attempt to create its container.
func TestRequestLeavesTheOptionsAlone(t *testing.T) {
	const label = `{"Config": {"ExposedPorts": {"80/tcp": {}}}, "HostConfig": {"VolumesFrom": ["service:db"]}}`
	task := taskWith("t", label, swarm.TaskStateRunning)
	task.Joined = map[string]object.Joined{"db": {Container: "c1"}}

	clear(requestOf(t, task).ExposedPorts) // the engine adds the image's
	if !reflect.DeepEqual(task.Options, object.ParseOptions(task.Spec)) {
		t.Errorf("%+v, %+v", task.Options.Run.Config, task.Options.Run.HostConfig)
	}
}
