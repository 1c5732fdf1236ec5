package composefile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/blkiodev"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	rules "github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/textfile"
)

// runOptions describe the container as docker run would be asked for it. What Swarm's spec can say moves there at the end.
type runOptions struct {
	config    container.Config
	host      container.HostConfig
	endpoints map[string]*network.EndpointSettings
	report    reporter
}

// set applies one key to the container. If every host would reject the result, it undoes the change and refuses the key.
func (o *runOptions) set(key string, apply func()) {
	config, host := o.config, o.host
	apply()

	if err := rules.Validate(&o.config, &o.host); err != nil {
		o.config, o.host = config, host
		o.report.refuse(key, "%s", apierror.Sentence(err))
	}
}

func (o *runOptions) expose(p network.Port) {
	if o.config.ExposedPorts == nil {
		o.config.ExposedPorts = network.PortSet{}
	}
	o.config.ExposedPorts[p] = struct{}{}
}

// containerTranslator translates the process of a service, with its limits, privileges and devices.
type containerTranslator struct {
	given   *types.ServiceConfig
	project *Project

	spec   *swarm.ServiceSpec
	run    *runOptions
	needs  *hostNeeds
	app    *Application
	report reporter
}

// setProcess translates what the container runs, and how it is watched and stopped.
func (tr *containerTranslator) setProcess() {
	c, h, spec := &tr.run.config, &tr.run.host, containerSpec(tr.spec)
	spec.Command, spec.Args, spec.User, spec.Groups = tr.given.Entrypoint, tr.given.Command, tr.given.User, tr.given.GroupAdd
	spec.TTY, spec.OpenStdin, spec.Init = tr.given.Tty, tr.given.StdinOpen, tr.given.Init
	spec.StopGracePeriod = (*time.Duration)(tr.given.StopGracePeriod)
	if tr.given.Entrypoint != nil && len(tr.given.Entrypoint) == 0 {
		spec.Command, c.Entrypoint = nil, []string{} // unlike [""], this keeps the image's command
	}

	tr.run.set("environment", func() { c.Env = environmentOf(tr.given) })
	tr.run.set("working_dir", func() { c.WorkingDir = tr.given.WorkingDir })
	tr.run.set("hostname", func() { c.Hostname, c.Domainname = tr.given.Hostname, tr.given.DomainName })
	tr.run.set("stop_signal", func() { c.StopSignal = tr.given.StopSignal })
	tr.run.set("healthcheck", func() { c.Healthcheck = healthcheck(tr.given.HealthCheck) })
	tr.run.set("annotations", func() { h.Annotations = tr.given.Annotations })
	tr.run.set("umask", func() { h.Umask = tr.given.Umask })
	tr.run.set("logging", func() {
		h.LogConfig = container.LogConfig{Type: value(tr.given.Logging).Driver, Config: value(tr.given.Logging).Options}
	})

	if tr.given.ContainerName != "" {
		if !rules.ValidName(tr.given.ContainerName) {
			tr.report.refuse("container_name", "%q is not a valid name for a container: use letters, digits and _.-", tr.given.ContainerName)
		}
		if isGlobal(tr.spec) {
			tr.report.refuse("container_name", "a global service has a container on each host, and they cannot share a name: leave it out")
		}
	}
}

// environmentOf returns the variables. One without a value removes the image's.
func environmentOf(given *types.ServiceConfig) (env []string) {
	for name, v := range sorted(given.Environment) {
		if v != nil {
			name += "=" + *v
		}
		env = append(env, name)
	}
	return env
}

func healthcheck(h *types.HealthCheckConfig) *container.HealthConfig {
	switch {
	case h == nil:
		return nil
	case h.Disable:
		return &container.HealthConfig{Test: []string{"NONE"}}
	}

	return &container.HealthConfig{
		Test: h.Test, Retries: int(value(h.Retries)), Interval: time.Duration(value(h.Interval)), Timeout: time.Duration(value(h.Timeout)),
		StartPeriod: time.Duration(value(h.StartPeriod)), StartInterval: time.Duration(value(h.StartInterval)),
	}
}

