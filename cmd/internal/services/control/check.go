package control

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/constraint"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/template"
	"github.com/minictl/minictl/runtime/volume"
)

const (
	maxPort  = 65535
	maxTasks = 5000 // 100 on each of the 50 hosts that a cluster is made for

	minNanoCPUs = 1e6
	minMemory   = 4 << 20
	minDuration = time.Millisecond // of a health check
)

var (
	dnsName    = regexp.MustCompile(`^[a-zA-Z0-9](?:[-_]*[A-Za-z0-9]+)*$`)
	objectName = regexp.MustCompile(`^[a-zA-Z0-9]+(?:[a-zA-Z0-9-_.]*[a-zA-Z0-9])?$`)
)

// check validates a spec on its own, with the same errors in the same order as docker's managers.
func check(s *swarm.ServiceSpec) error {
	for _, part := range []func(*swarm.ServiceSpec) error{checkName, checkTask, checkMode, checkUpdate, checkEndpoint, checkHostNetwork} {
		if err := part(s); err != nil {
			return err
		}
	}

	if _, err := object.StopDelay(s.Labels); err != nil {
		return rpcError(invalidArgument, "%v", err)
	}
	if text, isSet := s.Labels[api.LabelRestartUnhealthy]; isSet {
		if _, _, err := api.ParseRestartUnhealthy(text); err != nil {
			return rpcError(invalidArgument, "label %s: %v", api.LabelRestartUnhealthy, err)
		}
	}
	if text, isSet := s.Labels[api.LabelAssets]; isSet {
		if _, err := api.ParseAssets(text); err != nil {
			return rpcError(invalidArgument, "label %s: %v", api.LabelAssets, err)
		}
	}
	if text, isSet := s.Labels[api.LabelSwitchRoutes]; isSet && text != "true" && text != "false" {
		return rpcError(invalidArgument, "label %s: invalid value %q: use true or false", api.LabelSwitchRoutes, text)
	}
	if _, err := api.AllowsCloudMetadata(s.TaskTemplate.ContainerSpec.Labels); err != nil {
		return rpcError(invalidArgument, "%v", err)
	}
	return nil
}

func checkName(s *swarm.ServiceSpec) error {
	if !dnsName.MatchString(s.Name) {
		return rpcError(invalidArgument, "name must be valid as a DNS name component")
	}
	if len(s.Name) > api.MaxServiceName {
		return rpcError(invalidArgument, "name must be %d characters or fewer", api.MaxServiceName)
	}
	return nil
}

func checkTask(s *swarm.ServiceSpec) error {
	t := &s.TaskTemplate
	if r := t.Resources; r != nil {
		if l := r.Limits; l != nil {
			if err := checkResources(l.NanoCPUs, l.MemoryBytes); err != nil {
				return err
			}
		}
		if l := r.Reservations; l != nil {
			if err := checkResources(l.NanoCPUs, l.MemoryBytes); err != nil {
				return err
			}
		}
	}

	if r := t.RestartPolicy; r != nil {
		if r.Delay != nil && *r.Delay < 0 {
			return rpcError(invalidArgument, "TaskSpec: restart-delay cannot be negative")
		}
		if r.Window != nil && *r.Window < 0 {
			return rpcError(invalidArgument, "TaskSpec: restart-window cannot be negative")
		}
	}

	if t.Placement != nil {
		if _, err := constraint.Parse(t.Placement.Constraints); err != nil {
			return rpcError(unknown, "%v", err) // docker's managers give it no class
		}
	}
	if err := checkSecretReferences(t.ContainerSpec.Secrets); err != nil {
		return err
	}

	if err := checkConfigReferences(t.ContainerSpec); err != nil {
		return err
	}
	return checkContainer(t.ContainerSpec)
}

func checkResources(cpus, memory int64) error {
	if cpus != 0 && cpus < minNanoCPUs {
		return rpcError(invalidArgument, "invalid cpu value %g: Must be at least %g", float64(cpus)/1e9, minNanoCPUs/1e9)
	}
	if memory != 0 && memory < minMemory {
		return rpcError(invalidArgument, "invalid memory value %d: Must be at least 4MiB", memory)
	}
	return nil
}

