package compose

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/pkg/typo"
)

// project is a stack as a verb finds it.
type project struct {
	*global
	name     string
	model    *composefile.Project // the files; nil if the project was only named
	services []service            // those in the cluster, by name

	cl      *client.Client // of a manager. A replica's host is reached with c.ClientOn(task.NodeID)
	cluster *clusterapi.Client
}

// service is one of a project's services in the cluster.
type service struct {
	name string // short, as in the files
	api.Rollout
}

// validName matches a stack's name. Above all it is not empty, which would mean every service.
var validName = regexp.MustCompile(`^\w[\w.-]*$`)

// identify returns the project's name. As in docker compose, -p alone leaves the files unread, and COMPOSE_PROJECT_NAME does without them.
func (g *global) identify(ctx context.Context) (name string, files *composefile.Project, err error) {
	if g.files.Name != "" && len(g.files.Files) == 0 {
		return g.files.Name, nil, nil
	}

	if files, err = composefile.Load(ctx, g.files); err == nil {
		return files.Name, files, nil
	}
	if name := os.Getenv(consts.ComposeProjectName); name != "" && len(g.files.Files) == 0 {
		return name, nil, nil
	}
	return "", nil, fmt.Errorf("%w\nA project that is deployed needs no files: minictl compose -p NAME ... (see minictl compose ls)", err)
}

// storedVariables returns composefile.Options.Stored for the verbs that deploy nothing. They go on without the variables if they must.
func (g *global) storedVariables(ctx context.Context) func(string) (api.StackVariables, error) {
	return func(name string) (api.StackVariables, error) {
		cl, err := g.c.Client()
		if err != nil {
			return api.StackVariables{}, err
		}
		stored, err := clusterapi.New(cl).LastKnownVariables(ctx, name)
		// A verb that needs a manager reports by itself that there is none.
		if clusterapi.Answered(err) && !errdefs.IsUnavailable(err) {
			g.c.Warn([]string{"the stored variables are left out: " + err.Error()})
		}
		return stored, nil
	}
}

// open finds the project and its services. There may be none.
func (g *global) open(ctx context.Context) (*project, error) {
	name, files, err := g.identify(ctx)
	if err != nil {
		return nil, err
	}
	return g.openNamed(ctx, name, files)
}

// newProject returns a project whose services have yet to be read.
func (g *global) newProject(name string, files *composefile.Project) (*project, error) {
	if !validName.MatchString(name) {
		return nil, fmt.Errorf("invalid project name %q: see minictl compose ls -a", name)
	}
	cl, err := g.c.Client()
	if err != nil {
		return nil, err
	}
	return &project{global: g, name: name, model: files, cl: cl, cluster: clusterapi.NewPoller(cl)}, nil
}

func (g *global) openNamed(ctx context.Context, name string, files *composefile.Project) (*project, error) {
	p, err := g.newProject(name, files)
	if err != nil {
		return nil, err
	}
	err = p.refresh(ctx)
	if len(p.services) == 0 && slices.Contains(composeProjects(ctx, p.cl), name) {
		return nil, fmt.Errorf("docker compose runs project %s on this host, outside the cluster: go on with docker compose, "+
			"or move it to the cluster: docker compose down, and then minictl compose up -d", name)
	}
	return p, err
}

// checkDeployed returns an error if the project has no services.
func (p *project) checkDeployed() error {
	switch {
	case len(p.services) > 0:
		return nil
	case p.model != nil:
		return fmt.Errorf("project %s is not deployed: run minictl compose up -d", p.name)
	}
	return fmt.Errorf("project %s is not deployed: see minictl compose ls -a", p.name)
}

// noteIfNotDeployed tells the user why a verb has found nothing. As in docker compose, that is no error.
func (p *project) noteIfNotDeployed() {
	if err := p.checkDeployed(); err != nil {
		fmt.Fprintln(p.c.Err, err)
	}
}

// mayLack reports whether a name that no deployed service has is valid all the same. Without files or services, nothing shows a typo.
func (p *project) mayLack(name string) bool {
	return p.declares(name) || p.model == nil && len(p.services) == 0
}

// command returns how advice begins a verb for this project.
func (p *project) command() string {
	if p.model == nil || len(p.files.Files) > 0 || p.files.Dir != "" {
		return "minictl compose -p " + p.name
	}
	return "minictl compose"
}

// refresh reads the services again.
func (p *project) refresh(ctx context.Context) error {
	rollouts, err := p.early.rollouts.or(func() ([]api.Rollout, error) { return p.cluster.Rollouts(ctx, p.filter()) })
	if err != nil {
		return err
	}

	p.services = nil
	for _, r := range rollouts {
		p.services = append(p.services, service{shortName(p.name, r), r})
	}
	slices.SortFunc(p.services, func(a, b service) int { return cmp.Compare(a.name, b.name) })
	return nil
}

// filter matches all that belongs to the project. One without a name stands for the whole cluster.
func (p *project) filter() client.Filters {
	if p.name == "" {
		return nil
	}
	return client.Filters{}.Add("label", api.LabelStack+"="+p.name)
}

// shortName returns a service's name in the files. Only deploy records it; stack deploy puts no more than a prefix before it.
func shortName(stack string, r api.Rollout) string {
	if c := r.Service.Spec.TaskTemplate.ContainerSpec; stack != "" && c != nil && c.Labels[api.LabelComposeService] != "" {
		return c.Labels[api.LabelComposeService]
	}
	return strings.TrimPrefix(r.Service.Spec.Name, stack+"_")
}

// service returns a service by its short name, or by its full one.
func (p *project) service(name string) (service, error) {
	i := slices.IndexFunc(p.services, func(s service) bool { return s.name == name })
	if i < 0 {
		i = slices.IndexFunc(p.services, func(s service) bool { return s.Service.Spec.Name == name })
	}
	if i >= 0 {
		return p.services[i], nil
	}

	names := namesOf(p.services)
	switch near := typo.Nearest(name, names); {
	case p.declares(name):
		return service{}, fmt.Errorf("service %s of %s is not deployed: run minictl compose up -d %s", name, p.name, name)
	case len(names) == 0:
		return service{}, fmt.Errorf("no such service: %s: project %s is not deployed: see minictl compose ls", name, p.name)
	case near != "":
		return service{}, fmt.Errorf("no such service: %s: did you mean %s?", name, near)
	}
	return service{}, fmt.Errorf("no such service: %s: %s has %s", name, p.name, strings.Join(names, ", "))
}

// declares reports whether the files have a service, whatever its profile.
func (p *project) declares(name string) bool {
	if p.model == nil {
		return false
	}
	_, ok := p.model.Model().AllServices()[name]
	return ok
}

func namesOf(services []service) (names []string) {
	for _, s := range services {
		names = append(names, s.name)
	}
	return names
}
