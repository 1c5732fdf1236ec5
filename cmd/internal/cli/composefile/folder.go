package composefile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// folder turns relative mounts into what their states say; see mountstate.go. Its paths are this client's, and absolute.
type folder struct {
	t *translation
	// live are the paths that some service writes, or that overlap those. Inactive services count, so that a profile does not
	// change which volume a path is in.
	live    []string
	writers []writer
	seeds   map[string]*fileTree // by topmost path
	hosts   map[string]string    // where each is filled, by its volume's name

	writable map[string][]writableMount // by topmost path

	given  map[string]api.MountState    // by topmost path
	stored map[string]api.RelativeMount // before this deploy

	stay      map[string]*use // the paths that do not travel, by reason
	inConfigs sentPaths
	inImages  sentPaths
}

func newFolder(t *translation) *folder {
	f := &folder{t: t, seeds: map[string]*fileTree{}, hosts: map[string]string{}, stay: map[string]*use{}}
	f.writable = map[string][]writableMount{}
	var written, read []string
	addWritten := func(service, local string) {
		written = append(written, local)
		f.writers = append(f.writers, writer{service: service, path: local})
	}
	for name, s := range sorted(t.model.AllServices()) {
		for _, v := range s.Volumes {
			device := t.model.Volumes[v.Source].DriverOpts
			if v.Type == types.VolumeTypeVolume && binds(device["o"]) {
				v.Type, v.Source = types.VolumeTypeBind, device["device"]
			}

			switch {
			case v.Type != types.VolumeTypeBind:
			case absolute(v.Source):
				if !v.ReadOnly && t.site.Folder != "" && f.reaches(path.Clean(v.Source)) {
					addWritten(name, f.local(below(t.site.Folder, v.Source)))
				}
				if !v.ReadOnly && !within(t.Dir, path.Clean(v.Source)) {
					f.writers = append(f.writers, writer{service: name, path: path.Clean(v.Source), isOnHost: true})
				}
			case v.ReadOnly:
				read = append(read, f.local(v.Source))
			default:
				addWritten(name, f.local(v.Source))
			}
		}
	}

	f.live = slices.Concat(written, slices.DeleteFunc(read, func(p string) bool {
		return !slices.ContainsFunc(written, func(w string) bool { return within(p, w) || within(w, p) })
	}))

	f.stored = value(t.site.ExistingData).RelativeMounts
	t.app.RelativeMounts = map[string]api.RelativeMount{}
	maps.Copy(t.app.RelativeMounts, f.stored) // services that this deploy leaves out may still mount those paths
	f.given = map[string]api.MountState{}
	f.readGivenStates()
	return f
}

// reaches reports whether a path of Home may be one that a relative mount means. A mount of / or /home is for other purposes.
func (f *folder) reaches(p string) bool {
	return path.IsAbs(p) && (p == f.t.site.Folder || !within(f.t.site.Folder, p))
}

func (f *folder) local(source string) string { return filepath.Join(f.t.Dir, source) }

// written returns a path as a file would have it.
func (f *folder) written(local string) string {
	rel := below(f.t.Dir, local)
	if rel == "." || rel == ".." || strings.HasPrefix(rel, "../") {
		return rel
	}
	return "./" + rel
}

// below returns the way from dir to p.
func below(dir, p string) string {
	rel, _ := filepath.Rel(dir, p) // both are absolute, and on one drive
	return filepath.ToSlash(rel)
}

func (tr *mountTranslator) mountRelative(v types.ServiceVolumeConfig) {
	f := tr.folder
	source := fileTree{root: f.local(v.Source), mountPoints: tr.mountPoints(v.Target)}
	info, err := os.Stat(source.root)
	missing := errors.Is(err, fs.ErrNotExist)

	state := f.knownState(source.root)
	switch state {
	case "":
		state = tr.chooseFirstState(source, v)
	case api.MountCopy:
		if why := tr.tryTravel(source, v); why != "" {
			tr.report.refuse("volumes", "%s is sent with each deploy, but now %s: mend that, or give the mount %s: data", f.written(source.root), why, keyMount)
		}
	default:
	}

	// A missing file that is only read was probably forgotten, so it gets its state once it is there.
	if !missing || slices.Contains(f.live, source.root) || f.knownState(source.root) != "" {
		f.record(source.root, state)
	}
	if state == api.MountCopy {
		tr.noteFrozenDirectory(source.root, info)
		return
	}

	f.recordMount(source.root, state)
	tr.needs.usesFolder = true
	if state == api.MountHost {
		tr.keepWithPath(source.root)
		tr.addHomeMount(source, v)
		tr.needs.usePath(v, path.Join(tr.site.Folder, v.Source), "it mounts "+f.written(source.root))
		tr.bindMount(v, path.Join(tr.site.Folder, v.Source))
		return
	}

	switch {
	case missing && !creates(v):
		tr.report.refuse("volumes", "%s does not exist: create it, or leave out create_host_path: false", f.written(source.root))
	case info != nil && !info.IsDir() && !info.Mode().IsRegular():
		tr.report.refuse("volumes", "%s is neither a file nor a directory, so no host can get a copy: deploy on the host that has it", f.written(source.root))
	}
	tr.noteUnwritable(v, info)
	tr.mountCopy(source, v)
}

