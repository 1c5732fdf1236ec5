package composefile

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"
)

// refuseUnsupported refuses the keys that have no counterpart here.
func (s *service) refuseUnsupported() {
	const (
		windows  = "it is for Windows containers: leave it out"
		realTime = "real-time CPU limits are not supported: leave it out, or use cpus"
		attested = "images have no attestations here: leave it out, or build the image elsewhere"
		insecure = "build steps cannot be privileged: leave it out, or build the image elsewhere"
	)
	build := value(s.Build)
	limits, reserved := value(s.deploy().Resources.Limits), value(s.deploy().Resources.Reservations)

	for _, k := range []struct {
		key    string
		given  bool
		advice string
	}{
		{"deploy.resources.reservations.generic_resources", len(reserved.GenericResources)+len(limits.GenericResources) > 0,
			"no host offers any: use gpus, or label the hosts and use deploy.placement.constraints"},
		{"cpu_rt_period", s.CPURTPeriod != 0, realTime},
		{"cpu_rt_runtime", s.CPURTRuntime != 0, realTime},
		{"isolation", s.Isolation != "" && s.Isolation != "default", windows},
		{"storage_opt", len(s.StorageOpt) > 0, "a container's own files have no quota: leave it out"},
		{"models", len(s.Models) > 0, "there is no model runner: run the model's server as a service"},
		{"provider", s.Provider != nil, "providers are not supported: create the resource yourself, and pass its address in environment"},
		{"use_api_socket", s.UseAPISocket, "it is not supported: mount /var/run/docker.sock, and give registry credentials as a secret"},
		{"pre_start", hidesVolumeFromHooks(&s.ServiceConfig), "a hook does not see its service's anonymous volumes: give them names"},
		{"build.isolation", build.Isolation != "" && build.Isolation != "default", windows},
		{"build.provenance", build.Provenance != "" && build.Provenance != "false", attested},
		{"build.sbom", build.SBOM != "" && build.SBOM != "false", attested},
		{"build.privileged", build.Privileged, insecure},
		{"build.entitlements", slices.ContainsFunc(build.Entitlements, func(e string) bool { return e != "network.host" }), insecure},
		{"build.network", !slices.Contains([]string{"", "default", "bridge", "host", "none"}, build.Network),
			"a build joins no network: choose default, host or none"},
	} {
		if k.given {
			s.report.refuse(k.key, "%s", k.advice)
		}
	}
}

// noteIdleKeys names the keys that compose accepts, and that do nothing there on Linux.
func (s *service) noteIdleKeys() {
	resources := s.deploy().Resources
	for key, given := range sorted(map[string]bool{
		"cpu_count": s.CPUCount != 0, "cpu_percent": s.CPUPercent != 0, "credential_spec": s.CredentialSpec != nil,
		"deploy.resources.limits.devices":    len(value(resources.Limits).Devices) > 0,
		"deploy.resources.reservations.pids": value(resources.Reservations).Pids != 0,
		"mac_address":                        s.MacAddress != "" && len(s.Networks) == 0,
	}) {
		if given {
			s.report.note("the key %s of %s has no effect, as in compose", key, s.Name)
		}
	}
}

// refuseConflicts refuses what two services cannot both have.
func (t *translation) refuseConflicts(all []*service) {
	owners := map[string]string{}
	for _, s := range all {
		claim := func(key, what string) {
			if owner, taken := owners[what]; taken {
				s.report.refuse(key, "%s has %s too: change one of them", owner, what)
			}
			owners[what] = s.Name
		}

		claim("", "the name "+s.spec.Name)
		if s.ContainerName != "" && t.isSelected(s.Name) { // the daemon checks the services that are deployed already
			claim("container_name", "the container name "+s.ContainerName)
		}
		for _, p := range s.spec.EndpointSpec.Ports {
			if p.PublishedPort != 0 && p.PublishMode == swarm.PortConfigPublishModeIngress {
				claim("ports", fmt.Sprintf("port %d/%s", p.PublishedPort, p.Protocol))
			}
		}
	}
}
