package composefile

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io/fs"
	"path"
	"strconv"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/checkout"
)

// A file that travels first has the owner and the mode that a bind mount would show. In another checkout these differ by accident,
// which must neither restart a service nor lock it out of a file. So a file keeps the attributes that it is deployed with, unless
// somebody has changed them on purpose.

// attributes are a file's owner and mode.
type attributes struct {
	uid, gid int
	mode     fs.FileMode // with the bits of tar.Header.Mode
}

func attributesOf(h *tar.Header) attributes { return attributes{h.Uid, h.Gid, fs.FileMode(h.Mode)} }

func (a attributes) applyTo(h *tar.Header) {
	h.Uid = a.uid
	h.Gid = a.gid
	h.Mode = int64(a.mode)
}

// access returns the bits that decide whether a program can read a file, and trusts it.
func (a attributes) access() fs.FileMode { return a.mode & 0o446 }

func (a attributes) isPublic() bool { return a.mode&0o444 == 0o444 }

// mayBeFromWindows reports whether a file may be executable only because its checkout had no modes.
func (a attributes) mayBeFromWindows() bool { return a == attributes{mode: 0o755} || a.mode == 0o777 }

// chooseAttributes returns the attributes for a file that is deployed already. isDoubtful is set if they leave out a difference that
// the user may have meant.
func chooseAttributes(c checkout.Checkout, local, deployed attributes) (chosen attributes, isDoubtful bool) {
	if !c.HasModes {
		return deployed, false
	}

	normalized := attributes{mode: c.Normalize(local.mode)}
	isMaskedByUmask := normalized.mode != local.mode && local.access() == deployed.access()&^c.Umask
	hasOtherAccess := local.access() != deployed.access() && normalized.access() != deployed.access() && !isMaskedByUmask
	hasOtherGroup := local.gid != deployed.gid && local.mode&0o044 == 0o040 && !isMaskedByUmask
	isSameUser := local.uid == deployed.uid
	wasChowned := !c.Owns(local.uid) && !(local.isPublic() && deployed.isPublic())
	wasChmodded := isSameUser && !c.IsDefault(local.mode) && (hasOtherAccess || hasOtherGroup)
	if wasChmodded || (wasChowned && !isSameUser) {
		return local, false
	}

	chosen = deployed
	switch {
	case checkout.IsExecutable(local.mode) == checkout.IsExecutable(deployed.mode):
	case checkout.IsExecutable(local.mode):
		chosen.mode = checkout.WithExecute(chosen.mode)
	case deployed.mayBeFromWindows():
		return deployed, true
	default:
		chosen.mode &^= 0o111
	}
	return chosen, hasOtherAccess || (!isSameUser && !deployed.isPublic())
}

// attributesOfNew returns the attributes for a file that is added to a deployed directory, as if the directory's owner had added it.
func attributesOfNew(c checkout.Checkout, local, dir attributes) attributes {
	if !c.Owns(local.uid) && c.HasModes {
		return local
	}
	return attributes{uid: dir.uid, gid: dir.gid, mode: local.mode | c.Normalize(local.mode)&dir.mode}
}

