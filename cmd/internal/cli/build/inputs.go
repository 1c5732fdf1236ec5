package build

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/distribution/reference"
	buildkit "github.com/moby/buildkit/client"
	"github.com/moby/buildkit/frontend/dockerfile/dfgitutil"
	"github.com/moby/buildkit/session/upload/uploadprovider"
	"github.com/tonistiigi/fsutil"

	"github.com/minictl/minictl/runtime/ctrd/buildkit/foldersync"
	"github.com/minictl/minictl/runtime/ctrd/buildkit/frontend"
)

// The names under which the frontend asks for folders.
const (
	contextName    = "context"
	dockerfileName = "dockerfile"
)

// imageScheme begins a named context that is an image.
const imageScheme = "docker-image://"

// inputs tells a build where its files are.
type inputs struct {
	opt   *buildkit.SolveOpt
	stdin io.Reader
	mode  func(fs.FileMode) fs.FileMode // returns the mode that the build gets for a file; may be nil

	folders foldersync.Folders // the same as opt.LocalMounts, from which the builder takes only single files
	temp    []string           // folders to remove
}

// add offers the context, the Dockerfile and the named contexts.
func (in *inputs) add(where, file string, named []string) error {
	in.opt.LocalMounts, in.folders = map[string]fsutil.FS{}, foldersync.Folders{}
	in.opt.Session = append(in.opt.Session, in.folders)

	var err error
	switch {
	case where == "-":
		err = in.fromStdin(file)
	case isFolder(where):
		err = in.fromFolder(where, file)
	case isRemote(where):
		err = in.fromRemote(where, file)
	default:
		err = fmt.Errorf("unable to prepare context: path %q not found, or not a folder", where)
	}
	if err != nil {
		return err
	}

	for _, entry := range named {
		if err := in.addNamed(entry); err != nil {
			return fmt.Errorf("--build-context %s: %w", entry, err)
		}
	}
	return nil
}

func isFolder(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// isRemote reports whether the builder fetches a context itself: a Git repository, an archive or a Dockerfile.
func isRemote(where string) bool {
	_, git, _ := dfgitutil.ParseGitRef(where)
	return git || strings.HasPrefix(where, "http://") || strings.HasPrefix(where, "https://")
}

func (in *inputs) fromFolder(dir, file string) error {
	// The builder keeps its copy of a folder under this key, and asks only for what differs.
	abs, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	host, _ := os.Hostname() // at worst two machines overwrite each other's copy
	in.opt.SharedKey = host + ":" + abs

	return errors.Join(in.mount(contextName, dir, ".dockerignore"), in.addDockerfile(cmp.Or(file, filepath.Join(dir, "Dockerfile"))))
}

// fromRemote takes a relative Dockerfile from the context.
func (in *inputs) fromRemote(url, file string) error {
	in.opt.FrontendAttrs[contextName] = url
	if file == "-" || filepath.IsAbs(file) {
		return in.addDockerfile(file)
	}
	in.opt.FrontendAttrs["filename"] = cmp.Or(filepath.ToSlash(file), "Dockerfile")
	return nil
}

// fromStdin reads an archive, or a Dockerfile that has no context.
func (in *inputs) fromStdin(file string) error {
	stdin := bufio.NewReader(in.stdin)
	in.stdin = stdin

	head, err := stdin.Peek(frontend.HeadSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read standard input: %w", err)
	}

	if frontend.IsArchive(head) {
		upload := uploadprovider.New()
		in.opt.Session = append(in.opt.Session, upload)
		in.opt.FrontendAttrs[contextName] = upload.Add(io.NopCloser(stdin))
		in.opt.FrontendAttrs["filename"] = cmp.Or(filepath.ToSlash(file), "Dockerfile")
		return nil
	}

	if file != "" {
		return errors.New("ambiguous Dockerfile source: both stdin and flag correspond to Dockerfiles")
	}
	empty, err := in.tempDir()
	if err != nil {
		return err
	}
	return errors.Join(in.mount(contextName, empty, ".dockerignore"), in.addDockerfile("-"))
}

// addDockerfile offers a file of this machine, or standard input.
func (in *inputs) addDockerfile(file string) error {
	if file == "-" {
		text, err := io.ReadAll(in.stdin)
		if err != nil {
			return fmt.Errorf("read standard input: %w", err)
		}

		dir, err := in.tempDir()
		if err != nil {
			return err
		}
		file = filepath.Join(dir, "Dockerfile")
		if err := os.WriteFile(file, text, 0o600); err != nil {
			return err
		}
	}

	in.opt.FrontendAttrs["filename"], in.opt.FrontendAttrs["dockerfilekey"] = filepath.Base(file), dockerfileName
	return in.mount(dockerfileName, filepath.Dir(file), filepath.Base(file)+".dockerignore")
}

// addNamed offers a context that FROM and COPY --from can name.
func (in *inputs) addNamed(entry string) error {
	name, source, _ := strings.Cut(entry, "=")
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil || source == "" {
		return errors.New("want NAME=SOURCE, with a name in lower case as an image has")
	}
	name = strings.TrimSuffix(reference.FamiliarString(named), ":latest") // as the frontend looks it up

	switch {
	case isFolder(source):
		in.opt.FrontendAttrs["context:"+name] = "local:named-" + name
		return in.mount("named-"+name, source, ".dockerignore")
	case isRemote(source), strings.HasPrefix(source, imageScheme):
		in.opt.FrontendAttrs["context:"+name] = source
		return nil
	}
	return errors.New("not supported, or no such folder: want a folder, a URL or docker-image://IMAGE")
}

// mount offers a folder. Its ignore file is tried first: one that cannot be read would arrive empty, and hide nothing.
func (in *inputs) mount(name, dir, ignore string) error {
	files, err := fsutil.NewFS(dir)
	if err == nil {
		_, err = ignored(filepath.Join(dir, ignore))
	}
	if err != nil {
		return fmt.Errorf("unable to prepare %s: %w", name, err)
	}
	in.opt.LocalMounts[name] = folder{files}
	in.folders[name] = foldersync.Folder{Dir: dir, Open: folder{files}.Open, Mode: in.mode}
	return nil
}

func (in *inputs) tempDir() (string, error) {
	dir, err := os.MkdirTemp("", "minictl-build-")
	if err == nil {
		in.temp = append(in.temp, dir)
	}
	return dir, err
}

func (in *inputs) remove() {
	for _, dir := range in.temp {
		_ = os.RemoveAll(dir)
	}
}

// folder sends a .dockerignore as BuildKit can read it.
type folder struct{ fsutil.FS }

// Open implements fsutil.FS.
func (f folder) Open(name string) (io.ReadCloser, error) {
	file, err := f.FS.Open(name)
	if err != nil || !strings.HasSuffix(name, ".dockerignore") {
		return file, err
	}
	defer file.Close()

	text, err := io.ReadAll(file)
	if err == nil {
		text, err = frontend.IgnoreText(text)
	}
	return io.NopCloser(bytes.NewReader(text)), err
}

// ignored returns the patterns in the first of some files that exists.
func ignored(files ...string) ([]string, error) {
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err == nil {
			return frontend.Ignored(file, text)
		}
		if !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
	}
	return nil, nil
}
