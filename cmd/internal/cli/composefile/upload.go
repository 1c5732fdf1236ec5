package composefile

import (
	"archive/tar"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Upload is a path in the state api.MountCopy that is too large for a config. Its services mount Tag, which a deploy must pin; see
// api/upload.go.
type Upload struct {
	Tag  string
	Path string // as the compose file has it

	source fileTree
	// adjust returns the fileTree.adjust that keeps the attributes of some uploaded files.
	adjust func(uploaded map[string]*tar.Header) func(string, *tar.Header)
}

var notInImageNames = regexp.MustCompile(`[^a-z0-9]+`)

// upload mounts a path from an image.
func (tr *mountTranslator) upload(source fileTree, v types.ServiceVolumeConfig) {
	written := tr.folder.written(source.root)

	// Services share an image only if they need the same mount points and owners in it.
	reader, _ := readerOf(tr.given, "")
	hash := api.ShortHash(fmt.Sprint(written, source.mountPoints, reader))
	name := notInImageNames.ReplaceAllString(strings.ToLower(tr.project.Name+"-"+api.Slug(written, 40)+"-"+hash), "-")

	u := Upload{Tag: name + api.UploadTag, Path: written, source: source}
	u.adjust = func(uploaded map[string]*tar.Header) func(string, *tar.Header) {
		if len(uploaded) == 0 { // the path may have outgrown its config
			uploaded = tr.files.deployedAt(v.Target)
		}
		return tr.files.adjustAttributes(v.Target, uploaded, nil, "")
	}
	if !slices.ContainsFunc(tr.app.Uploads, func(other Upload) bool { return other.Tag == u.Tag }) {
		tr.app.Uploads = append(tr.app.Uploads, u)
	}
	tr.app.inputs = append(tr.app.inputs, api.ProjectInput{Kind: api.InputUpload, Path: tr.project.sourcePath(source.root)})
	tr.mount(v, mount.Mount{Type: mount.TypeImage, Source: u.Tag, ImageOptions: &mount.ImageOptions{Subpath: api.UploadFiles}})
}

// Walk calls visit for the path, as ".", and for each file in it. uploaded describes the files of the last upload, if there is one.
func (u Upload) Walk(uploaded map[string]*tar.Header, visit func(localPath string, h *tar.Header) error) error {
	source := u.source
	source.adjust = u.adjust(uploaded)
	info, err := os.Stat(source.root)
	if err != nil {
		return err
	}
	if info.IsDir() {
		return source.walk(packWithTimes, visit)
	}

	h, err := source.rootHeader(info)
	if err != nil {
		return err
	}
	return visit(source.root, h)
}
