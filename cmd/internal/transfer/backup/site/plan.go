package site

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// A lost host is a host of the cluster that was backed up. Its successor is the present host that takes its place.

// Choices are the decisions made at the start of a restore. They are stored until its end, so that a retry reuses them.
type Choices struct {
	Backup    string            `json:"backup"`
	Hosts     map[string]string `json:"hosts"`     // the successor of each lost host, by name
	VolumeIDs map[string]string `json:"volumeIDs"` // of the restored volumes, by file
	Rehearsal bool              `json:"rehearsal,omitempty"`
	// BlocksOutside is set for a rehearsal whose containers must not connect to other machines.
	BlocksOutside bool `json:"blocksOutside,omitempty"`
}

// Plan is a manifest, rewritten for the present hosts.
type Plan struct {
	Choices Choices
	Summary api.BackupRestorePlan

	manifest         *Manifest
	present          Present
	hosts            hostMap
	nodes            []object.Node       // with the labels that they inherit
	copies           []snapshot.Exported // with their new IDs
	writes           []store.Op          // restore the manifest's records
	hasBegunServices bool                // an earlier attempt created services; volumes and records may have changed
	bindings         []*object.Binding
	services         []*object.Service
	blocked          map[string]bool // the services that will not run until the user acts
}

// NewPlan plans a restore, or returns the reason why it must not begin. choices.VolumeIDs is set only when an
// interrupted restore is retried.
func NewPlan(m *Manifest, present Present, choices Choices) (*Plan, error) {
	isRepeated := choices.VolumeIDs != nil
	hasBegunServices := isRepeated && slices.ContainsFunc(m.Services, func(service *object.Service) bool {
		existing := present.Services[service.Spec.Name]
		return existing != nil && existing.ID == service.ID
	})
	if !hasBegunServices {
		if err := checkIsNew(m, present); err != nil {
			return nil, err
		}
	}
	hosts, err := mapHosts(m, present.Nodes, choices.Hosts)
	if err != nil {
		return nil, err
	}

	p := &Plan{manifest: m, present: present, hosts: hosts, hasBegunServices: hasBegunServices, blocked: map[string]bool{}}
	p.Choices = choices
	p.Choices.Hosts = map[string]string{}
	p.Choices.VolumeIDs = map[string]string{}
	for name, successor := range hosts.successors {
		p.Choices.Hosts[name] = successor.Name()
	}
	for _, n := range present.Nodes {
		n.Spec.Labels = hosts.labelsFor(n, m.Services)
		p.nodes = append(p.nodes, n)
	}

	for _, what := range m.LeftOut {
		p.notef("Not in the backup: %s.", what)
	}
	if m.Encrypted && !present.Encrypted {
		p.notef("The lost cluster was encrypted, and this one is not. To encrypt it:\n    minictl cluster update --encrypt")
	}
	if err := p.skipUnblockableServices(); err != nil {
		return nil, err
	}
	if err := p.planVolumes(choices.VolumeIDs); err != nil {
		return nil, err
	}
	if err := p.planRecords(); err != nil {
		return nil, err
	}
	p.planBindings()
	for _, service := range m.Services {
		p.planService(service)
	}

	if len(p.services) == 0 && len(p.copies) == 0 {
		return nil, fmt.Errorf("this backup would restore no service and no volume: choose another with --at\n%s", strings.Join(p.Summary.Notes, "\n"))
	}
	p.noteRehearsal()
	p.Summary.BlocksOutside = choices.BlocksOutside
	p.Summary.Rehearsal = choices.Rehearsal
	p.Summary.Hosts = p.Choices.Hosts
	for _, host := range m.Hosts {
		p.Summary.Lost = append(p.Summary.Lost, api.LostHost{ID: host.ID, Name: host.Name, Login: host.Labels[api.LabelSSH]})
	}
	p.Summary.Objects = map[string]int{
		"image":       len(m.Images),
		"secret":      len(ofKind(m.Records, object.KeySecret)),
		"config":      len(ofKind(m.Records, object.KeyConfig)),
		"certificate": len(ofKind(m.Records, object.KeyCertificate)),
	}
	return p, nil
}

func (p *Plan) notef(format string, args ...any) {
	p.Summary.Notes = append(p.Summary.Notes, fmt.Sprintf(format, args...))
}

