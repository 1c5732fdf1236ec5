package composefile

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// content is what a secret or a config holds, with the owner and the mode that its file has by default.
type content struct {
	data     []byte
	sum      []byte // of the data before compression, which another release may do differently
	labels   map[string]string
	template string // the driver
	uid, gid int
	mode     fs.FileMode

	file          string   // the project's, if a secret or a config has been read from one
	mountPoints   []string // see fileTree.addedMountPoints
	runningSecret string   // the name of the secret that stands in for a missing file; there is no data then
}

func textContent(data []byte) content {
	sum := sha256.Sum256(data)
	return content{data: data, sum: sum[:], labels: map[string]string{}, mode: 0o444}
}

// tooLargeError means that a path does not fit into a secret or a config.
type tooLargeError struct{ error }

func tooLarge(format string, limit int) error { return tooLargeError{fmt.Errorf(format, limit)} }

// readContent reads a file, or packs a directory. Its errors complete the sentence "it cannot travel, because".
func readContent(source fileTree, limit int) (content, error) {
	info, err := os.Stat(source.root)
	if err != nil {
		return content{}, err
	}

	var c content
	switch {
	case info.IsDir():
		c, err = packContent(source, limit)
	case !info.Mode().IsRegular():
		err = errors.New("it is neither a file nor a directory")
	case info.Size() >= int64(limit):
		err = tooLarge("it is larger than %d KiB", limit>>10)
	default:
		var data []byte
		data, err = os.ReadFile(source.root)
		c = textContent(data)
	}
	if err != nil {
		return content{}, err
	}

	h, err := source.rootHeader(info)
	if err != nil {
		return content{}, err
	}
	c.uid, c.gid, c.mode = h.Uid, h.Gid, fs.FileMode(h.Mode).Perm()
	return c, nil
}

func packContent(source fileTree, limit int) (content, error) {
	var packed bytes.Buffer
	sum := sha256.New()
	zip := gzip.NewWriter(&bounded{&packed, limit, tooLarge("it is larger than %d KiB when compressed", limit>>10)})
	plain := &bounded{io.MultiWriter(zip, sum), api.MaxArchiveSize, tooLarge("it is larger than %d MiB", api.MaxArchiveSize>>20)}

	if err := source.pack(plain, packReproducible); err != nil {
		return content{}, err
	}
	if err := zip.Close(); err != nil {
		return content{}, err
	}
	return content{data: packed.Bytes(), sum: sum.Sum(nil), labels: map[string]string{api.LabelArchive: "true"}}, nil
}

// bounded is a writer that fails once its room is used up.
type bounded struct {
	io.Writer
	room int
	full error
}

// Write implements io.Writer.
func (b *bounded) Write(p []byte) (int, error) {
	if b.room -= len(p); b.room <= 0 {
		return 0, b.full
	}
	return b.Writer.Write(p)
}

func (c content) directory() bool { return c.labels[api.LabelArchive] != "" }

// target returns the file that the content is in a container.
func (c content) target(name string) swarm.ConfigReferenceFileTarget {
	return swarm.ConfigReferenceFileTarget{Name: name, UID: strconv.Itoa(c.uid), GID: strconv.Itoa(c.gid), Mode: c.mode}
}

// spec returns the content under a name that changes with it. For a secret, the cluster chooses another: see RenameSecrets.
func (p *Project) spec(name string, c content) swarm.ConfigSpec {
	sum := sha256.Sum256(marshal([]any{p.Name, name, c.sum, c.labels, c.template}))
	suffix := fmt.Sprintf(".%x", sum[:4])
	name = api.ReplaceInvalidInName(name)
	name = api.Slug(name[:min(len(name), api.MaxObjectName-len(suffix))], api.MaxObjectName) + suffix

	out := swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name, Labels: p.labels(c.labels)}, Data: c.data}
	if len(c.data) == 0 {
		out.Labels[api.LabelEmpty] = "true"
	}
	if c.template != "" {
		out.Templating = &swarm.Driver{Name: c.template}
	}
	return out
}
