package composefile

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/pkg/filetree"
)

// use is some paths, as written, and the services that mount them.
type use struct {
	paths []string
	by    []string
}

func (u *use) add(service, path string) {
	u.paths, u.by = appendNew(u.paths, path), appendNew(u.by, service)
	slices.Sort(u.paths)
}

// sensitive matches the usual names of files with passwords and private keys.
var sensitive = regexp.MustCompile(`(?i)\.env(\.(local|prod\w*))?$|\.(key|p12|pfx)$|key.*\.pem$|^id_[a-z\d]+$|^\.?(ht|pg)pass(wd)?$`)

const (
	secretsAdvice = ": put keys and passwords under secrets, and mount only what is needed"
	showsSecrets  = "minictl config inspect shows %s" + secretsAdvice
)

// IsSensitive reports whether a file's name, without its directory, suggests passwords or keys. A repository may have any in its history.
func IsSensitive(name string) bool { return sensitive.MatchString(name) || name == filetree.GitDir }

// sentPaths are the paths that travel in one form.
type sentPaths struct {
	use
	sensitive use // the files in them that seem to hold secrets
}

// travels records that a service gets a copy of a path.
func (f *folder) travels(sent *sentPaths, service, root string) {
	sent.add(service, f.written(root))
	for _, file := range filesIn(root) {
		if at := filepath.Join(root, file.name); IsSensitive(filepath.Base(at)) {
			sent.sensitive.add(service, f.written(at))
		}
	}
}

// explainSent names the paths that travel in some form. exposure is a format for the sensitive files among them.
func (f *folder) explainSent(sent sentPaths, form, exposure string) {
	if len(sent.paths) > 0 {
		f.t.noteOn(sent.by, "a copy of %s travels with each deploy, as %s, which is not encrypted", strings.Join(sent.paths, ", "), form)
	}
	if paths := sent.sensitive.paths; len(paths) > 0 {
		f.t.noteOn(sent.sensitive.by, exposure, some(paths))
	}
}

// explain says what travels, and what stays, why, and where.
func (f *folder) explain() {
	f.explainSent(f.inConfigs, "a config", showsSecrets)
	f.explainSent(f.inImages, "an image", "whoever can read images sees %s"+secretsAdvice)

	site := f.t.site
	where := "in a volume, which gets your edits until a container writes to it"
	if site.Folder != "" {
		where = "in this folder on " + site.Home
	}

	for why, u := range sorted(f.stay) {
		switch {
		case site.Folder != "" && !f.isHomes():
		case len(u.paths) > 1:
			f.t.noteOn(u.by, "each of %s stays %s, because %s", strings.Join(u.paths, ", "), where, why)
		default:
			f.t.noteOn(u.by, "%s stays %s, because %s", u.paths[0], where, why)
		}
	}
}

// isHomes reports whether the project's folder is the Site's, perhaps by another name.
func (f *folder) isHomes() bool {
	if !f.t.site.Here {
		return false
	}

	here, err := os.Stat(f.t.Dir)
	there, siteErr := os.Stat(f.t.site.Folder)
	return err == nil && siteErr == nil && os.SameFile(here, there)
}

// noteSubpath says that a path which is mounted for the first time may be missing from a volume that is filled already.
func (tr *mountTranslator) noteSubpath(volume, subpath, local string) {
	var filled, known bool
	for _, deployed := range value(tr.site.ExistingData).Services {
		for _, m := range deployed.TaskTemplate.ContainerSpec.Mounts {
			filled = filled || m.Source == volume
			known = known || m.Source == volume && within(value(m.VolumeOptions).Subpath, subpath)
		}
	}

	if filled && !known && subpath != "" {
		tr.report.note("%s is a path in the volume %s: %s starts only if the path exists there, or arrives as an edit",
			tr.folder.written(local), volume, tr.given.Name)
	}
}

// noteFrozenDirectory names the key for a directory on the server that could be the live one, but keeps its stored state.
func (tr *mountTranslator) noteFrozenDirectory(local string, info fs.FileInfo) {
	f := tr.folder
	if info != nil && info.IsDir() && f.given[local] == "" && f.isHomes() && !f.isReadElsewhere(local) {
		tr.report.note("%s sees changes to %s only after a deploy: %s: host mounts the directory itself", tr.given.Name, f.written(local), keyMount)
	}
}