// checkIsNew refuses a cluster that has services, or has a different secret, config or network under a name that the
// backup uses. The restore would mix two clusters' states.
func checkIsNew(m *Manifest, present Present) error {
	if names := slices.Sorted(maps.Keys(present.Services)); len(names) > 0 {
		return fmt.Errorf("a whole backup is restored only into a cluster without services, and this one has %s. "+
			"Remove the services first, or restore one volume:\n    minictl backup restore VOLUME", strings.Join(untrusted.First(names, 5), ", "))
	}

	for _, kind := range []kinds.Kind{
		{Key: object.KeySecret, Noun: "secret"}, {Key: object.KeyConfig, Noun: "config"}, {Key: keyspace.PerHostNetworkPrefix, Noun: "network"},
	} {
		savedNames := map[string]bool{}
		savedKeys := map[string]bool{}
		for _, record := range ofKind(m.Records, kind.Key) {
			savedNames[kind.Object(store.Pair{Key: record.Key, Value: record.Value}).Name] = true
			savedKeys[record.Key] = true
		}
		for _, record := range ofKind(present.Records, kind.Key) {
			if name := kind.Object(store.Pair{Key: record.Key, Value: record.Value}).Name; savedNames[name] && !savedKeys[record.Key] {
				return fmt.Errorf("the backup and this cluster each have a %s %s. Remove this cluster's:\n    minictl %[1]s rm %[2]s", kind.Noun, name)
			}
		}
	}
	return nil
}

// planVolumes assigns each saved volume a target host and a new ID, and checks the targets' free space. earlierIDs are
// the IDs that an interrupted restore has assigned, by file.
func (p *Plan) planVolumes(earlierIDs map[string]string) error {
	needed := map[string]int64{} // by node ID
	for _, saved := range p.manifest.boundCopiesFirst() {
		target := p.hosts.successorOf(saved.Host)
		if obstacle := p.obstacleTo(saved, target); obstacle != "" {
			p.notef("Not restored: %s of %s, because %s.", strings.Join(saved.Names(), ", "), saved.Host, obstacle)
			continue
		}

		saved.Volumes = slices.Clone(saved.Volumes)
		for i := range saved.Volumes {
			vol := &saved.Volumes[i]
			if storage := p.manifest.storageOf(*vol); storage.Kind == volumebinding.Directory {
				vol.BindSource = storage.Device // 0.2.0 has recorded it only for bind mounts
			}
			vol.ID = cmp.Or(earlierIDs[vol.File], volume.NextGeneration(vol.ID, p.knownIDs(vol.Name)...))
			vol.RevertedFrom = ""
			p.Choices.VolumeIDs[vol.File] = vol.ID
			p.Summary.Volumes = append(p.Summary.Volumes,
				api.VolumeCopy{Volume: vol.Name, Time: saved.Time, Size: vol.Size, Source: saved.Host, Host: target.Name()})

			existing, exists := target.Volume(vol.Name)
			if exists && existing.ID != vol.ID {
				p.notef("%s has a volume %s already. Its data is replaced, and kept as a copy.", target.Name(), vol.Name)
			}
			if existing.ID != vol.ID && vol.BindSource == "" {
				needed[target.ID] += vol.Size
			}
		}
		if target.Room != nil && *target.Room < needed[target.ID] {
			return fmt.Errorf("%s has about %s free, and its volumes need %s: make room, or choose another host with --replace %s=HOST",
				target.Name(), units.HumanSize(float64(*target.Room)), units.HumanSize(float64(needed[target.ID])), saved.Host)
		}
		p.copies = append(p.copies, saved)
	}
	return nil
}

// view returns the services and hosts of the cluster that was backed up.
func (m *Manifest) view() *transfer.View {
	saved := &transfer.View{Services: map[string]*object.Service{}}
	for _, service := range m.Services {
		saved.Services[service.Spec.Name] = service
	}
	for _, host := range m.Hosts {
		lost := object.Node{Volumes: host.Volumes}
		lost.Description.Hostname = host.Name
		saved.Nodes = append(saved.Nodes, lost)
	}
	return saved
}

// missingShare returns a service's external volume that was on a file server, and that no present host has, or "".
func (p *Plan) missingShare(service *object.Service) string {
	for _, storage := range volumebinding.StorageOfKind(volumebinding.PlainVolume, service) {
		if storage.AsOn(p.manifest.view().Nodes).Kind == volumebinding.FileServer && storage.AsOn(p.nodes).Kind != volumebinding.FileServer {
			return storage.Source
		}
	}
	return ""
}