// tryTravel mounts a path as a copy, or says why it cannot.
func (tr *mountTranslator) tryTravel(source fileTree, v types.ServiceVolumeConfig) (whyNot string) {
	info, err := os.Stat(source.root)
	live := slices.Contains(tr.folder.live, source.root)
	switch propagation := value(v.Bind).Propagation; {
	case live && err == nil && info.Mode().IsRegular():
		return "it is a file that a service can write: add :ro to that service's mount if it should travel"
	case live:
		return "a service can write there"
	case propagation != "" && !strings.HasSuffix(propagation, "private"):
		return "it receives the host's mounts"
	case errors.Is(err, fs.ErrNotExist):
		return "it does not exist here"
	}
	if err := tr.travel(source, v); err != nil {
		return err.Error()
	}
	return ""
}

// mountPoints returns where the service mounts something below a directory, relative to it, and whether that is a directory.
func (tr *mountTranslator) mountPoints(dir string) map[string]bool {
	points := map[string]bool{}
	add := func(target string, isDir bool) {
		if target = path.Join("/", target); target != dir && within(target, dir) {
			points[strings.TrimPrefix(target, dir+"/")] = isDir
		}
	}

	for _, v := range tr.given.Volumes {
		source := v.Source
		if !absolute(source) {
			source = tr.folder.local(source)
		}
		info, err := os.Stat(source)
		add(v.Target, v.Type != types.VolumeTypeBind || err != nil || info.IsDir())
	}
	for _, entry := range tr.given.Tmpfs {
		target, _, _ := strings.Cut(entry, ":")
		add(target, true)
	}
	for _, r := range fileReferences(tr.project, tr.given) {
		add(r.Target, false)
	}
	return points
}

// travel mounts a file or a directory as a config, or uploads it if it is too large for that. Its error says why it cannot.
func (tr *mountTranslator) travel(source fileTree, v types.ServiceVolumeConfig) error {
	source.adjust = tr.files.adjustAttributes(v.Target, tr.files.deployedAt(v.Target), nil, "")
	c, err := readContent(source, api.MaxConfig)
	if _, isTooLarge := errors.AsType[tooLargeError](err); isTooLarge {
		tr.upload(source, v)
		tr.folder.travels(&tr.folder.inImages, tr.given.Name, source.root)
		return nil
	}
	if err != nil {
		return err
	}

	c.file = source.root
	c.mountPoints = source.addedMountPoints()
	name := tr.contents.addConfig(tr.folder.copyName(v.Source), c)
	tr.files.addConfigReference(name, c.target(v.Target))
	tr.folder.travels(&tr.folder.inConfigs, tr.given.Name, source.root)
	return nil
}

// copyName returns the name of a path's config, without its hash.
func (f *folder) copyName(source string) string {
	return f.t.Name + "_" + api.Slug(source, api.MaxObjectName)
}

// mountCopy mounts a path from the volume that it is in. What is below it in other volumes is mounted on top.
func (tr *mountTranslator) mountCopy(source fileTree, v types.ServiceVolumeConfig) {
	f := tr.folder
	for _, top := range f.topsBelow(source.root) {
		inner, rel := v, below(source.root, top)
		inner.Target = path.Join(v.Target, rel)
		if tr.covers(v.Target, inner.Target) {
			continue
		}

		info, err := os.Stat(top)
		source.mountPoints[rel] = err != nil || info.IsDir()
		tr.mountFrom(top, fileTree{root: top, mountPoints: tr.mountPoints(inner.Target)}, inner)
	}
	tr.mountFrom(f.top(source.root), source, v)
}