func checkSecretReferences(refs []*swarm.SecretReference) error {
	targets := map[string]string{}
	for _, r := range refs {
		switch {
		case r == nil || r.SecretID == "" || r.SecretName == "":
			return rpcError(invalidArgument, "malformed secret reference")
		case r.File == nil:
			return rpcError(invalidArgument, "malformed secret reference, no target provided")
		case r.File.Name == "":
			return rpcError(invalidArgument, "malformed file secret reference, invalid target file name provided")
		}
		if other, taken := targets[r.File.Name]; taken {
			return rpcError(invalidArgument, "secret references '%s' and '%s' have a conflicting target: '%s'",
				other, r.SecretName, r.File.Name)
		}
		targets[r.File.Name] = r.SecretName
	}
	return nil
}

func checkConfigReferences(c *swarm.ContainerSpec) error {
	targets, runtime := map[string]string{}, map[string]bool{"": true}
	for _, r := range c.Configs {
		if r.ConfigID == "" || r.ConfigName == "" {
			return rpcError(invalidArgument, "malformed config reference")
		}
		if r.File == nil {
			runtime[r.ConfigID] = true
			continue
		}
		if r.File.Name == "" {
			return rpcError(invalidArgument, "malformed file config reference, invalid target file name provided")
		}
		if other, taken := targets[r.File.Name]; taken {
			return rpcError(invalidArgument, "config references '%s' and '%s' have a conflicting target: '%s'",
				other, r.ConfigName, r.File.Name)
		}
		targets[r.File.Name] = r.ConfigName
	}

	if p := c.Privileges; p != nil && p.CredentialSpec != nil && !runtime[p.CredentialSpec.Config] {
		return rpcError(invalidArgument,
			"CredentialSpec references config '%s', but that config isn't in config references with RuntimeTarget", p.CredentialSpec.Config)
	}
	return nil
}

func checkContainer(c *swarm.ContainerSpec) error {
	if err := template.Check(c); err != nil {
		return rpcError(invalidArgument, "%v", err)
	}
	if c.Image == "" {
		return rpcError(invalidArgument, "ContainerSpec: image reference must be provided")
	}
	if _, err := reference.ParseNormalizedNamed(c.Image); err != nil {
		return rpcError(invalidArgument, "ContainerSpec: %q is not a valid repository/tag", c.Image)
	}

	targets := map[string]bool{}
	for _, m := range c.Mounts {
		if targets[m.Target] {
			return rpcError(invalidArgument, "ContainerSpec: duplicate mount point: %s", m.Target)
		}
		targets[m.Target] = true
		if m.Type == mount.TypeCluster || m.Type == mount.TypeNamedPipe {
			return unsupported("mounts of type %s are not supported", m.Type)
		}
		if _, err := reference.ParseNormalizedNamed(m.Source); m.Type == mount.TypeImage && (err != nil || !m.ReadOnly) {
			return invalid("the mount at %s must be read-only, and have an image's name as its source", m.Target)
		}
	}
	return checkHealth(c.Healthcheck)
}

// checkVolumes refuses names that no host would accept. Docker stores them, and an update then stops replicas for
// successors that cannot start.
func checkVolumes(s *swarm.ServiceSpec) error {
	for _, m := range s.TaskTemplate.ContainerSpec.Mounts {
		if m.Type != mount.TypeVolume || m.Source == "" || strings.Contains(m.Source, "{{") {
			continue
		}
		if err := volume.CheckName(m.Source); err != nil {
			return fmt.Errorf("service %s cannot mount %q at %s: %w", s.Name, m.Source, m.Target, err)
		}
	}
	return nil
}

func checkHealth(h *container.HealthConfig) error {
	if h == nil {
		return nil
	}

	for _, d := range []struct {
		name  string
		value time.Duration
	}{{"Interval", h.Interval}, {"Timeout", h.Timeout}, {"StartPeriod", h.StartPeriod}, {"StartInterval", h.StartInterval}} {
		if d.value != 0 && d.value < minDuration {
			return rpcError(invalidArgument, "ContainerSpec: %s in HealthConfig cannot be less than %s", d.name, minDuration)
		}
	}

	if h.Retries < 0 {
		return rpcError(invalidArgument, "ContainerSpec: Retries in HealthConfig cannot be negative")
	}
	return nil
}