// storageOf returns a saved volume's storage as the services' mounts define it. A volume without a binding counts as
// plain: it only shares the name, may come from a worker, and must not be restored into the services' directory.
func (m *Manifest) storageOf(vol snapshot.ExportedVolume) volumebinding.Storage {
	alone := snapshot.Exported{Volumes: []snapshot.ExportedVolume{vol}}
	if !slices.ContainsFunc(m.Bindings, func(binding *object.Binding) bool { return indexOfBound(alone, binding) >= 0 }) {
		return volumebinding.Storage{Source: vol.Name}
	}
	return m.view().StorageOf(vol.Name)
}

// boundCopiesFirst returns the saved copies, starting with the ones that a replica is bound to. So the replica's volume
// wins if two volumes of one name are mapped to the same host.
func (m *Manifest) boundCopiesFirst() []snapshot.Exported {
	var bound, others []snapshot.Exported
	for _, saved := range m.Copies {
		if slices.ContainsFunc(m.Bindings, func(binding *object.Binding) bool { return indexOfBound(saved, binding) >= 0 }) {
			bound = append(bound, saved)
		} else {
			others = append(others, saved)
		}
	}
	return append(bound, others...)
}

// indexOfBound returns the index of the binding's volume in saved.Volumes, or -1.
func indexOfBound(saved snapshot.Exported, binding *object.Binding) int {
	return slices.IndexFunc(saved.Volumes, func(vol snapshot.ExportedVolume) bool {
		return vol.Name == binding.Volume && volume.Lineage(vol.ID) == volume.Lineage(binding.ID)
	})
}

// obstacleTo returns why volumes cannot be restored on a host, or "".
func (p *Plan) obstacleTo(saved snapshot.Exported, target object.Node) string {
	for _, vol := range saved.Volumes {
		isTaken := slices.ContainsFunc(p.Summary.Volumes, func(other api.VolumeCopy) bool {
			return other.Volume == vol.Name && other.Host == target.Name()
		})
		if isTaken {
			return target.Name() + " gets another volume " + vol.Name + "; add a host first to have both"
		}
		if vol.ReplacesBind() && vol.BindSource == "" {
			return "no service says which directory " + vol.Name + " is; restic dump gets its files from /" + vol.File
		}
	}
	return ""
}

// knownIDs returns the IDs that a restored volume's ID must supersede. Otherwise its replica would use another
// generation of the volume.
func (p *Plan) knownIDs(name string) (ids []string) {
	for _, binding := range p.manifest.Bindings {
		ids = append(ids, binding.ID)
	}
	for _, n := range p.nodes {
		existing, _ := n.Volume(name)
		ids = append(ids, existing.ID)
	}
	return ids
}

// planBindings binds each replica to its restored volume. A replica whose volume is not restored stays bound to the lost data, so it
// waits instead of starting empty.
func (p *Plan) planBindings() {
	saved := p.manifest.view()
	var waiting []*object.Binding
	for _, old := range p.manifest.Bindings {
		binding := *old
		if binding.IsDirectory() {
			p.planDirectoryBinding(binding)
			continue
		}
		id, host := p.restoredVolume(old)
		successor := p.hosts.successorOf(cmp.Or(host, old.Node))
		if successor.ID != "" {
			binding.Node = successor.ID
			binding.Host = successor.Name()
		}
		if binding.Global != "" {
			binding.Global = binding.Node
		}

		if id != "" {
			binding.ID = id
			binding.RemovedFrom = ""
			p.bindings = append(p.bindings, &binding)
		} else if binding.ID != "" && len(saved.MountsOf(old)) > 0 {
			waiting = append(waiting, &binding)
		}
	}

	for _, binding := range waiting {
		// Replicas of a global service merge into one if their hosts have the same successor.
		if slices.ContainsFunc(p.bindings, func(other *object.Binding) bool { return other.Key() == binding.Key() }) {
			continue
		}
		p.bindings = append(p.bindings, binding)
		p.blocked[binding.Service] = true
		replica := binding.String()
		if binding.Global != "" {
			replica = binding.Service
		}
		p.notef("%s waits for its volume %s. To start it on an empty one:\n    minictl service bind --empty %[1]s %[3]s",
			replica, binding.Volume, binding.Host)
		if saved.StorageOf(binding.Volume).Kind == volumebinding.ProjectFiles {
			p.notef("    minictl deploy   # sends the project's files again")
		}
	}
}

