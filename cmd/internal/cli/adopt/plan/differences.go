package plan

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/container"
	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/runtime/image"
)

// This file compares a container with its service in the compose files. Compose's own hash of a service is of no use for that, because
// it differs between compose's versions. No message has the value of a variable or a label, which may be a secret.

// comparison is a container, with its image and with the service that the files have now.
type comparison struct {
	project   Project
	service   types.ServiceConfig
	container docker.Container
	image     mobyimage.InspectResponse
}

// differences returns the names of the settings that differ.
func (c comparison) differences() (names []string) {
	config, s := c.container.Details.Config, c.service
	var defaults container.Config
	if given := c.image.Config; given != nil {
		defaults = container.Config{User: given.User, Env: given.Env, Entrypoint: given.Entrypoint, Cmd: given.Cmd, WorkingDir: given.WorkingDir}
	}

	entrypoint, command := defaults.Entrypoint, defaults.Cmd
	if s.Entrypoint != nil {
		entrypoint = s.Entrypoint
	}
	if len(s.Command) > 0 || len(s.Entrypoint) > 0 {
		command = s.Command
	}
	// An empty entrypoint or command means different things to different versions of compose.
	isCommandCleared := (s.Entrypoint != nil && strings.Join(s.Entrypoint, "") == "") || (s.Command != nil && len(s.Command) == 0)
	hasSameCommand := slices.Equal(entrypoint, config.Entrypoint) && slices.Equal(command, config.Cmd)

	for name, differs := range map[string]bool{
		"image":       s.Image != "" && normalImage(s.Image) != normalImage(config.Image),
		"command":     !hasSameCommand && !isCommandCleared,
		"user":        cmp.Or(s.User, defaults.User) != config.User,
		"working_dir": path.Join("/", cmp.Or(s.WorkingDir, defaults.WorkingDir)) != path.Join("/", config.WorkingDir),
		"hostname":    s.Hostname != "" && s.Hostname != config.Hostname,
		"privileged":  s.Privileged != c.container.Details.HostConfig.Privileged,
		"ports":       !slices.Equal(c.wantedPorts(), c.presentPorts()),
	} {
		if differs {
			names = append(names, name)
		}
	}
	return sortedUnique(slices.Concat(names, c.variables(defaults.Env), c.labels(), c.mounts(), c.networks()))
}

func normalImage(ref string) string {
	return cmp.Or(image.TagOf(ref), image.Repository(ref)) + "@" + image.DigestOf(ref).String()
}

func (c comparison) variables(ofImage []string) (names []string) {
	wanted, present := types.NewMapping(ofImage), types.NewMapping(c.container.Details.Config.Env)
	for name, value := range c.service.Environment {
		delete(wanted, name)
		if value != nil {
			wanted[name] = *value
		}
	}

	for _, name := range slices.Concat(slices.Collect(maps.Keys(wanted)), slices.Collect(maps.Keys(present))) {
		isOfDockersConfig := strings.HasSuffix(strings.ToUpper(name), "_PROXY")
		isOfCompose1 := name == "affinity:container" // on a container that has taken over another's volumes
		if wanted[name] != present[name] && !isOfDockersConfig && !isOfCompose1 {
			names = append(names, "variable "+name)
		}
	}
	return names
}

func (c comparison) labels() (names []string) {
	wanted, present := map[string]string{}, c.container.Details.Config.Labels
	if c.image.Config != nil {
		maps.Copy(wanted, c.image.Config.Labels)
	}
	maps.Copy(wanted, c.service.Labels)

	for _, name := range slices.Concat(slices.Collect(maps.Keys(wanted)), slices.Collect(maps.Keys(present))) {
		if wanted[name] != present[name] && !strings.HasPrefix(name, "com.docker.") {
			names = append(names, "label "+name)
		}
	}
	return names
}

func (c comparison) wantedPorts() (ports []string) {
	for _, p := range c.service.Ports {
		ports = append(ports, describePort(strings.Trim(p.HostIP, "[]"), p.Published, fmt.Sprintf("%d/%s", p.Target, cmp.Or(p.Protocol, "tcp"))))
	}
	return sortedUnique(ports)
}

func (c comparison) presentPorts() (ports []string) {
	for target, bindings := range c.container.Details.HostConfig.PortBindings {
		for _, b := range bindings {
			address := ""
			if b.HostIP.IsValid() {
				address = b.HostIP.String()
			}
			ports = append(ports, describePort(address, b.HostPort, target.String()))
		}
	}
	return sortedUnique(ports)
}

func describePort(address, published, target string) string {
	return cmp.Or(address, "0.0.0.0") + " " + cmp.Or(published, "0") + " " + strings.ToLower(target)
}

func (c comparison) mounts() (names []string) {
	present := map[string]container.MountPoint{}
	for _, m := range c.container.Details.Mounts {
		present[path.Clean(m.Destination)] = m
	}

	for _, v := range c.service.Volumes {
		target := path.Join("/", v.Target)
		if !c.isSameMount(v, present[target]) {
			names = append(names, "mount "+target)
		}
		delete(present, target)
	}

	// Secrets and configs are bind mounts too. Plan.addVolumes finds the volumes that the files lack.
	for _, secret := range c.service.Secrets {
		target := cmp.Or(secret.Target, secret.Source)
		delete(present, path.Clean(target))
		delete(present, path.Join("/run/secrets", target))
	}
	for _, config := range c.service.Configs {
		delete(present, path.Join("/", cmp.Or(config.Target, config.Source)))
	}
	for target, m := range present {
		if m.Type == mount.TypeBind && len(c.service.VolumesFrom) == 0 {
			names = append(names, "mount "+target)
		}
	}
	return names
}

func (c comparison) isSameMount(wanted types.ServiceVolumeConfig, present container.MountPoint) bool {
	switch {
	case wanted.Type == types.VolumeTypeBind && path.IsAbs(wanted.Source):
		return path.Clean(wanted.Source) == path.Clean(present.Source)
	case wanted.Type == types.VolumeTypeBind:
		return path.Join(c.project.Dir, wanted.Source) == path.Clean(present.Source)
	case wanted.Type == types.VolumeTypeVolume && wanted.Source != "":
		// Compose mounts a volume that binds a directory as that directory, in some versions.
		declared := c.project.Model.Volumes[wanted.Source]
		return declared.Name == present.Name || (declared.DriverOpts["device"] != "" && declared.DriverOpts["device"] == present.Source)
	case wanted.Type == types.VolumeTypeVolume:
		return present.Name != ""
	}
	return true
}

// networks names those that only the files have. checkConnectedNetworks finds those that only the container has.
func (c comparison) networks() (names []string) {
	for _, name := range c.wantedNetworks() {
		isPredefined := name == "bridge" || name == "host" || name == "none"
		if !slices.Contains(c.container.Networks(), name) && !isPredefined {
			names = append(names, networkPrefix+name)
		}
	}
	return names
}

func (c comparison) wantedNetworks() (names []string) {
	if c.service.NetworkMode != "" {
		return nil
	}
	for key := range c.service.Networks {
		names = append(names, c.project.Model.Networks[key].Name)
	}
	return names
}
