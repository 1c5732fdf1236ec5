package planning

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/sparse"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// reasonStarts is the plan's line for a stopped service that a deploy starts.
const reasonStarts = "it is stopped, and starts"

// diff compares two specs of a service, and returns one line for each setting that is added (+), changed (~) or removed
// (-). No lines mean that the specs are equivalent. The lines show values only for the image, the number of replicas
// and the HTTP routes, because any other value may be a secret.
func diff(oldSpec, newSpec swarm.ServiceSpec) []string {
	oldSettings := settingsOf(oldSpec)
	newSettings := settingsOf(newSpec)

	var lines []string
	for _, name := range sortedKeysOfBoth(oldSettings, newSettings) {
		oldValue, inOld := oldSettings[name]
		newValue, inNew := newSettings[name]
		if inOld == inNew && oldValue == newValue {
			continue
		}

		switch {
		case name == "service label "+api.LabelStackImage && oldSettings["image"] != newSettings["image"]:
			// This label repeats the image, which gets a line of its own.
		case name == "service label "+api.LabelStopped && !inNew:
			lines = append(lines, reasonStarts)
		case name == "service label "+api.LabelStopped && !inOld:
			// A rollback adds this label to a service that must not run again, such as a migration; see asStopped.
			lines = append(lines, "it is a one-shot service, and is not run")
		case name == "service label "+api.LabelRestartUnhealthy && inOld && inNew:
			lines = append(lines, fmt.Sprintf("~ %s: %s → %s", api.KeyRestartUnhealthy, oldValue, newValue))
		case name == "service label "+api.LabelDefaultOrder:
			lines = append(lines, "~ order of updates")
		case name == "service label "+api.LabelStaysDown:
			lines = append(lines, "~ restart after a reboot")
		case name == "service label "+api.LabelSwitchRoutes:
			lines = append(lines, "~ pace of updates")
		case name == "service label "+api.LabelInherits:
			lines = append(lines, "~ inherited auth and allow of routes")
		case name == "service label "+api.LabelAssets:
			lines = append(lines, "~ "+api.KeyAssets+": "+cmp.Or(newValue, "none"))
		case name == "service label "+api.LabelSchedule:
			lines = append(lines, diffSchedule(oldSpec, newSpec)...)
		case inOld != inNew && (strings.HasPrefix(name, filesInVolume) || strings.HasPrefix(name, ownerOrModeOf)):
			// The mount or the file comes or goes, and gets a line of its own.
		case !inOld:
			lines = append(lines, "+ "+name)
		case !inNew:
			lines = append(lines, "- "+name)
		case name == "image":
			lines = append(lines, fmt.Sprintf("~ image: %s → %s", api.ShortImage(oldValue), api.ShortImage(newValue)))
		case name == "replicas":
			lines = append(lines, fmt.Sprintf("~ replicas: %s → %s", oldValue, newValue))
		default:
			lines = append(lines, "~ "+name)
		}
	}
	return append(lines, diffRoutes(oldSpec, newSpec)...)
}

// The prefixes of the settings that are details of another setting.
const (
	filesInVolume = "files in volume "
	ownerOrModeOf = "owner or mode of "
)

// settings is a service spec flattened for comparison. The keys are the names that diff shows, such as "mount /data".
// Empty values and defaults are normalized, so that a spec has the same settings before and after the daemon stores it.
type settings map[string]string

// settingsOf flattens a spec.
func settingsOf(spec swarm.ServiceSpec) settings {
	spec = api.CloneSpec(spec) // The add methods modify their arguments.

	s := settings{}
	s.addContainerSpec(spec.TaskTemplate.ContainerSpec)
	s.addTaskSpec(spec.TaskTemplate)

	delete(spec.Labels, api.LabelRoutes) // diffRoutes compares the routes.
	for key, value := range spec.Labels {
		s["service label "+key] = value
	}

	s["mode"] = modeOf(spec)
	if !IsGlobal(spec) {
		s["replicas"] = fmt.Sprint(ReplicasOf(spec))
	}
	if job := spec.Mode.ReplicatedJob; job != nil {
		s.add("max concurrent", cmp.Or(job.MaxConcurrent, new(uint64(1))))
	}

	s.addUpdateConfig("update config", spec.UpdateConfig)
	s.addUpdateConfig("rollback config", spec.RollbackConfig)

	if endpoint := spec.EndpointSpec; endpoint != nil {
		s.add("endpoint mode", zeroIfDefault(endpoint.Mode, swarm.ResolutionModeVIP))
		if ports := PortsOf(spec); len(ports) > 0 {
			encoded, _ := json.Marshal(ports) // unlike add, this makes one pass over the thousands of ports in a range
			s["ports"] += string(encoded)
		}
	}
	return s
}

func (s settings) addUpdateConfig(name string, config *swarm.UpdateConfig) {
	if config == nil {
		return
	}
	config.FailureAction = cmp.Or(config.FailureAction, swarm.UpdateFailureActionPause)
	config.Order = cmp.Or(config.Order, swarm.UpdateOrderStopFirst)
	s.add(name, config)
}

