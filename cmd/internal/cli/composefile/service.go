package composefile

import (
	"cmp"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// service is one service during its translation. Translators for each group of keys fill in spec, run and needs. The service's own
// methods do what depends on other services, such as the placement.
type service struct {
	types.ServiceConfig
	t      *translation
	report reporter

	spec    swarm.ServiceSpec
	run     runOptions
	needs   hostNeeds
	atHome  bool
	lenders []*service // of volumes_from
}

func (t *translation) newService(config types.ServiceConfig) *service {
	report := t.reporterFor(config.Name)
	return &service{ServiceConfig: config, t: t, report: report, run: runOptions{report: report}}
}

// translate does all that does not depend on the translation of other services.
func (s *service) translate() {
	s.spec.Name = s.t.fullName(s.Name)
	image := ImageOf(s.t.Name, s.ServiceConfig)
	if _, err := reference.ParseNormalizedNamed(image); err != nil && s.Provider == nil {
		s.report.refuse("image", "%q: %v", image, err)
	}

	s.spec.Labels = s.t.labels(s.deploy().Labels)
	s.spec.Labels[api.LabelStackImage] = image
	if p := platformOf(s.t.Project, &s.ServiceConfig); p != "" {
		s.spec.Labels[api.LabelPlatform] = p
	}

	labels := s.t.labels(s.Labels)
	// Proxies name a container's routes after these. Docker compose leaves it alone unless it also has a configuration hash.
	labels[api.LabelComposeProject], labels[api.LabelComposeService], labels[api.LabelOwnNames] = s.t.Name, s.Name, "true"
	s.spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: image, Labels: labels}

	lifecycle, process, mounts, networking := s.lifecycle(), s.process(), s.mounts(), s.networking()
	s.refuseUnsupported()
	s.noteIdleKeys()
	lifecycle.setMode()
	lifecycle.setTimeout()
	lifecycle.setRestart()
	lifecycle.setRestartUnhealthy()
	process.setProcess()
	process.setLimits()
	process.setPrivileges()
	mounts.setMounts()
	mounts.mountGeneratedFiles()
	mounts.excludeFromBackups()
	mounts.setAssets()
	process.setDevices()
	s.files().setFiles()
	networking.setNetworks()
	networking.setPorts()
	s.routes().setRoutes()
	s.setNamespaces()
}

// finish returns the translated service.
func (s *service) finish() Service {
	s.inheritFiles()
	s.lifecycle().markStayingDown()
	s.lifecycle().setUpdates()
	s.lower()

	out := Service{Spec: s.spec, Pull: s.PullPolicy, Platform: platformOf(s.t.Project, &s.ServiceConfig), AtHome: s.atHome, inputs: s.inputs()}
	out.NeedsMachine = s.needsMachine()
	out.HomeMounts = s.needs.homeMounts
	out.MissingDockerfile = s.t.missingDockerfiles[s.Name]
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

func platformOf(project *Project, given *types.ServiceConfig) string {
	return cmp.Or(given.Platform, project.model.Environment["DOCKER_DEFAULT_PLATFORM"])
}

func (s *service) deploy() types.DeployConfig { return value(s.Deploy) }

func containerSpec(spec *swarm.ServiceSpec) *swarm.ContainerSpec {
	return spec.TaskTemplate.ContainerSpec
}

func (s *service) process() *containerTranslator {
	return &containerTranslator{
		given: &s.ServiceConfig, project: s.t.Project,
		spec: &s.spec, run: &s.run, needs: &s.needs, app: &s.t.app, report: s.report,
	}
}

func (s *service) lifecycle() *lifecycleTranslator {
	return &lifecycleTranslator{
		given: &s.ServiceConfig, project: s.t.Project, site: &s.t.site,
		spec: &s.spec, needs: &s.needs, app: &s.t.app, report: s.report,
	}
}

func (s *service) networking() *networkTranslator {
	return &networkTranslator{
		given: &s.ServiceConfig, project: s.t.Project,
		spec: &s.spec, run: &s.run, needs: &s.needs, app: &s.t.app, report: s.report,
	}
}

func (s *service) routes() *routeTranslator {
	return &routeTranslator{
		given: &s.ServiceConfig, project: s.t.Project,
		spec: &s.spec, contents: s.t.contents(), report: s.report,
	}
}

func (s *service) files() *fileTranslator {
	return &fileTranslator{
		given: &s.ServiceConfig, project: s.t.Project, site: &s.t.site, checkout: s.t.checkout,
		spec: &s.spec, run: &s.run, app: &s.t.app, contents: s.t.contents(), report: s.report,
	}
}

func (s *service) mounts() *mountTranslator {
	return &mountTranslator{
		given: &s.ServiceConfig, project: s.t.Project, site: &s.t.site, checkout: s.t.checkout,
		copiedDirs: s.t.copiedDirs, mustExist: s.t.mustExist,
		spec: &s.spec, run: &s.run, needs: &s.needs, app: &s.t.app, folder: s.t.folder,
		contents: s.t.contents(), files: s.files(), report: s.report,
	}
}
