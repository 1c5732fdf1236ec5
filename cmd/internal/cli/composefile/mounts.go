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
	rules "github.com/minictl/minictl/runtime/container"
)

// setMounts translates volumes and tmpfs.
func (s *service) setMounts() {
	s.setDockerPaths()
	for _, entry := range s.Tmpfs {
		s.set("tmpfs", func() {
			target, options, _ := strings.Cut(entry, ":")
			all := map[string]string{target: options}
			maps.Copy(all, s.host.Tmpfs)
			s.host.Tmpfs = all
		})
	}

	for _, v := range s.Volumes {
		if name := s.volumeTakenForDrive(v); name != "" {
			s.refuse("volumes", "compose takes %s: for a Windows drive, and would not mount the volume %[1]s: give that a longer name", name)
			continue
		}
		v.Target = path.Join("/", v.Target)
		switch {
		case v.Target == "/":
			s.refuse("volumes", "nothing can be mounted at /: choose a directory")
		case v.Type == types.VolumeTypeBind && !absolute(v.Source):
			s.mountRelative(v)
		case v.Type == types.VolumeTypeBind:
			s.mountHostPath(v)
		case v.Type == types.VolumeTypeVolume:
			s.mountVolume(v)
		case v.Type == types.VolumeTypeTmpfs:
			o := value(v.Tmpfs)
			s.mount(v, mount.Mount{Type: mount.TypeTmpfs, TmpfsOptions: &mount.TmpfsOptions{SizeBytes: int64(o.Size), Mode: fs.FileMode(o.Mode)}})
		default:
			s.refuse("volumes", "%s has the type %s, which is not supported: use a volume, or copy the files into the image", v.Target, v.Type)
		}
	}
}

// mount adds m at the target of v.
func (s *service) mount(v types.ServiceVolumeConfig, m mount.Mount) {
	m.Target, m.ReadOnly = s.literal(v.Target), v.ReadOnly
	s.container().Mounts = append(s.container().Mounts, m)
}

func (s *service) mountHostPath(v types.ServiceVolumeConfig) {
	source := path.Clean(v.Source)
	switch name := path.Base(source); {
	case !path.IsAbs(source):
		s.refuse("volumes", "%s is a path of this computer, not of a host: write it relative to the project's folder", v.Source)
	case rules.IsSameOnAllHosts(source):
	case name == "docker.sock" || name == "minictl.sock":
		s.need(true, "it mounts "+source+", which shows only that host's containers")
		s.paths = append(s.paths, hostPath{path: source})
	default:
		s.usePath(v, source, "it mounts "+source)
	}
	s.bindMount(v, source)
}

// usePath keeps the service on the host that has a mount's files.
func (s *service) usePath(v types.ServiceVolumeConfig, source, reason string) {
	s.need(true, reason)
	s.paths, s.exclusive = append(s.paths, hostPath{source, !v.ReadOnly}), s.exclusive || !v.ReadOnly
}

func (s *service) bindMount(v types.ServiceVolumeConfig, source string) {
	if s.mountCopiedDir(v, source) {
		return
	}

	given := value(v.Bind)
	o := &mount.BindOptions{CreateMountpoint: creates(v), Propagation: mount.Propagation(given.Propagation)}
	if o.Propagation != "" && !slices.Contains(mount.Propagations, o.Propagation) {
		s.refuse("volumes", "the propagation %q is unknown: choose rprivate, rshared or rslave", o.Propagation)
	}

	o.NonRecursive = given.Recursive == "disabled"
	o.ReadOnlyNonRecursive = given.Recursive == "writable" && v.ReadOnly
	o.ReadOnlyForceRecursive = given.Recursive == "readonly" && v.ReadOnly
	s.mount(v, mount.Mount{Type: mount.TypeBind, Source: s.literal(source), BindOptions: o})
}

// creates reports whether a bind's missing source becomes an empty directory.
func creates(v types.ServiceVolumeConfig) bool { return v.Bind == nil || bool(v.Bind.CreateHostPath) }

func (s *service) mountVolume(v types.ServiceVolumeConfig) {
	given := value(v.Volume)
	o := &mount.VolumeOptions{NoCopy: given.NoCopy, Subpath: given.Subpath, Labels: s.t.labels(escapeValues(given.Labels))}
	s.exclusive = s.exclusive || !v.ReadOnly
	if v.Source == "" {
		s.mount(v, mount.Mount{Type: mount.TypeVolume, Source: anonymousVolumeName(s.spec.Name, v.Target), VolumeOptions: o})
		return
	}

	declared := s.t.model.Volumes[v.Source]
	if !rules.ValidName(declared.Name) {
		s.t.refuse([]string{"volumes", v.Source, "name"}, "%q is not a valid name for a volume: use letters, digits and _.-", declared.Name)
	}
	if declared.External {
		o.Labels = nil
		if !slices.ContainsFunc(s.t.app.Volumes, func(v Volume) bool { return v.Name == declared.Name }) {
			s.t.app.Volumes = append(s.t.app.Volumes, Volume{Name: declared.Name, External: true})
		}
	} else {
		maps.Copy(o.Labels, s.t.labels(escapeValues(declared.Labels)))
		o.DriverConfig = s.volumeDriver(v.Source, declared)
	}

	switch options := declared.DriverOpts; {
	case binds(options["o"]):
		s.usesFolder = s.usesFolder || !absolute(options["device"])
		s.usePath(v, path.Clean(options["device"]), "its volume "+v.Source+" is the directory "+options["device"])
	case rules.OnDisk(options["type"]):
		s.usePath(v, options["device"], "its volume "+v.Source+" is the disk "+options["device"])
	case options["type"] == "tmpfs":
		s.ties = appendNew(s.ties, tie{kind: memory, name: declared.Name})
	case options["type"] == "": // all other types are on a server
		s.ties = appendNew(s.ties, tie{kind: volume, name: declared.Name})
	}
	s.mount(v, mount.Mount{Type: mount.TypeVolume, Source: declared.Name, VolumeOptions: o})
}

// volumeDriver returns the options with which a host creates a volume.
func (s *service) volumeDriver(key string, v types.VolumeConfig) *mount.Driver {
	if v.Driver != "" && v.Driver != "local" {
		s.t.refuse([]string{"volumes", key, "driver"}, "volume plugins are not supported: use the local driver, which also mounts NFS and CIFS")
	}
	if len(v.DriverOpts) == 0 {
		return nil
	}

	at, options := []string{"volumes", key, "driver_opts"}, maps.Clone(v.DriverOpts)
	switch device, kinds := options["device"], []string{"tmpfs", "nfs", "nfs4", "cifs", "smb3"}; {
	case v.Driver != "" && v.Driver != "local":
	case options["size"] != "":
		s.t.refuse(at, "a local volume has no quota: leave out size")
	case options["type"] == "" || device == "":
		s.t.refuse(at, "the local driver takes type, device and o: give the first two, or leave all out")
	case !binds(options["o"]) && !slices.Contains(kinds, options["type"]) && !rules.OnDisk(options["type"]):
		s.t.refuse(at, "volumes of type %s are not supported: mount it on the host, and bind that directory", options["type"])
	case binds(options["o"]) && !absolute(device) && s.t.site.Folder == "":
		s.t.refuse(at, "%s is in the project's folder, which is on no host: mount it directly, as ./%[1]s:TARGET", device)
	case binds(options["o"]) && !absolute(device):
		options["device"] = path.Join(s.t.site.Folder, device)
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
