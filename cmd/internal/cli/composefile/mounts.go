package composefile

import (
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/checkout"
	rules "github.com/minictl/minictl/runtime/container"
)

// mountTranslator translates the mounts of a service. folder.go has its methods for relative mounts.
type mountTranslator struct {
	given      *types.ServiceConfig
	project    *Project
	site       *Site
	checkout   checkout.Checkout
	copiedDirs []string // see translation
	mustExist  []string

	spec     *swarm.ServiceSpec
	run      *runOptions
	needs    *hostNeeds
	app      *Application
	folder   *folder
	contents contentStore
	files    *fileTranslator
	report   reporter
}

// setMounts translates volumes and tmpfs.
func (tr *mountTranslator) setMounts() {
	tr.setDockerPaths()
	for _, entry := range tr.given.Tmpfs {
		tr.run.set("tmpfs", func() {
			target, options, _ := strings.Cut(entry, ":")
			all := map[string]string{target: options}
			maps.Copy(all, tr.run.host.Tmpfs)
			tr.run.host.Tmpfs = all
		})
	}

	for _, v := range tr.given.Volumes {
		if name := tr.volumeTakenForDrive(v); name != "" {
			tr.report.refuse("volumes", "compose takes %s: for a Windows drive, and would not mount the volume %[1]s: give that a longer name", name)
			continue
		}
		v.Target = path.Join("/", v.Target)
		switch {
		case v.Target == "/":
			tr.report.refuse("volumes", "nothing can be mounted at /: choose a directory")
		case v.Type == types.VolumeTypeBind && !absolute(v.Source):
			tr.mountRelative(v)
		case v.Type == types.VolumeTypeBind:
			tr.mountHostPath(v)
		case v.Type == types.VolumeTypeVolume:
			tr.mountVolume(v)
		case v.Type == types.VolumeTypeTmpfs:
			o := value(v.Tmpfs)
			tr.mount(v, mount.Mount{Type: mount.TypeTmpfs, TmpfsOptions: &mount.TmpfsOptions{SizeBytes: int64(o.Size), Mode: fs.FileMode(o.Mode)}})
		default:
			tr.report.refuse("volumes", "%s has the type %s, which is not supported: use a volume, or copy the files into the image", v.Target, v.Type)
		}
	}
}

// mount adds m at the target of v.
func (tr *mountTranslator) mount(v types.ServiceVolumeConfig, m mount.Mount) {
	m.Target, m.ReadOnly = tr.report.literal(v.Target), v.ReadOnly
	containerSpec(tr.spec).Mounts = append(containerSpec(tr.spec).Mounts, m)
}

func (tr *mountTranslator) mountHostPath(v types.ServiceVolumeConfig) {
	source := path.Clean(v.Source)
	switch name := path.Base(source); {
	case !path.IsAbs(source):
		tr.report.refuse("volumes", "%s is a path of this computer, not of a host: write it relative to the project's folder", v.Source)
	case rules.IsSameOnAllHosts(source):
	case name == "docker.sock" || name == "minictl.sock":
		tr.needs.needAnyHost("it mounts " + source + ", which shows only that host's containers")
		tr.needs.usesSocket = true
	default:
		tr.needs.usePath(v, source, "it mounts "+source)
	}
	tr.bindMount(v, source)
}

func (tr *mountTranslator) bindMount(v types.ServiceVolumeConfig, source string) {
	if tr.mountCopiedDir(v, source) {
		return
	}

	given := value(v.Bind)
	o := &mount.BindOptions{CreateMountpoint: creates(v), Propagation: mount.Propagation(given.Propagation)}
	if o.Propagation != "" && !slices.Contains(mount.Propagations, o.Propagation) {
		tr.report.refuse("volumes", "the propagation %q is unknown: choose rprivate, rshared or rslave", o.Propagation)
	}

	o.NonRecursive = given.Recursive == "disabled"
	o.ReadOnlyNonRecursive = given.Recursive == "writable" && v.ReadOnly
	o.ReadOnlyForceRecursive = given.Recursive == "readonly" && v.ReadOnly
	tr.mount(v, mount.Mount{Type: mount.TypeBind, Source: tr.report.literal(source), BindOptions: o})
}

// creates reports whether a bind's missing source becomes an empty directory.
func creates(v types.ServiceVolumeConfig) bool { return v.Bind == nil || bool(v.Bind.CreateHostPath) }