// setLimits translates what the container may use, and what it reserves.
func (tr *containerTranslator) setLimits() {
	h := &tr.run.host
	limits, reserved := value(value(tr.given.Deploy).Resources.Limits), value(value(tr.given.Deploy).Resources.Reservations)

	tr.run.set("mem_limit", func() { h.Memory = int64(tr.given.MemLimit) })
	tr.run.set("cpus", func() { h.NanoCPUs = int64(tr.given.CPUS * 1e9) })
	tr.run.set("deploy.resources.limits", func() {
		h.Memory, h.NanoCPUs = cmp.Or(int64(limits.MemoryBytes), h.Memory), cmp.Or(int64(limits.NanoCPUs*1e9), h.NanoCPUs)
	})
	if pids := cmp.Or(limits.Pids, tr.given.PidsLimit); pids > 0 {
		h.PidsLimit = &pids
	}

	tr.run.set("memswap_limit", func() { h.MemorySwap = int64(tr.given.MemSwapLimit) })
	if tr.given.MemSwappiness != 0 {
		tr.run.set("mem_swappiness", func() { h.MemorySwappiness = new(int64(tr.given.MemSwappiness)) })
	}
	if tr.given.OomKillDisable {
		h.OomKillDisable = new(true)
	}

	// To compose, reserved memory is a soft limit. Under deploy, it also decides which hosts have room.
	tr.run.set("mem_reservation", func() { h.MemoryReservation = int64(tr.given.MemReservation) })
	tr.run.set("deploy.resources.reservations", func() { h.MemoryReservation = cmp.Or(int64(reserved.MemoryBytes), h.MemoryReservation) })
	tr.spec.TaskTemplate.Resources = &swarm.ResourceRequirements{}
	if r := (swarm.Resources{NanoCPUs: int64(reserved.NanoCPUs * 1e9), MemoryBytes: int64(reserved.MemoryBytes)}); r.NanoCPUs+r.MemoryBytes > 0 {
		tr.spec.TaskTemplate.Resources.Reservations = &r
	}

	tr.run.set("cpu_shares", func() { h.CPUShares = tr.given.CPUShares })
	tr.run.set("cpu_period", func() { h.CPUPeriod = tr.given.CPUPeriod })
	tr.run.set("cpu_quota", func() { h.CPUQuota = tr.given.CPUQuota })
	tr.run.set("cpuset", func() { h.CpusetCpus = tr.given.CPUSet })
	tr.run.set("cgroup_parent", func() { h.CgroupParent = tr.given.CgroupParent })
	tr.run.set("oom_score_adj", func() { h.OomScoreAdj = int(tr.given.OomScoreAdj) })
	tr.run.set("shm_size", func() { h.ShmSize = int64(tr.given.ShmSize) })
	tr.run.set("ulimits", func() { h.Ulimits = ulimits(tr.given.Ulimits) })
	tr.run.set("blkio_config", tr.setBlockIO)
}

func ulimits(given map[string]*types.UlimitsConfig) (out []*container.Ulimit) {
	for name, u := range sorted(given) {
		out = append(out, &container.Ulimit{Name: name, Soft: int64(cmp.Or(u.Soft, u.Single)), Hard: int64(cmp.Or(u.Hard, u.Single))})
	}
	return out
}

func (tr *containerTranslator) setBlockIO() {
	h, b := &tr.run.host, value(tr.given.BlkioConfig)
	throttles := func(given []types.ThrottleDevice) (out []*blkiodev.ThrottleDevice) {
		for _, d := range given {
			tr.needs.need(true, "it limits "+d.Path)
			out = append(out, &blkiodev.ThrottleDevice{Path: d.Path, Rate: uint64(d.Rate)})
		}
		return out
	}

	h.BlkioWeight = b.Weight
	h.BlkioDeviceReadBps, h.BlkioDeviceWriteBps = throttles(b.DeviceReadBps), throttles(b.DeviceWriteBps)
	h.BlkioDeviceReadIOps, h.BlkioDeviceWriteIOps = throttles(b.DeviceReadIOps), throttles(b.DeviceWriteIOps)
	for _, d := range b.WeightDevice {
		tr.needs.need(true, "it limits "+d.Path)
		h.BlkioWeightDevice = append(h.BlkioWeightDevice, &blkiodev.WeightDevice{Path: d.Path, Weight: d.Weight})
	}
}

// setPrivileges translates what the container may do to its host.
func (tr *containerTranslator) setPrivileges() {
	h, spec := &tr.run.host, containerSpec(tr.spec)
	spec.CapabilityAdd, spec.CapabilityDrop, spec.Sysctls, spec.ReadOnly = tr.given.CapAdd, tr.given.CapDrop, tr.given.Sysctls, tr.given.ReadOnly
	h.Privileged, h.DeviceCgroupRules = tr.given.Privileged, tr.given.DeviceCgroupRules

	for _, option := range tr.given.SecurityOpt {
		tr.run.set("security_opt", func() { tr.addSecurityOption(option) })
	}
}

// addSecurityOption does the client's part of --security-opt.
func (tr *containerTranslator) addSecurityOption(option string) {
	if !strings.Contains(option, "=") {
		option = strings.Replace(option, ":", "=", 1)
	}

	switch kind, arg, _ := strings.Cut(option, "="); {
	case option == "systempaths=unconfined":
		tr.run.host.MaskedPaths, tr.run.host.ReadonlyPaths = []string{}, []string{}
		return
	case kind == "seccomp" && arg != rules.Unconfined && arg != "builtin":
		if !filepath.IsAbs(arg) {
			arg = filepath.Join(tr.project.Dir, arg)
		}

		var profile bytes.Buffer
		text, err := textfile.Read(arg)
		if err == nil {
			err = json.Compact(&profile, text)
		}
		if err != nil {
			tr.report.refuse("security_opt", "read the seccomp profile %s: %v", tr.project.shown(arg), err)
		}
		tr.app.inputs = append(tr.app.inputs, tr.project.fileInput(arg))
		option = "seccomp=" + profile.String()
	}
	tr.run.host.SecurityOpt = append(tr.run.host.SecurityOpt, option)
}

