package composefile

import (
	"cmp"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// service is one service during its translation.
type service struct {
	types.ServiceConfig
	t    *translation
	spec swarm.ServiceSpec

	// The container as docker run would be asked for it. What Swarm's spec can say moves there at the end.
	config    container.Config
	host      container.HostConfig
	endpoints map[string]*network.EndpointSettings

	needs      string // why it needs the one machine, such as "it mounts /srv"
	ties       []tie  // what it shares with whoever is on its host
	exclusive  bool   // it has something that its successor cannot have at the same time
	usesFolder bool   // it has a relative mount that does not travel
	paths      []hostPath
	atHome     bool
	lenders    []*service // of volumes_from
}

// translate does all that does not depend on the translation of other services.
func (s *service) translate() {
	s.spec.Name = s.t.fullName(s.Name)
	if _, err := reference.ParseNormalizedNamed(s.image()); err != nil && s.Provider == nil {
		s.refuse("image", "%q: %v", s.image(), err)
	}

	s.spec.Labels = s.t.labels(s.deploy().Labels)
	s.spec.Labels[api.LabelStackImage] = s.image()
	if p := s.platform(); p != "" {
		s.spec.Labels[api.LabelPlatform] = p
	}

	labels := s.t.labels(s.Labels)
	// Proxies name a container's routes after these. Docker compose leaves it alone unless it also has a configuration hash.
	labels[api.LabelComposeProject], labels[api.LabelComposeService], labels[api.LabelOwnNames] = s.t.Name, s.Name, "true"
	s.spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: s.image(), Labels: labels}

	s.refuseUnsupported()
	s.noteIdleKeys()
	s.setMode()
	s.setTimeout()
	s.setRestart()
	s.setRestartUnhealthy()
	s.setProcess()
	s.setLimits()
	s.setPrivileges()
	s.setMounts()
	s.excludeFromBackups()
	s.setAssets()
	s.setDevices()
	s.setFiles()
	s.setNetworks()
	s.setPorts()
	s.setRoutes()
	s.setNamespaces()
}

// finish returns the translated service.
func (s *service) finish() Service {
	s.inheritFiles()
	s.setUpdates()
	s.lower()

	out := Service{Spec: s.spec, Pull: s.PullPolicy, Platform: s.platform(), AtHome: s.atHome, inputs: s.inputs()}
	switch {
	case s.Image == "": // in a registry, its name is somebody else's
		out.Pull = types.PullPolicyBuild
	case s.PullPolicy == types.PullPolicyRefresh && s.PullRefreshAfter != "":
		out.Pull = "every_" + s.PullRefreshAfter
	}

	for name, d := range sorted(s.DependsOn) {
		if s.t.services[name] != nil { // an optional dependency may be inactive
			out.DependsOn = append(out.DependsOn, api.Dependency{
				Service: s.t.fullName(name), Condition: api.Condition(d.Condition), Required: d.Required, Restart: d.Restart,
			})
		}
	}
	return out
}

func (s *service) image() string { return cmp.Or(s.Image, s.t.Name+"-"+strings.ToLower(s.Name)) }

func (s *service) platform() string {
	return cmp.Or(s.Platform, s.t.model.Environment["DOCKER_DEFAULT_PLATFORM"])
}

func (s *service) deploy() types.DeployConfig { return value(s.Deploy) }

func (s *service) container() *swarm.ContainerSpec { return s.spec.TaskTemplate.ContainerSpec }

// refuse records a problem with a dotted key below the service.
func (s *service) refuse(key, format string, args ...any) {
	below := strings.FieldsFunc(key, func(r rune) bool { return r == '.' })
	s.t.refuse(append([]string{"services", s.Name}, below...), format, args...)
}

// need records the first reason why the service needs the one machine.
func (s *service) need(applies bool, reason string) {
	if applies && s.needs == "" {
		s.needs = reason
	}
}