func (tr *mountTranslator) mountVolume(v types.ServiceVolumeConfig) {
	given := value(v.Volume)
	o := &mount.VolumeOptions{NoCopy: given.NoCopy, Subpath: given.Subpath, Labels: tr.project.labels(escapeValues(given.Labels))}
	if v.Source == "" {
		tr.mount(v, mount.Mount{Type: mount.TypeVolume, Source: anonymousVolumeName(tr.spec.Name, v.Target), VolumeOptions: o})
		return
	}

	declared := tr.project.model.Volumes[v.Source]
	if !rules.ValidName(declared.Name) {
		tr.report.problems.refuse([]string{"volumes", v.Source, "name"}, "%q is not a valid name for a volume: use letters, digits and _.-", declared.Name)
	}
	if declared.External {
		o.Labels = nil
		if !slices.ContainsFunc(tr.app.Volumes, func(v Volume) bool { return v.Name == declared.Name }) {
			tr.app.Volumes = append(tr.app.Volumes, Volume{Name: declared.Name, External: true})
		}
	} else {
		maps.Copy(o.Labels, tr.project.labels(escapeValues(declared.Labels)))
		o.DriverConfig = tr.volumeDriver(v.Source, declared)
	}

	switch options := declared.DriverOpts; {
	case binds(options["o"]):
		tr.needs.usesFolder = tr.needs.usesFolder || !absolute(options["device"])
		tr.needs.usePath(v, path.Clean(options["device"]), "its volume "+v.Source+" is the directory "+options["device"])
	case rules.OnDisk(options["type"]):
		tr.needs.usePath(v, options["device"], "its volume "+v.Source+" is the disk "+options["device"])
	case options["type"] == "tmpfs":
		tr.needs.ties = appendNew(tr.needs.ties, tie{kind: memory, name: declared.Name})
	case options["type"] == "": // all other types are on a server
		tr.needs.ties = appendNew(tr.needs.ties, tie{kind: volume, name: declared.Name})
	}
	tr.mount(v, mount.Mount{Type: mount.TypeVolume, Source: declared.Name, VolumeOptions: o})
}

// volumeDriver returns the options with which a host creates a volume.
func (tr *mountTranslator) volumeDriver(key string, v types.VolumeConfig) *mount.Driver {
	if v.Driver != "" && v.Driver != "local" {
		tr.report.problems.refuse([]string{"volumes", key, "driver"}, "volume plugins are not supported: use the local driver, which also mounts NFS and CIFS")
	}
	if len(v.DriverOpts) == 0 {
		return nil
	}

	at, options := []string{"volumes", key, "driver_opts"}, maps.Clone(v.DriverOpts)
	switch device, kinds := options["device"], []string{"tmpfs", "nfs", "nfs4", "cifs", "smb3"}; {
	case v.Driver != "" && v.Driver != "local":
	case options["size"] != "":
		tr.report.problems.refuse(at, "a local volume has no quota: leave out size")
	case options["type"] == "" || device == "":
		tr.report.problems.refuse(at, "the local driver takes type, device and o: give the first two, or leave all out")
	case !binds(options["o"]) && !slices.Contains(kinds, options["type"]) && !rules.OnDisk(options["type"]):
		tr.report.problems.refuse(at, "volumes of type %s are not supported: mount it on the host, and bind that directory", options["type"])
	case binds(options["o"]) && !absolute(device) && tr.site.Folder == "":
		tr.report.problems.refuse(at, "%s is in the project's folder, which is on no host: mount it directly, as ./%[1]s:TARGET", device)
	case binds(options["o"]) && !absolute(device):
		options["device"] = path.Join(tr.site.Folder, device)
	}
	return &mount.Driver{Name: "local", Options: escapeValues(options)}
}

// binds reports whether a volume's mount flags make it a directory of the host.
func binds(flags string) bool {
	return slices.ContainsFunc(strings.Split(flags, ","), func(f string) bool { return f == "bind" || f == "rbind" })
}

func escapeValues(m map[string]string) map[string]string {
	out := map[string]string{}
	for key, v := range m {
		out[key] = escape(v)
	}
	return out
}

// mounted reports whether a container has something at a clean, absolute path.
func mounted(c *swarm.ContainerSpec, tmpfs map[string]string, target string) bool {
	return slices.ContainsFunc(c.Mounts, func(m mount.Mount) bool { return m.Target == escape(target) }) ||
		slices.ContainsFunc(c.Configs, func(r *swarm.ConfigReference) bool { return value(r.File).Name == target }) ||
		slices.ContainsFunc(c.Secrets, func(r *swarm.SecretReference) bool { return value(r.File).Name == target }) ||
		slices.ContainsFunc(slices.Collect(maps.Keys(tmpfs)), func(at string) bool { return path.Clean(at) == target })
}

// anonymousVolumeName names an anonymous volume.
func anonymousVolumeName(service, target string) string {
	return nameAfter(service, target) + api.AnonymousVolumeSuffix
}
