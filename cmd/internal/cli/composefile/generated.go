package composefile

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// A deploy reads the files of secrets and configs before any service runs. Docker mounts them, so there a job can generate a password for
// the services that wait for it. This file finds such files, and mounts them too.

// writer is a service with a path that it can write to.
type writer struct {
	service  string
	path     string
	isOnHost bool // the path is a host's, and not this client's
}

// mountGeneratedFiles mounts the secrets and configs whose files another service fills. setFiles then leaves their targets alone.
func (tr *mountTranslator) mountGeneratedFiles() {
	for _, r := range fileReferences(tr.project, tr.given) {
		info, err := os.Stat(r.declared.File)
		if err != nil || !info.Mode().IsRegular() || mounted(containerSpec(tr.spec), tr.run.host.Tmpfs, r.Target) {
			continue
		}
		isEmpty := info.Size() == 0
		generator, isGenerated := tr.generatorOf(r, isEmpty)
		if !isGenerated {
			continue
		}

		v := types.ServiceVolumeConfig{Type: types.VolumeTypeBind, Target: r.Target, ReadOnly: true, Bind: &types.ServiceVolumeBind{}}
		switch cure := tr.cureForMount(r); {
		case cure != "" && isEmpty:
			tr.report.refuse(r.kind, "%s is empty, and what %s writes there would not arrive: %s, or fill the file before you deploy. "+
				"If it is meant to be empty, write file: /dev/null", tr.project.shown(r.declared.File), generator.service, cure)
		case cure != "": // the deploy sends the text that it has
		case generator.isOnHost:
			v.Source = filepath.ToSlash(r.declared.File)
			tr.mountHostPath(v)
		default:
			v.Source = below(tr.project.Dir, r.declared.File)
			tr.folder.live = appendNew(tr.folder.live, tr.folder.local(v.Source))
			tr.mountRelative(v)
		}
	}
}

// generatorOf returns the service that may fill a file. Many services mount the whole project and write no secret, so a file with
// content counts only if a job that this service waits for mounts a part of the project with it.
//
// A deployed service keeps the file as it has it, because a volume may hold an older text than this folder. Only a secret that has
// arrived empty, although the service waits for its writer, becomes a mount.
func (tr *mountTranslator) generatorOf(r fileReference, isEmpty bool) (_ writer, isGenerated bool) {
	existing := value(tr.site.ExistingData)
	running := value(existing.Running()[tr.spec.Name].TaskTemplate.ContainerSpec)
	isMounted := slices.ContainsFunc(running.Mounts, func(m mount.Mount) bool { return m.Target == escape(r.Target) })
	isSent := slices.ContainsFunc(running.Secrets, func(ref *swarm.SecretReference) bool { return value(ref.File).Name == r.Target }) ||
		slices.ContainsFunc(running.Configs, func(ref *swarm.ConfigReference) bool { return value(ref.File).Name == r.Target })

	for _, w := range tr.folder.writers {
		_, isActive := tr.project.model.Services[w.service]
		isAwaited := tr.waitsForJob(w.service)
		mountsPart := !within(tr.project.Dir, w.path)

		switch {
		case !within(r.declared.File, w.path):
		case isMounted:
			isGenerated = true
		case !isActive:
		case isSent:
			isGenerated = isEmpty && isAwaited
		case isEmpty: // a mount of the whole project is too little evidence for a refusal
			isGenerated = isAwaited || mountsPart || tr.cureForMount(r) == ""
		default:
			isGenerated = isAwaited && mountsPart && !tr.folder.ignoresEditsOf(r.declared.File)
		}
		if isGenerated {
			return w, true
		}
	}
	return writer{}, false
}

// ignoresEditsOf reports whether a file is below a mount in the state api.MountData. That volume outlasts compose down, and keeps the
// text that it was filled with.
func (f *folder) ignoresEditsOf(file string) bool {
	return slices.ContainsFunc(f.writers, func(w writer) bool { return within(file, w.path) && f.knownState(w.path) == api.MountData })
}

// waitsForJob reports whether the service starts only after another has completed, also through its dependencies.
func (tr *mountTranslator) waitsForJob(job string) bool {
	waiting := []string{tr.given.Name}
	for i := 0; i < len(waiting); i++ {
		for name, dependency := range tr.project.model.Services[waiting[i]].DependsOn {
			if name == job && dependency.Condition == types.ServiceConditionCompletedSuccessfully {
				return true
			}
			waiting = appendNew(waiting, name)
		}
	}
	return false
}

// cureForMount returns what must change before a secret or a config can be a mount, or "".
func (tr *mountTranslator) cureForMount(r fileReference) string {
	switch {
	case r.UID != "" || r.GID != "" || r.Mode != nil:
		return "leave out uid, gid and mode"
	case r.declared.TemplateDriver != "":
		return "leave out template_driver"
	case hasSpreadReplicas(*tr.given) || tr.site.Folder != "" && tr.folder.mustLeaveHome(*tr.given):
		return "leave out the deploy section that puts " + tr.given.Name + " on other hosts"
	}
	return ""
}