// covers reports whether the files mount something below dir that hides a target.
func (tr *mountTranslator) covers(dir, target string) bool {
	for point := range tr.mountPoints(dir) {
		if within(target, path.Join(dir, point)) {
			return true
		}
	}
	return false
}

// top returns the path whose volume p is in: the nearest that has one already, or else the topmost that is mounted. So data stays
// where it is when a mount around it comes or goes.
func (f *folder) top(p string) string {
	if !slices.Contains(f.live, p) {
		return p
	}

	had, left := value(f.t.site.ExistingData), []string{}
	for name := range f.t.model.AllServices() {
		left = append(left, had.Left[f.t.fullName(name)]...)
	}
	for _, volumes := range [][]string{had.Mounted, left} {
		for dir, last := p, ""; dir != last; dir, last = filepath.Dir(dir), dir {
			if slices.Contains(volumes, f.volumeName(dir)) {
				return dir
			}
		}
	}

	for _, other := range f.live {
		if within(p, other) {
			p = other
		}
	}
	return p
}

// topsBelow returns the paths below dir that have a volume of their own, sorted.
func (f *folder) topsBelow(dir string) (tops []string) {
	for _, p := range f.live {
		if top := f.top(p); top != dir && within(top, dir) {
			tops = appendNew(tops, top)
		}
	}
	slices.Sort(tops)
	return tops
}

// mountFrom mounts a path from the volume that starts as a copy of top.
func (tr *mountTranslator) mountFrom(top string, source fileTree, v types.ServiceVolumeConfig) {
	f := tr.folder
	if f.seeds[top] == nil {
		f.seeds[top] = &fileTree{root: top, mountPoints: map[string]bool{}}
	}

	subpath := below(top, source.root)
	if info, err := os.Stat(top); err == nil && !info.IsDir() {
		subpath = filepath.Base(top)
	} else {
		f.seeds[top].mountPoints[subpath] = true
		for point, isDir := range source.mountPoints {
			f.seeds[top].mountPoints[path.Join(subpath, point)] = isDir
		}
	}
	if !v.ReadOnly {
		_, group, _ := strings.Cut(tr.given.User, ":")
		f.addWritableMount(top, writableMount{service: tr.given.Name, target: v.Target, group: group, local: source.root, subpath: subpath})
	}
	if subpath == "." {
		subpath = ""
	}

	name := f.volumeName(top)
	tr.noteSubpath(name, subpath, source.root)
	tr.needs.ties = appendNew(tr.needs.ties, tie{kind: copied, name: name})
	tr.mount(v, mount.Mount{
		Type: mount.TypeVolume, Source: name, VolumeOptions: &mount.VolumeOptions{NoCopy: true, Subpath: subpath, Labels: tr.project.labels(nil)},
	})
}

func (f *folder) volumeName(top string) string { return nameAfter(f.t.Name, below(f.t.Dir, top)) }

// volumes returns the volumes that stand for paths.
func (f *folder) volumes() (out []Volume) {
	for _, top := range slices.Sorted(maps.Keys(f.seeds)) {
		name := f.volumeName(top)
		v := Volume{Name: name, Path: f.written(top), Host: f.hosts[name]}
		v.source = &origin{
			root:      top,
			isData:    f.t.app.RelativeMounts[f.written(top)].State == api.MountData,
			isUnowned: f.t.checkout.IsDesktop,
			checkout:  f.t.checkout,
			mounts:    f.writable[top],
			pack:      sync.OnceValues(func() (packedFiles, error) { return f.t.packEdits(*f.seeds[top]) }),
			toConfig:  func(c content) swarm.ConfigSpec { return f.t.spec(name, c) },
			deployed:  value(f.t.site.ExistingData).deployedFiles(name),
			labels:    f.t.labels(nil),

			addedMountPoints: f.seeds[top].addedMountPoints,
		}
		v.source.deployedArchive = value(f.t.site.ExistingData).config(v.source.deployed.Config).Data
		v.source.keepsAttributes = value(f.t.site.ExistingData).KeepsAttributes
		if !slices.Contains(value(f.t.site.ExistingData).Mounted, name) {
			v.source.noFiles = v.source.toConfig(emptyArchive())
		}
		v.Seed = func(w io.Writer) error {
			seed := *f.seeds[top]
			if v.source.isUnowned {
				seed.adjust = disown
			}
			if err := seed.pack(w, packWithTimes); err != nil {
				return fmt.Errorf("read %s: %w", f.written(top), err)
			}
			return nil
		}
		out = append(out, v)
	}
	return out
}
