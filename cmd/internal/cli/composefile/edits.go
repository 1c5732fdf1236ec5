package composefile

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/checkout"
	"github.com/minictl/minictl/cmd/internal/pkg/filetree"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

// This file plans how the edits of a relative mount get into the volume that stands for it; see api/projectfiles.go.

// origin is the path of this client that a volume stands for.
type origin struct {
	root      string
	checkout  checkout.Checkout
	isData    bool // its state is api.MountData
	isUnowned bool // see manifest.Manifest
	toConfig  func(content) swarm.ConfigSpec
	pack      func() (packedFiles, error) // its errors are those of readContent
	noFiles   swarm.ConfigSpec            // an empty archive; set only if no service mounts the volume yet

	// For Application.Inputs.
	addedMountPoints func() []string
	hasUnsentFiles   bool // the deploy goes on although some files here do not get into the volume

	deployed        api.VolumeFiles // what the running services ask for
	deployedArchive []byte          // the data of that config

	labels          map[string]string // of a new volume, besides its manifest
	mounts          []writableMount
	keepsAttributes bool // see ExistingData.KeepsAttributes
}

// packedFiles is the present content of an origin.
type packedFiles struct {
	archive content
	tree    filetree.Tree
}

// VolumeInstance is one host's volume for a relative mount.
type VolumeInstance struct {
	mobyvolume.Volume
	Host  string
	Files *api.ProjectFiles // nil if the host was not asked
}

// packEdits packs the files of a volume. Owners are left to the host.
func (t *translation) packEdits(source fileTree) (packedFiles, error) {
	source.skipsGit = true
	source.adjust = func(_ string, h *tar.Header) {
		attributes{mode: t.checkout.Normalize(h.FileInfo().Mode()).Perm()}.applyTo(h)
	}
	c, err := packContent(source, api.MaxConfig)
	if err != nil {
		return packedFiles{}, err
	}
	tree, err := filetree.FromArchive(c.data)
	return packedFiles{archive: c, tree: tree}, err
}

// deployedFiles returns what the running services ask a volume to hold.
func (h ExistingData) deployedFiles(volume string) api.VolumeFiles {
	for _, spec := range sorted(h.Running()) {
		if files := api.VolumeFilesOf(spec.TaskTemplate.ContainerSpec)[volume]; files.Config != "" {
			return files
		}
	}
	return api.VolumeFiles{}
}

// CanSendEdits reports whether the volume stands for a path whose files a release can carry.
func (v Volume) CanSendEdits() bool {
	if v.source == nil || v.source.isData {
		return false
	}
	packed, err := v.source.pack()
	return err == nil && !isPlaceholder(packed.tree)
}

// isPlaceholder reports whether a folder is what a fresh checkout has in place of data. That must not empty a volume.
func isPlaceholder(tree filetree.Tree) bool {
	return !slices.ContainsFunc(tree.Files(), func(name string) bool {
		return len(tree[name].Data) > 0 && !isKeepFile(name)
	})
}

// isKeepFile reports whether a file may be there only so that git has its directory.
func isKeepFile(name string) bool {
	return slices.Contains([]string{".gitkeep", ".gitignore", ".keep"}, path.Base(name))
}

// EditLimits says what a deploy may do to a volume.
type EditLimits struct {
	LeftOut   []string // the volume's users that the deploy does not touch
	MayRemove bool     // files may go although only this checkout may lack them, or a restore has brought them
}

// PlanEdits returns the files that an existing volume is to have. It adds a new config to the application, and the edits that cannot
// arrive to Refusals.
func (a *Application) PlanEdits(ctx context.Context, v Volume, instances []VolumeInstance, limits EditLimits) api.VolumeFiles {
	files := a.chooseFiles(ctx, v, instances, limits)
	for _, instance := range instances {
		a.reportAccessChanges(v, instance)
	}

	// After compose down, no config has the edits any more. The new services must not ask for the original files instead.
	hasEdits := slices.ContainsFunc(instances, func(i VolumeInstance) bool {
		return manifest.FromLabels(i.Labels).Original != "" || value(i.Files).RestoreID != ""
	})
	if files.Config == "" && hasEdits && v.source.noFiles.Name != "" {
		a.Configs = append(a.Configs, v.source.noFiles)
		return api.VolumeFiles{Config: v.source.noFiles.Name}
	}
	return files
}

func emptyArchive() content {
	var packed bytes.Buffer
	_ = gzip.NewWriter(&packed).Close() // a Buffer does not fail
	return content{data: packed.Bytes(), labels: map[string]string{api.LabelArchive: "true"}}
}

// ifData ends the refusal of an edit that cannot arrive.
const ifData = "; if it is data, or you copy it with minictl compose cp, give the mount " + keyMount + ": data"

