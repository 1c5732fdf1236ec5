package volumes

import (
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// Tasks come and go without a command, so their anonymous volumes are kept if they hold data.

const (
	// A task that has crashed leaves no volume once keptCrashes of its service have left one here, or a loop would fill the disk.
	crashTime   = time.Minute
	keptCrashes = 5
	// keptBytes is how much kept volumes may hold before the host has a problem.
	keptBytes = 1e9
)

// keptVolume says whose data a kept volume holds. It is stored in the volume's labels, by which users filter.
type keptVolume struct {
	service string
	path    string // where it was mounted
	size    int64  // in bytes
	crashed bool   // the task ended at once, or never became healthy
}

const (
	labelKeptService = "io.minictl.kept.service"
	labelKeptPath    = "io.minictl.kept.path"
	labelKeptSize    = "io.minictl.kept.size"
	labelKeptCrashed = "io.minictl.kept.crashed"
)

func keptVolumeOf(labels map[string]string) keptVolume {
	size, _ := strconv.ParseInt(labels[labelKeptSize], 10, 64)
	return keptVolume{service: labels[labelKeptService], path: labels[labelKeptPath], size: size, crashed: labels[labelKeptCrashed] == "true"}
}

// serviceOf returns the name of a task's service, and "" for another container.
func serviceOf(s *container.Spec) string {
	if s.Config == nil || !object.IsTaskContainer(s.Name, s.Config.Labels) {
		return ""
	}
	return s.Config.Labels[object.LabelServiceName]
}

// label says whose data a task's anonymous volume holds, if it has stayed.
func (l *Lifecycle) label(e *entry, service, target string, crashed bool) {
	e.op.Lock()
	defer e.op.Unlock()
	if e.gone || len(l.table.usersOf(e)) > 0 {
		return
	}

	l.log.Warn("keep a task's anonymous volume for its data", "volume", e.Name, "service", service, "path", target)
	size, _ := l.storage.allocated(e.Name) // as far as it can be read

	err := l.table.update(e, func(r *volume.Volume) {
		labels := map[string]string{labelKeptService: service, labelKeptPath: target, labelKeptSize: strconv.FormatInt(size, 10)}
		labels[labelKeptCrashed] = strconv.FormatBool(crashed)
		maps.Copy(labels, r.Labels)
		r.Labels, r.For = labels, ""
	})
	if err != nil {
		l.log.Error("label a kept volume", "volume", e.Name, "err", err)
	}
}

// kept returns the kept volumes that nobody has taken into use.
func (l *Lifecycle) kept() (out []keptVolume) {
	for _, e := range l.table.all() {
		if kept := keptVolumeOf(e.record().Labels); kept.service != "" && len(l.table.usersOf(e)) == 0 {
			out = append(out, kept)
		}
	}
	return out
}

// crashed reports whether an ended container has never become healthy, or has ended or fallen ill soon after it was created.
// Its last start says nothing, because it may have run for months before that.
func crashed(s *container.Spec, st container.Status) bool {
	lived := st.FinishedAt.Sub(s.Created)
	ill := st.Health != nil && st.Health.FailingStreak > 0
	return !st.Interrupted && (st.NeverHealthy || lived >= 0 && lived < crashTime && (ill || !st.ManuallyStopped))
}

// crashes counts the volumes that a service's crashed tasks have left of a path.
func (l *Lifecycle) crashes(service, target string) (n int) {
	for _, kept := range l.kept() {
		if kept.service == service && kept.path == target && kept.crashed {
			n++
		}
	}
	return n
}

// keptWarnings says if kept volumes take much space.
func (l *Lifecycle) keptWarnings() []string {
	var total int64
	for _, kept := range l.kept() {
		total += kept.size
	}
	if total < keptBytes {
		return nil
	}

	return []string{fmt.Sprintf("WARNING: ended tasks have left %s in anonymous volumes: see minictl volume ls --filter label=%s, "+
		"and remove them with minictl volume prune", units.HumanSize(float64(total)), labelKeptService)}
}

// AnonymousData reports whether a volume is anonymous, and has files that do not come from an image.
func (inv *Inventory) AnonymousData(name string) bool {
	e := inv.table.find(name)
	return e != nil && e.record().Anonymous() && len(e.record().Options) == 0 && inv.storage.holdsData(name)
}
