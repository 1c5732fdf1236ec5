package checks

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// dataCheck keeps a deploy from separating a service from its data by accident, for example by renaming a volume or by
// moving the service to another host. It is the one place that guarantees this. It compares the storage that each service
// has at each path, and on which hosts, with the storage that the plan would give the service.
//
// A "storage switch" is a change after which a path that has data would show other files. A plan with a storage switch
// is refused, unless the user passes --switch-storage.
type dataCheck struct {
	// DataInventory describes the cluster before the plan.
	DataInventory
	// request has the user's flags, and the facts that only the client could find out.
	request   api.StackData
	stackName string
	// newSite is the host (the stack's "home") and the folder that hold the project's files after the plan.
	newSite api.StackSite
	// plannedServices holds all of the cluster's services as they would be after the plan.
	plannedServices []*object.Service

	// abandoned holds the bindings to directories that the plan would end.
	abandoned []*object.Binding

	// The findings so far.
	switches     []storageSwitch
	refusals     []string // messages about problems that no flag overrides
	notes        []string // messages that only inform
	emptyVolumes []string // names of the volumes that would start empty
}

// storageSwitch is a finding that refuses the plan unless the user allows it.
type storageSwitch struct {
	mount   api.ServiceMount // "" if the switch concerns the whole stack
	message string
}

// DataCheckResult says how a plan affects data.
type DataCheckResult struct {
	Refusals     []string // reasons why the plan must not be executed
	Notes        []string // messages that only inform
	EmptyVolumes []string // names of the volumes that would start empty
}

// CheckData checks a stack's plan against the data that the cluster has. It reads nothing but its arguments.
func CheckData(stackName string, inventory DataInventory, newSite api.StackSite, p planning.Plan, request api.StackData) DataCheckResult {
	// Check against the volumes that the hosts are going to have, not against a temporary state.
	inventory.Nodes = withSeededVolumes(inventory.Nodes, request.Seeds)
	inventory.Nodes = withVolumesAvailable(inventory.Nodes)

	c := &dataCheck{
		DataInventory:   inventory,
		request:         request,
		stackName:       stackName,
		newSite:         newSite,
		plannedServices: servicesAfter(inventory.Services, p),
	}
	oldBindings := c.bindingTable(c.Services)
	c.checkAbandonedDirectories(p, oldBindings)
	newBindings := c.plannedBindingTable()

	for _, st := range p {
		if st.IsUnchanged() || st.Action == api.ActionRemove {
			continue
		}

		oldService := c.LastKnownService(st.Spec.Name)
		newService := storage.ServiceNamed(c.plannedServices, st.Spec.Name)
		newVolumes := c.checkVolumeAccess(newService, newBindings)

		switch {
		case volumebinding.HasDisposableData(&newService.Spec):
			// A label in the compose file says that this service's data does not matter.
		case oldService != nil:
			c.checkMountChanges(oldService, newService)
			c.checkMovedVolumes(oldService, newService)
			c.checkHostChanges(oldService, newService, oldBindings, newBindings)
			c.checkDataTiedToReplicas(st)
		default:
			// The service looks new, but it may have had data before its stack was removed, or under another name.
			c.checkLeftoverVolumes(newService, newVolumes)
			c.checkRenamedService(newService, p)
		}

		if st.Action == api.ActionCreate {
			c.checkComposeLeftovers(newService, newVolumes)
			c.noteReusedAnonymousVolumes(newService)
		}
	}

	c.noteOtherSource(p)
	c.checkLeftoverFiles(p)
	return c.result()
}

// servicesAfter returns the cluster's services as they would be after a plan.
func servicesAfter(current []*object.Service, p planning.Plan) []*object.Service {
	services := xslices.Filter(current, func(service *object.Service) bool { return p.Step(service.Spec.Name) == nil })
	for _, st := range p {
		if st.Action != api.ActionRemove {
			services = append(services, planning.ServiceFromSpec(st.Spec))
		}
	}
	return services
}

// noteOtherSource mentions a deploy from another machine or folder, if the stack has no repository by which to recognise its project.
func (c *dataCheck) noteOtherSource(p planning.Plan) {
	hasMoved := c.Site.Source != "" && c.newSite.Source != "" && c.Site.Source != c.newSite.Source
	if hasMoved && c.Site.Repository == (api.Repository{}) && !c.request.IsOtherProject && p.HasChanges() {
		c.addNote("%s was last deployed from %s, and keeps that project's data", c.stackName, c.Site.Source)
	}
}

// addSwitch records a storage switch, which refuses the plan unless --switch-storage allows it for the mount m.
func (c *dataCheck) addSwitch(m api.ServiceMount, format string, args ...any) {
	c.switches = append(c.switches, storageSwitch{mount: m, message: fmt.Sprintf(format, args...)})
}

// mountOf returns the name by which --switch-storage knows a service's mount of a volume or a host's path.
func mountOf(spec swarm.ServiceSpec, source string) api.ServiceMount {
	m, _ := api.MountOf(spec, source)
	return m
}

// addRefusal records a problem that refuses the plan whatever flags the user passes.
func (c *dataCheck) addRefusal(format string, args ...any) {
	c.refusals = append(c.refusals, fmt.Sprintf(format, args...))
}

// addNote records a message that does not refuse the plan.
func (c *dataCheck) addNote(format string, args ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, args...))
}

// result returns the findings. Storage switches become notes if the user has allowed them, and refusals otherwise.
func (c *dataCheck) result() DataCheckResult {
	result := DataCheckResult{
		Refusals:     xslices.SortedUnique(c.refusals),
		Notes:        xslices.SortedUnique(c.notes),
		EmptyVolumes: xslices.SortedUnique(c.emptyVolumes),
	}

	var allowed, refused, flags []string
	for _, s := range c.switches {
		if c.request.Allows(s.mount) {
			allowed = append(allowed, s.message)
			continue
		}
		refused = append(refused, s.message)
		if s.mount != "" { // otherwise the message has its own advice
			flags = append(flags, s.mount.Flag())
		}
	}

	refused = xslices.SortedUnique(refused)
	if len(flags) > 0 {
		hint := "if that is what you want, add " + strings.Join(xslices.SortedUnique(flags), " ") + " (it copies nothing, and removes no volume)"
		refused = append(refused, hint)
	}
	result.Notes = append(result.Notes, xslices.SortedUnique(allowed)...)
	result.Refusals = slices.Concat(refused, result.Refusals)
	return result
}