func (a *Application) chooseFiles(ctx context.Context, v Volume, instances []VolumeInstance, limits EditLimits) api.VolumeFiles {
	deployed := v.source.deployed
	if v.source.isData {
		return deployed
	}
	packed, err := v.source.pack()
	if err != nil {
		cure := "give the mount " + keyMount + ": copy"
		if len(v.source.mounts) > 0 {
			cure = "add :ro to every mount of it"
		}
		for _, instance := range instances {
			a.reportEdits(ctx, v, instance, fmt.Sprintf("%s cannot travel to its volume (%v): %s"+ifData, v.Path, err, cure))
		}
		return deployed
	}
	if isPlaceholder(packed.tree) {
		return deployed
	}

	deployedTree, _ := filetree.FromArchive(v.source.deployedArchive) // nil for the original files
	var needsConfig bool
	var removed, restoreIDs []string
	for _, instance := range instances {
		state := value(instance.Files)
		hasFiles := state.Current == packed.tree.Digest() && !v.source.addsExecutables(packed.tree, state.Executables)
		isInRelease := state.Original == packed.tree.Digest() && hasFiles
		if deployedTree != nil && len(deployedTree) == 0 {
			isInRelease = hasFiles
		} else if deployedTree != nil {
			isInRelease = deployedTree.Digest() == packed.tree.Digest() && !v.source.addsExecutables(packed.tree, deployedTree.Executables())
		}
		lacking := xslices.Filter(state.Names, func(name string) bool { return !packed.tree.HasFile(name) })
		isEdited := !isInRelease && packed.tree.Digest() != state.Original && packed.tree.Digest() != state.Deployed

		switch {
		case state.RestoreID != "" && !hasFiles && !limits.MayRemove && isEdited:
			a.refuse("the changes to %s do not arrive, because volume %s on %s has restored files: minictl deploy %s replaces them"+ifData,
				v.Path, v.Name, instance.Host, api.FlagForVolume(a.Specs(), v.Name))
		case state.RestoreID != "" && !hasFiles && !limits.MayRemove:
			a.AddUnapplied("volume %s on %s keeps its restored files, which differ from %s. To replace them:\n  minictl deploy %s",
				v.Name, instance.Host, v.Path, api.FlagForVolume(a.Specs(), v.Name))
		case state.RestoreID != "": // the user consents, or the restore has brought the same files
			restoreIDs = append(restoreIDs, state.RestoreID)
			needsConfig = true
			removed = appendNew(removed, lacking...)
		case state.Written && !hasFiles:
			a.reportEdits(ctx, v, instance, fmt.Sprintf("a container has written to the volume %s on %s: "+
				"add :ro to every mount of %s"+ifData, v.Name, instance.Host, v.Path))
		case state.Written: // it has these very files
		case !isInRelease: // an edit that can arrive, or a volume that has started empty after a loss
			needsConfig = true
			removed = appendNew(removed, lacking...)
		case state.Current != packed.tree.Digest():
			a.AddUnapplied("the changes to %s arrive on %s when a replica that mounts it starts there", v.Path, instance.Host)
		}
	}

	if !needsConfig || !a.addEdits(ctx, v, packed, removed, limits) {
		return deployed
	}
	files := api.VolumeFiles{Config: v.source.toConfig(packed.archive).Name}
	if limits.MayRemove {
		files.ReplacesRestores = slices.Sorted(slices.Values(restoreIDs))
	}
	return files
}

// addEdits adds the config with a volume's edited files, and reports whether the limits allow that. removed comes from a host.
func (a *Application) addEdits(ctx context.Context, v Volume, packed packedFiles, removed []string, limits EditLimits) bool {
	if len(limits.LeftOut) > 0 { // their next start would bring the earlier files back
		a.refuse("the changes to %s do not arrive, because this deploy leaves out %s: deploy all services that mount it",
			v.Path, strings.Join(limits.LeftOut, ", "))
		return false
	}
	if len(removed) > 0 {
		// A file that git ignores is missing from every other checkout, and the volume may have the only copy.
		if !limits.MayRemove && !checkout.IgnoresNone(ctx, v.source.root, removed) {
			a.refuse("the changes to %s do not arrive, because it lacks %q, which git may not have: %s removes that from %s"+ifData,
				v.Path, some(removed), api.FlagForVolume(a.Specs(), v.Name), v.Name)
			return false
		}
		a.Notes = append(a.Notes, fmt.Sprintf("the edit of %s removes %q from its volume", v.Path, some(removed)))
	}

	a.Configs = append(a.Configs, v.source.toConfig(packed.archive))
	a.Notes = append(a.Notes, "the edited "+v.Path+" travels to its volume as a config, which is not encrypted")
	isSensitive := func(name string) bool { return sensitive.MatchString(path.Base(name)) }
	if names := xslices.Filter(packed.tree.Files(), isSensitive); len(names) > 0 {
		a.Notes = append(a.Notes, fmt.Sprintf(showsSecrets, some(names)))
	}
	return true
}

// addsExecutables reports whether the user has made a file executable. The opposite is no edit, since Windows sends all files so.
func (o origin) addsExecutables(tree filetree.Tree, before []string) bool {
	return o.checkout.HasModes && slices.ContainsFunc(tree.Executables(), func(name string) bool { return !slices.Contains(before, name) })
}

// reportEdits refuses the files that differ from those which deploys have put into a volume, if there are any.
func (a *Application) reportEdits(ctx context.Context, v Volume, instance VolumeInstance, reason string) {
	recorded := manifest.FromLabels(instance.Labels)
	if packed, err := v.source.pack(); err == nil && packed.tree.Digest() == recorded.Deployed {
		return
	}

	changed := []string{"."}
	var unsure []string
	if cmp.Or(recorded.Original, recorded.Deployed) == recorded.Deployed {
		changed, unsure = changesSinceFilling(ctx, v.source, instance.Volume)
	}
	if len(changed) > 0 {
		a.refuse("the changes to %s do not arrive, because %s", someBelow(v.Path, changed), reason)
	} else if len(unsure) > 0 {
		v.source.hasUnsentFiles = true
		a.AddUnapplied("the files that git ignores in %s do not arrive, because %s", someBelow(v.Path, unsure), reason)
	}
}