func (s settings) addContainerSpec(spec *swarm.ContainerSpec) {
	// Each field that gets special treatment is cleared, so that addFields at the end adds only the other fields.
	s["image"] = spec.Image
	spec.Image = ""

	for _, variable := range spec.Env {
		name, _, _ := strings.Cut(variable, "=")
		s["environment "+name] = variable
	}
	spec.Env = nil

	options, _ := api.RunOptionsOf(swarm.TaskSpec{ContainerSpec: spec}) // invalid ones are compared as a label
	for volume, files := range api.VolumeFilesOf(spec) {
		s[filesInVolume+volume] = strings.Join(append([]string{files.Config}, files.ReplacesRestores...), " ")
	}

	s.addContainerLabels(spec.Labels)
	spec.Labels = nil

	for _, m := range spec.Mounts {
		m.Type = cmp.Or(m.Type, mount.TypeBind)
		s.add("mount "+m.Target, m)
	}
	spec.Mounts = nil

	// Secrets and configs are compared without their IDs, because the specs in a release have only their names.
	for _, ref := range spec.Secrets {
		if ref.File != nil {
			s.addFile("secret", ref.SecretName, swarm.ConfigReferenceFileTarget(*ref.File))
		}
	}
	spec.Secrets = nil

	for _, ref := range spec.Configs {
		if ref.File != nil && options.VolumeOfConfig(ref.ConfigName) == "" {
			s.addFile("file", ref.ConfigName, *ref.File)
		}
	}
	spec.Configs = nil

	spec.Isolation = zeroIfDefault(spec.Isolation, container.IsolationDefault)
	s.addFields(spec)
}

func (s settings) addFile(kind, source string, file swarm.ConfigReferenceFileTarget) {
	s.add(kind+" "+file.Name, source)
	s.add(ownerOrModeOf+kind+" "+file.Name, file)
}

func (s settings) addContainerLabels(labels map[string]string) {
	// One label holds, as JSON, the options of `docker run` for which a Swarm spec has no field. Compare them one by one.
	var runOptions map[string]json.RawMessage
	if err := json.Unmarshal([]byte(labels[api.LabelRunOptions]), &runOptions); err == nil {
		delete(labels, api.LabelRunOptions)
		delete(runOptions, "VolumeFiles") // see addContainerSpec
		for field, value := range runOptions {
			if field == "Config" || field == "HostConfig" {
				s.addFields(value)
			} else {
				s.add(composeName(field), value)
			}
		}
	}

	for key, value := range labels {
		s["label "+key] = value
	}
}

// addTaskSpec adds the settings of a task, except for its ContainerSpec.
func (s settings) addTaskSpec(task swarm.TaskSpec) {
	for _, attachment := range task.Networks {
		s.add("network "+attachment.Target, attachment)
	}
	task.Networks = nil

	if policy := task.RestartPolicy; policy != nil {
		policy.Condition = zeroIfDefault(policy.Condition, swarm.RestartPolicyConditionAny)
		policy.MaxAttempts = cmp.Or(policy.MaxAttempts, new(uint64))
	}
	if task.Placement != nil {
		task.Placement.Platforms = nil // The platforms follow from the image.
	}

	task.ContainerSpec = nil
	task.Runtime = ""
	task.ForceUpdate = 0
	s.addFields(task)
}

// addFields adds each field of a value that encodes as a JSON object. Going through JSON means that fields which the API
// gains later are compared too.
func (s settings) addFields(value any) {
	var fields map[string]json.RawMessage
	encoded, _ := json.Marshal(value) // API types always encode.
	_ = json.Unmarshal(encoded, &fields)
	for field, fieldValue := range fields {
		s.add(composeName(field), fieldValue)
	}
}

// add adds a setting, unless its value is empty. Several values under one name are concatenated.
func (s settings) add(name string, value any) {
	if text := sparse.JSON(value); text != "" {
		s[name] += text
	}
}

// composeName returns the name by which a user of compose knows a field of the API, such as shm_size for ShmSize.
func composeName(field string) string {
	irregular := map[string]string{
		"Args":         "command",
		"Cmd":          "command",
		"Command":      "entrypoint",
		"Dir":          "working_dir",
		"DNSConfig":    "dns",
		"Endpoints":    "addresses",
		"Hosts":        "extra_hosts",
		"LogDriver":    "logging",
		"Name":         "container_name",
		"PortBindings": "ports on one address",
	}
	if name, ok := irregular[field]; ok {
		return name
	}

	var snakeCase strings.Builder
	for i, char := range field {
		startsWord := i > 0 && char <= 'Z' && field[i-1] > 'Z' // a capital or a digit after a lower-case letter
		if startsWord {
			snakeCase.WriteByte('_')
		}
		snakeCase.WriteRune(char)
	}
	return strings.ToLower(snakeCase.String())
}

// zeroIfDefault returns the zero value if value equals defaultValue, and otherwise value.
func zeroIfDefault[T comparable](value, defaultValue T) T {
	if value == defaultValue {
		var zero T
		return zero
	}
	return value
}

// sortedKeysOfBoth returns the keys that are in either map, sorted.
func sortedKeysOfBoth(a, b map[string]string) []string {
	keys := slices.Collect(maps.Keys(a))
	return xslices.SortedUnique(slices.AppendSeq(keys, maps.Keys(b)))
}

// DescribeUpdate returns the journal's entry for an update of a service, or "" if nothing has changed.
func DescribeUpdate(before, after swarm.ServiceSpec) string {
	wasStopped, isStopped := before.Labels[api.LabelStopped] != "", after.Labels[api.LabelStopped] != ""
	before, after = api.CloneSpec(before), api.CloneSpec(after)
	delete(before.Labels, api.LabelStopped)
	delete(after.Labels, api.LabelStopped)

	verb := "update"
	differences := strings.Join(diff(before, after), ", ")
	isRestarted := before.TaskTemplate.ForceUpdate != after.TaskTemplate.ForceUpdate
	switch {
	case isStopped && !wasStopped:
		verb = "stop"
	case wasStopped && !isStopped:
		verb = "start"
	case differences == "" && isRestarted:
		verb = "restart"
	case differences == "":
		return ""
	}
	return strings.TrimSuffix(verb+" "+after.Name+": "+differences, ": ")
}