func checkMode(s *swarm.ServiceSpec) error {
	if r := s.Mode.Replicated; r != nil {
		if int64(*r.Replicas) < 0 {
			return rpcError(invalidArgument, "Number of replicas must be non-negative")
		}
		if *r.Replicas > maxTasks {
			return tooMany("replicas", *r.Replicas)
		}
	}

	if j := s.Mode.ReplicatedJob; j != nil {
		if int64(*j.MaxConcurrent) < 0 {
			return rpcError(invalidArgument, "Maximum concurrent jobs must not be negative")
		}
		if int64(*j.TotalCompletions) < 0 {
			return rpcError(invalidArgument, "Total completed jobs must not be negative")
		}
		if most := max(*j.MaxConcurrent, *j.TotalCompletions); most > maxTasks {
			return tooMany("tasks", most)
		}
	}
	return nil
}

// tooMany rejects an excessive task count. Even unscheduled tasks take memory on every host.
func tooMany(what string, n uint64) error {
	return rpcError(invalidArgument, "a service can have %d %s at most, not %d", maxTasks, what, n)
}

// isJob reports whether the service's tasks run to completion.
func isJob(s *swarm.ServiceSpec) bool { return s.Mode.ReplicatedJob != nil || s.Mode.GlobalJob != nil }

func checkUpdate(s *swarm.ServiceSpec) error {
	u := s.UpdateConfig
	switch {
	case u == nil:
		return nil
	case isJob(s):
		return rpcError(invalidArgument, "Jobs may not have an update config")
	case u.Delay < 0:
		return rpcError(invalidArgument, "TaskSpec: update-delay cannot be negative")
	case u.Monitor < 0:
		return rpcError(invalidArgument, "TaskSpec: update-monitor cannot be negative")
	case u.MaxFailureRatio < 0 || u.MaxFailureRatio > 1:
		return rpcError(invalidArgument, "TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1")
	}
	return nil
}

// port identifies a published port.
type port struct {
	protocol  network.IPProtocol
	published uint32
}

func portOf(p swarm.PortConfig) port { return port{p.Protocol, p.PublishedPort} }

func checkEndpoint(s *swarm.ServiceSpec) error {
	if s.EndpointSpec == nil {
		return nil
	}

	seen := map[port]bool{}
	for _, p := range s.EndpointSpec.Ports {
		if s.EndpointSpec.Mode == swarm.ResolutionModeDNSRR && p.PublishMode == swarm.PortConfigPublishModeIngress {
			return rpcError(invalidArgument, "EndpointSpec: port published with ingress mode can't be used with dnsrr mode")
		}
		if p.PublishedPort == 0 {
			continue
		}
		if seen[portOf(p)] {
			return rpcError(invalidArgument, "EndpointSpec: duplicate published ports provided")
		}
		seen[portOf(p)] = true
	}
	return nil
}

// checkHostNetwork rejects settings that conflict with the host network. Docker accepts such a service, but its tasks
// never run.
func checkHostNetwork(s *swarm.ServiceSpec) error {
	on := s.TaskTemplate.Networks
	if !slices.ContainsFunc(on, func(n swarm.NetworkAttachmentConfig) bool { return n.Target == network.NetworkHost }) {
		return nil
	}
	if len(on) > 1 {
		return rpcError(invalidArgument,
			"service %s is on its hosts' own network, and so can be on no other: leave out --network host, or the others", s.Name)
	}

	isIngress := func(p swarm.PortConfig) bool { return p.PublishMode == swarm.PortConfigPublishModeIngress }
	if e := s.EndpointSpec; e != nil && slices.ContainsFunc(e.Ports, isIngress) {
		return rpcError(invalidArgument, "service %s is on its hosts' own network, where it opens its ports itself: leave out --publish",
			s.Name)
	}
	return nil
}
