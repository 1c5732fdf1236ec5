package composefile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// convertPreStart turns each pre_start hook into a one-shot service. Each hook depends on the previous hook, and the
// parent service depends on the last. scale overrides the number of replicas, by service.
func (p *Project) convertPreStart(model *types.Project, scale map[string]int) {
	for _, services := range []types.Services{model.Services, model.DisabledServices} {
		for name, s := range sorted(services) {
			replicas, isGiven := scale[name]
			if !isGiven {
				replicas = s.GetScale()
			}
			if replicas == 0 {
				continue
			}

			for i, hook := range s.PreStart {
				step := preStartService(model.Name, s, hook)
				step.Name = fmt.Sprintf("%s-pre-start-%d", name, i+1)

				key := []string{"services", name, "pre_start"}
				if hook.PerReplica {
					p.problems = append(p.problems, problem{key, "per_replica is not supported: leave it out, or run the command from the entrypoint"})
				}
				if _, isTaken := model.AllServices()[step.Name]; isTaken {
					p.problems = append(p.problems, problem{key, "it runs as the service " + step.Name + ": rename the service that has this name"})
				}

				services[step.Name] = step
				// The next hook inherits s.DependsOn, which chains the hooks. services[name] still has the original
				// list.
				s.DependsOn = types.DependsOnConfig{step.Name: {Condition: types.ServiceConditionCompletedSuccessfully, Required: true}}
				maps.Copy(s.DependsOn, services[name].DependsOn)
			}
			services[name] = s
		}
	}
}

// preStartService returns the service for a hook of parent. The loader has given the hook all of its parent's settings but the mounts.
func preStartService(project string, parent types.ServiceConfig, hook types.PreStartHook) types.ServiceConfig {
	s := types.ServiceConfig{ContainerSpec: hook.ContainerSpec, Profiles: parent.Profiles, Links: parent.Links, Extensions: hook.Extensions}
	s.Deploy = &types.DeployConfig{Labels: types.Labels{api.LabelPreStartOf: parent.Name}}
	s.Deploy.Placement.Constraints = value(parent.Deploy).Placement.Constraints
	s.Image = cmp.Or(s.Image, ImageOf(project, parent))
	if parent.Build != nil && s.Image == ImageOf(project, parent) {
		s.PullPolicy = types.PullPolicyBuild // the parent's build makes the image, so it must not be pulled
	}

	s.DependsOn = types.DependsOnConfig{}
	for name, dependency := range parent.DependsOn {
		dependency.Restart = false
		s.DependsOn[name] = dependency
	}
	for _, inherited := range parent.Volumes {
		if !slices.ContainsFunc(hook.Volumes, func(own types.ServiceVolumeConfig) bool { return own.Target == inherited.Target }) {
			s.Volumes = append(s.Volumes, inherited)
		}
	}

	// The parent's old replicas still serve while the hook runs. Clear the inherited settings that would give the hook
	// their names and addresses, or make a proxy send it their requests.
	s.Hostname = ""
	s.MacAddress = ""
	s.LabelFiles = nil
	// Two labels stay, because the hook needs the same files and credentials as the parent's containers.
	maps.DeleteFunc(s.Labels, func(key, text string) bool {
		return parent.Labels[key] == text && key != api.LabelSharedData && key != api.LabelCloudMetadata
	})
	delete(s.Environment, "VIRTUAL_HOST") // nginx-proxy routes by this variable
	for name := range s.Networks {
		s.Networks[name] = nil // stay on the network, without aliases or a fixed address
	}
	return s
}

// hidesVolumeFromHooks reports whether the service has an anonymous volume, which compose would share with its
// pre_start hooks. Here the hooks are separate services, and cannot see it.
func hidesVolumeFromHooks(given *types.ServiceConfig) bool {
	isAnonymous := func(v types.ServiceVolumeConfig) bool { return v.Type == types.VolumeTypeVolume && v.Source == "" }
	return len(given.PreStart) > 0 && slices.ContainsFunc(given.Volumes, isAnonymous)
}

// sharesDataWithHooks reports whether pre_start hooks can write to the data of a running replica, which expects no
// second writer. A service that updates start-first is exempt, because its old and new replicas overlap anyway.
func sharesDataWithHooks(given *types.ServiceConfig) bool {
	isWritable := func(v types.ServiceVolumeConfig) bool { return v.Source != "" && !v.ReadOnly }
	startsFirst := value(value(given.Deploy).UpdateConfig).Order == string(swarm.UpdateOrderStartFirst)
	return len(given.PreStart) > 0 && !startsFirst && slices.ContainsFunc(given.Volumes, isWritable)
}

// hooks translates post_start or pre_stop.
func (s *service) hooks(key string, given []types.ServiceHook) (hooks []api.Hook) {
	for _, h := range given {
		if len(h.Command) == 0 {
			s.report.refuse(key, "a hook needs a command")
		}

		hook := api.Hook{Cmd: h.Command, User: h.User, WorkingDir: h.WorkingDir, Privileged: h.Privileged}
		// A variable without a value takes it from the project's environment, and is left out if it is unset there.
		for name, text := range sorted(h.Environment.Resolve(s.t.model.Environment.Resolve)) {
			if text != nil {
				hook.Env = append(hook.Env, name+"="+*text)
			}
		}
		hooks = append(hooks, hook)
	}
	return hooks
}