// setNamespaces translates what the container shares with its host or with others. It comes last, because set would not
// accept service:NAME.
func (s *service) setNamespaces() {
	h := &s.run.host
	s.run.set("userns_mode", func() { h.UsernsMode = container.UsernsMode(s.UserNSMode) })
	s.run.set("cgroup", func() { h.CgroupnsMode = container.CgroupnsMode(s.Cgroup) })
	s.run.set("uts", func() { h.UTSMode = container.UTSMode(s.Uts) })
	s.run.set("pid", func() { h.PidMode = container.PidMode(asContainer(s.Pid)) })
	s.run.set("ipc", func() { h.IpcMode = container.IpcMode(asContainer(s.Ipc)) })
	s.needs.need(h.PidMode.IsHost() || h.IpcMode.IsHost() || h.UTSMode.IsHost(), "it shares a namespace with its host")

	if mode := container.NetworkMode(asContainer(s.NetworkMode)); mode.IsContainer() {
		h.NetworkMode = mode
	}
	if err := rules.ValidateShared(&s.run.config, h); err != nil {
		key := "network_mode"
		if h.NetworkMode == "" {
			key = "uts"
		}
		s.report.refuse(key, "%s: set that where the namespace comes from", apierror.Sentence(err))
	}

	if h.NetworkMode != "" {
		h.NetworkMode = container.NetworkMode(s.joinNamespace(s.NetworkMode))
	}
	h.PidMode, h.IpcMode = container.PidMode(s.joinNamespace(s.Pid)), container.IpcMode(s.joinNamespace(s.Ipc))

	for _, from := range s.VolumesFrom {
		if !strings.HasPrefix(from, types.ContainerPrefix) {
			from = types.ServicePrefix + from
		}
		kind, rest, _ := strings.Cut(from, ":")
		name, access, _ := strings.Cut(rest, ":")
		h.VolumesFrom = append(h.VolumesFrom,
			strings.TrimSuffix(strings.TrimPrefix(s.join(kind+":"+name), types.ContainerPrefix)+":"+access, ":"))
		if lender := s.t.named(kind, name); lender != nil {
			s.lenders = append(s.lenders, lender)
		}
	}
}

func asContainer(mode string) string {
	if name, ok := strings.CutPrefix(mode, types.ServicePrefix); ok {
		return types.ContainerPrefix + name
	}
	return mode
}

// joinNamespace is join for a container that may also be another stack's. The cluster then runs the service beside that container, and
// restarts the service whenever the container gets new namespaces.
func (s *service) joinNamespace(mode string) string {
	name, isContainer := strings.CutPrefix(mode, types.ContainerPrefix)
	if isContainer && s.t.named("container", name) == nil {
		for _, other := range value(s.t.site.ExistingData).OtherServices {
			if slices.Contains(soleContainerNames(other), name) {
				return types.ServicePrefix + other.Name
			}
		}
	}
	return s.join(mode)
}

// soleContainerNames returns the names of a deployed service's container, or none if it has several.
func soleContainerNames(spec swarm.ServiceSpec) []string {
	if options, _ := api.RunOptionsOf(spec.TaskTemplate); options.Name != "" { // the daemon has checked them
		return []string{options.Name}
	}
	labels := value(spec.TaskTemplate.ContainerSpec).Labels
	if spec.Mode.Replicated == nil || value(spec.Mode.Replicated.Replicas) > 1 || labels[api.LabelComposeService] == "" {
		return nil
	}
	return api.ReplicaPlace{Slot: 1}.Names(labels[api.LabelComposeProject], labels[api.LabelComposeService])
}

// join ties the service to the one that service:NAME or container:NAME means, and returns the cluster's way to say it.
func (s *service) join(mode string) string {
	kind, name, _ := strings.Cut(mode, ":")
	if kind != "service" && kind != "container" {
		return mode
	}

	other := s.t.named(kind, name)
	if other == nil {
		s.needs.need(true, "it joins the container "+name)
		return mode
	}

	shared := tie{kind: namespace, name: other.Name}
	s.needs.ties, other.needs.ties = appendNew(s.needs.ties, shared), appendNew(other.needs.ties, shared)
	return types.ServicePrefix + s.t.fullName(other.Name)
}

// named returns the active service that has a name as a service or as a container, or nil.
func (t *translation) named(kind, name string) *service {
	for _, s := range sorted(t.services) {
		if kind == "service" && s.Name == name || kind == "container" && containerName(s.t.Project, &s.ServiceConfig) == name {
			return s
		}
	}
	return nil
}

// containerName returns the name of the service's first container under compose.
func containerName(project *Project, given *types.ServiceConfig) string {
	return cmp.Or(given.ContainerName, project.Name+"-"+given.Name+"-1")
}
