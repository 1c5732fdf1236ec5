package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
)

// Off-site backups that were set up before 0.4.0 had only the volumes with copies, and not all images. The setting of the others had
// "scope": "everything", as if they were today's.

// announceFullBackups says what narrow backups will gain. It changes nothing: the next write of the setting drops the field "scope",
// and until then a repeated run must find it.
func announceFullBackups(ctx context.Context, c Cluster) error {
	pair, _, err := store.Get(ctx, c.Store, "backup/repository", store.ReadFromLeader)
	if err != nil {
		return err
	}
	var setting struct {
		Location string `json:"location"`
		Scope    string `json:"scope"`
	}
	if json.Unmarshal(pair.Value, &setting) != nil || setting.Location == "" || setting.Scope != "" {
		return nil
	}

	services, err := object.Services(ctx, c.Store, store.ReadFromLeader)
	if err != nil || len(services) == 0 {
		return err
	}
	volumes, volumesErr := volumesWithoutCopies(ctx, c.Store, services)
	paths, pathsErr := writtenProjectPaths(ctx, c.Store, services)
	if err := cmp.Or(volumesErr, pathsErr); err != nil {
		return err
	}

	var gains, advice string
	if len(volumes) > 0 {
		gains = "the volumes " + strings.Join(volumes, ", ") + ", and "
	}
	if len(paths) > 0 {
		gains += "the directories among " + strings.Join(paths, ", ") + ", and "
	}
	if gains != "" {
		advice = ", or leave a mount out with x-copies: false"
	}
	c.Notify(fmt.Sprintf("The off-site backups in %s will also have %sall images of the services: see that there is room%s.",
		setting.Location, gains, advice))
	return nil
}

// volumesWithoutCopies returns the names of the replicas' local volumes that have no copies and no schedule, and are not excluded.
func volumesWithoutCopies(ctx context.Context, s store.Store, services []*object.Service) ([]string, error) {
	bindings, bindingsErr := object.Bindings(ctx, s, store.ReadFromLeader)
	reports, reportsErr := object.Storages(ctx, s, store.ReadFromLeader)
	schedules, schedulesErr := object.Schedules(ctx, s, store.ReadFromLeader)
	if err := cmp.Or(bindingsErr, reportsErr, schedulesErr); err != nil {
		return nil, err
	}

	hasCopies := map[string]bool{}
	for _, schedule := range schedules {
		hasCopies[schedule.Volume] = true
	}
	instancesOn := map[string][]volume.Instance{}
	for _, report := range reports {
		instancesOn[report.Node] = report.Instances
		for _, snapshot := range report.Snapshots {
			hasCopies[snapshot.Volume] = true
		}
	}

	view := transfer.View{Services: map[string]*object.Service{}}
	for _, service := range services {
		view.Services[service.Spec.Name] = service
	}
	// The services that write to a volume decide whether it is excluded. If there are none, those that read it do.
	writersWant, readersWant := map[string]bool{}, map[string]bool{}
	for _, binding := range bindings {
		isLocal := slices.ContainsFunc(instancesOn[binding.Node], func(v volume.Instance) bool { return v.Name == binding.Volume && !v.Portable })
		if !isLocal || hasCopies[binding.Volume] {
			continue
		}
		for _, m := range view.MountsOf(binding) {
			wants := writersWant
			if m.ReadOnly {
				wants = readersWant
			}
			wants[binding.Volume] = wants[binding.Volume] || !api.IsExcludedFromBackups(view.Services[binding.Service].Spec.Labels, m.Target)
		}
	}

	isWanted := readersWant
	maps.Copy(isWanted, writersWant)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(isWanted)), func(name string) bool { return !isWanted[name] }), nil
}

// writtenProjectPaths returns the paths in projects' folders that services write to through bind mounts, and do not exclude.
func writtenProjectPaths(ctx context.Context, s store.Store, services []*object.Service) (paths []string, err error) {
	foldersOf := map[string][]string{}
	stacks, err := readTrees(ctx, s, object.KeyStack)
	if err != nil {
		return nil, err
	}
	for _, stack := range stacks {
		name, folder := stack.text("Name"), stack.text("Folder")
		if folder == "" {
			continue
		}
		foldersOf[name] = []string{folder}
		relativeMounts, _ := url.ParseQuery(stack.text("Mounts")) // a damaged part is left out
		for relative := range relativeMounts {
			foldersOf[name] = append(foldersOf[name], path.Join(folder, relative))
		}
	}

	for _, service := range services {
		for _, m := range service.Mounts() {
			isInProject := slices.ContainsFunc(foldersOf[service.Spec.Labels[api.LabelStack]], func(folder string) bool {
				return strings.HasPrefix(path.Clean(m.Source)+"/", folder+"/")
			})
			isExcluded := api.IsExcludedFromBackups(service.Spec.Labels, m.Target) || volumebinding.HasDisposableData(&service.Spec)
			if m.Type == mount.TypeBind && !m.ReadOnly && isInProject && !isExcluded {
				paths = append(paths, path.Clean(m.Source))
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths), nil
}