// keepAttributes returns the fileTree.adjust for the files that the service gets at a target, or nil if it has none there yet.
// givenMode is the mode that the compose file sets there, if any.
func (tr *fileTranslator) keepAttributes(target string, deployed map[string]*tar.Header, givenMode *types.FileMode) func(string, *tar.Header) {
	if !value(tr.site.ExistingData).KeepsAttributes || deployed["."] == nil {
		return nil
	}

	return func(name string, h *tar.Header) {
		if givenMode != nil && name == "." && h.Typeflag == tar.TypeReg {
			h.Mode = int64(*givenMode)
		}

		was := deployed[name]
		switch {
		case was != nil && was.Typeflag == tar.TypeSymlink && h.Typeflag == tar.TypeSymlink:
			attributesOf(was).applyTo(h)
		case was != nil && was.Typeflag == h.Typeflag:
			chosen, isDoubtful := chooseAttributes(tr.checkout, attributesOf(h), attributesOf(was))
			if name == "." {
				chosen = tr.resetDeletedAttributes(target, chosen, attributesOf(h))
			}
			isDoubtful = isDoubtful && chosen != attributesOf(h)
			chosen.applyTo(h)
			if isDoubtful {
				tr.app.Notes = appendNew(tr.app.Notes, fmt.Sprintf(
					"%s of %s keeps the owner and mode of an earlier deploy: --force-recreate takes this folder's", target, tr.given.Name))
			}
		case name != "." && deployed["."].Typeflag == tar.TypeDir:
			attributesOfNew(tr.checkout, attributesOf(h), attributesOf(deployed["."])).applyTo(h)
		}
	}
}

// recordGivenAttributes lets the next deploy tell the compose file's attributes from the checkout's.
func (tr *fileTranslator) recordGivenAttributes() {
	given := api.GivenAttributes{}
	for _, r := range fileReferences(tr.project, tr.given) {
		set := api.AttributeSet{UID: r.UID != "", GID: r.GID != "", Mode: r.Mode != nil}
		if set != (api.AttributeSet{}) && r.declared.File != "" {
			given[r.Target] = set
			tr.app.GivenAttributes[tr.spec.Name] = given
		}
	}
}

// resetDeletedAttributes returns chosen with the local value of each attribute that the compose file has stopped setting.
func (tr *fileTranslator) resetDeletedAttributes(target string, chosen, local attributes) attributes {
	before := tr.site.ExistingData.GivenAttributes[tr.spec.Name][target]
	now := tr.app.GivenAttributes[tr.spec.Name][target]
	if before.UID && !now.UID {
		chosen.uid = local.uid
	}
	if before.GID && !now.GID {
		chosen.gid = local.gid
	}
	if before.Mode && !now.Mode {
		chosen.mode = local.mode
	}
	return chosen
}

func (tr *fileTranslator) deployedAt(target string) map[string]*tar.Header {
	return value(tr.site.ExistingData).headersAt(tr.spec.Name, target)
}

// headersAt describes the files that a running service has at a target, by their paths relative to it.
func (h ExistingData) headersAt(service, target string) map[string]*tar.Header {
	container := value(h.Running()[service].TaskTemplate.ContainerSpec)
	for _, ref := range container.Secrets {
		if value(ref.File).Name == target {
			return headersOfFile(swarm.ConfigReferenceFileTarget(*ref.File))
		}
	}
	for _, ref := range container.Configs {
		if value(ref.File).Name != target {
			continue
		}
		if config := h.config(ref.ConfigName); config.Labels[api.LabelArchive] != "" {
			return headersOfArchive(config.Data)
		}
		return headersOfFile(*ref.File)
	}
	return nil
}

// config returns the cluster's config of a name, or the zero value.
func (h ExistingData) config(name string) swarm.ConfigSpec {
	for _, config := range h.Configs {
		if config.Spec.Name == name {
			return config.Spec
		}
	}
	return swarm.ConfigSpec{}
}

func headersOfFile(file swarm.ConfigReferenceFileTarget) map[string]*tar.Header {
	uid, _ := strconv.Atoi(file.UID) // the service would not run otherwise
	gid, _ := strconv.Atoi(file.GID)
	return map[string]*tar.Header{".": {Typeflag: tar.TypeReg, Uid: uid, Gid: gid, Mode: int64(file.Mode)}}
}

// headersOfArchive lists an archive that the cluster has validated.
func headersOfArchive(data []byte) map[string]*tar.Header {
	plain, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil
	}

	headers := map[string]*tar.Header{}
	archive := tar.NewReader(plain)
	for {
		h, err := archive.Next()
		if err != nil {
			return headers
		}
		headers[path.Clean(h.Name)] = h
	}
}