// planDirectoryBinding binds a replica to the host that gets its directory, if the backup has that.
func (p *Plan) planDirectoryBinding(binding object.Binding) {
	hasFiles := func(saved snapshot.Exported) bool {
		return saved.Host == binding.Host && coversPath(saved, binding.Volume)
	}
	if !slices.ContainsFunc(p.copies, hasFiles) {
		return
	}
	successor := p.hosts.successorOf(binding.Host)
	binding.Node = successor.ID
	binding.Host = successor.Name()
	p.bindings = append(p.bindings, &binding)
}

// coversPath reports whether a copy has the files of a bind mount's source.
func coversPath(saved snapshot.Exported, source string) bool {
	return slices.ContainsFunc(saved.Volumes, func(vol snapshot.ExportedVolume) bool {
		return vol.BindSource != "" && strings.HasPrefix(source+"/", vol.BindSource+"/")
	})
}

// restoredVolume returns the new ID of a binding's volume and the name of its lost host, or nothing.
func (p *Plan) restoredVolume(binding *object.Binding) (id, host string) {
	for _, saved := range p.copies {
		if i := indexOfBound(saved, binding); i >= 0 {
			return saved.Volumes[i].ID, saved.Host
		}
	}
	return "", ""
}

// planService adds a service to the plan, and marks it as stopped or blocked if it cannot or should not run.
func (p *Plan) planService(saved *object.Service) {
	name := saved.Spec.Name
	service := *saved
	service.SetSpec(api.CloneSpec(saved.Spec))
	service.Previous = nil // its image may be in no backup
	service.Runs = object.Runs{}
	p.hosts.rewriteConstraints(&service.Spec)
	p.services = append(p.services, &service)
	p.Summary.Services = append(p.Summary.Services, name)

	constraints := constraintsOf(&service.Spec)
	devices := object.ParseOptions(service.Spec.TaskTemplate).Devices
	service.RestoredAsFinished = slices.Contains(p.manifest.Finished, name)
	lostPaths, _ := p.lostPaths(&service)
	switch {
	case service.Stopped:
	case service.RestoredAsFinished:
		service.Stopped = true
		p.notef("%s runs only once, so it is restored as stopped.", name)
	case len(lostPaths) > 0:
		p.keepStopped(&service, "the backup lacks "+strings.Join(lostPaths, ", ")+". Put the files there")
	case p.missingShare(&service) != "":
		p.keepStopped(&service, "no host has its external volume "+p.missingShare(&service)+". Create that with its options")
	case p.Choices.Rehearsal && volumebinding.MountsFileServer(&service, p.nodes):
		p.blocked[name] = true
		p.notef("%s does not run in a rehearsal, because it mounts a file server.", name)
	case !slices.ContainsFunc(p.nodes, func(n object.Node) bool { return schedule.Meets(constraints, n) }):
		p.blocked[name] = true
		p.notef("%s waits, because no host meets its constraints: %s.", name, strings.Join(constraints, ", "))
	case !slices.ContainsFunc(p.nodes, func(n object.Node) bool { return n.HasDevices(devices) }):
		p.blocked[name] = true
		p.notef("%s waits, because no host has %s.", name, container.DescribeDevices(devices))
	}
}

// lostPaths returns the sources of a service's writable and read-only bind mounts that no restored volume covers. No
// binding would make the replica wait for such a path.
func (p *Plan) lostPaths(service *object.Service) (written, read []string) {
	for _, storage := range volumebinding.StorageOfKind(volumebinding.HostPath, service) {
		switch {
		case slices.ContainsFunc(p.copies, func(saved snapshot.Exported) bool { return coversPath(saved, storage.Source) }):
		case storage.ReadOnly:
			read = append(read, storage.Source)
		default:
			written = append(written, storage.Source)
		}
	}
	return written, read
}

// keepStopped marks a service as stopped, and adds a note. reason must end with an instruction for the user.
func (p *Plan) keepStopped(service *object.Service, reason string) {
	service.Stopped = true
	p.notef("%s is restored as stopped, because %s, and start it:\n    minictl service update --label-rm %s %[1]s",
		service.Spec.Name, reason, api.LabelStopped)
}
