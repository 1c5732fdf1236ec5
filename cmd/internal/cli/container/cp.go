package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"github.com/docker/go-units"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// cpOptions are cp's flags.
type cpOptions struct {
	archive, follow, quiet bool
}

func newCpCommand(c *console.Console) *cobra.Command {
	var o cpOptions
	cmd := &cobra.Command{
		Use:   "cp [OPTIONS] CONTAINER:SRC_PATH DEST_PATH|-\n  minictl cp [OPTIONS] SRC_PATH|- CONTAINER:DEST_PATH",
		Short: "Copy files/folders between a container and the local filesystem",
		Long: `Copy files/folders between a container and the local filesystem

Use '-' as the source to read a tar archive from stdin and extract it to a directory of the container.
Use '-' as the destination to write the container's files to stdout as a tar archive.`,
		Example:               "  minictl cp web1:/etc/hosts .\n  minictl cp site/. web1:/usr/local/apache2/htdocs",
		Args:                  console.Exactly(2),
		ValidArgsFunction:     complete.First(2, complete.CopyPath(c)),
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("quiet") {
				o.quiet = !c.Out.IsTerminal()
			}
			return runCp(cmd.Context(), c, args[0], args[1], o)
		},
	}

	fs := cmd.Flags()
	fs.BoolVarP(&o.archive, "archive", "a", false, "Archive mode (copy all uid/gid information)")
	fs.BoolVarP(&o.follow, "follow-link", "L", false, "Always follow symbol link in SRC_PATH")
	fs.BoolVarP(&o.quiet, "quiet", "q", false, "Suppress progress output during copy. Progress output is automatically suppressed if no terminal is attached")
	return cmd
}

// cpClient is what cp needs of the daemon.
type cpClient interface {
	ContainerStatPath(ctx context.Context, id string, o client.ContainerStatPathOptions) (client.ContainerStatPathResult, error)
	CopyFromContainer(ctx context.Context, id string, o client.CopyFromContainerOptions) (client.CopyFromContainerResult, error)
	CopyToContainer(ctx context.Context, id string, o client.CopyToContainerOptions) (client.CopyToContainerResult, error)
}

// copier holds the state of one cp command.
type copier struct {
	cpOptions
	cl cpClient
	c  *console.Console
}

func runCp(ctx context.Context, c *console.Console, from, to string, o cpOptions) error {
	source, sourcePath := splitPath(from)
	target, targetPath := splitPath(to)
	switch {
	case source != "" && target != "":
		return errors.New("copying between containers is not supported")
	case source == "" && target == "":
		return errors.New("must specify at least one container source")
	case sourcePath == "" || targetPath == "":
		return errors.New("source and destination can not be empty")
	}

	return onContainerHost(ctx, c, cmp.Or(source, target), func(cl *client.Client, ref string) error {
		// An archive from stdin can be read only once, so the host must be right before the copy begins.
		if _, err := cl.ContainerInspect(ctx, ref, client.ContainerInspectOptions{}); c.IsMissingContainer(ctx, err) {
			return err
		}

		cp := &copier{o, cl, c}
		if source != "" {
			return cp.out(ctx, ref, sourcePath, targetPath)
		}
		return cp.in(ctx, sourcePath, ref, targetPath)
	})
}

// splitPath splits CONTAINER:PATH. An argument that is absolute, begins with a dot or a slash, or has no colon is a local path.
func splitPath(arg string) (container, p string) {
	name, rest, found := strings.Cut(arg, ":")
	beginsLikePath := strings.IndexAny(name, `./\`) == 0 // on Windows, a path without a drive is not absolute
	if filepath.IsAbs(arg) || !found || beginsLikePath {
		return "", arg
	}
	return name, rest
}

// These errors have docker's texts.
var (
	errNoDir   = errors.New("no such directory")
	errCopyDir = errors.New("cannot copy directory")
)

// copyTarget is the directory that a copy goes into, and its name there.
type copyTarget struct {
	dir  string
	name string // "." to copy only a directory's contents
}

// place applies cp's rule: copy into dest if it is an existing directory, and otherwise copy as dest.
func place(name string, isDir bool, dest string, exists, destIsDir bool) (copyTarget, error) {
	switch {
	case exists && destIsDir:
		return copyTarget{dest, name}, nil
	case exists && isDir:
		return copyTarget{}, errCopyDir
	case !exists && !isDir && assertsDir(dest):
		return copyTarget{}, errNoDir
	}
	clean := path.Clean(dest)
	return copyTarget{path.Dir(clean), path.Base(clean)}, nil
}

func assertsDir(p string) bool {
	return strings.HasSuffix(p, "/") || strings.HasSuffix(p, "/.") || p == "."
}

// containerSource is a path in a container that is copied.
type containerSource struct {
	path     string // as the user gave it, which names the copy
	resolved string // after --follow-link, which names the archive's entries
	isDir    bool
}

// out copies from a container.
func (cp *copier) out(ctx context.Context, id, source, dest string) error {
	from := containerSource{path: source, resolved: source}
	if cp.follow {
		st, err := cp.cl.ContainerStatPath(ctx, id, client.ContainerStatPathOptions{Path: source})
		if err == nil && st.Stat.Mode&fs.ModeSymlink != 0 {
			from.resolved = st.Stat.LinkTarget
		}
	}

	res, err := cp.cl.CopyFromContainer(ctx, id, client.CopyFromContainerOptions{SourcePath: from.resolved})
	if err != nil {
		return err
	}
	defer res.Content.Close()

	if dest == "-" {
		if cp.c.Out.IsTerminal() {
			return errors.New("refusing to write an archive to a terminal: redirect it, or name a directory")
		}
		_, err := io.Copy(cp.c.Out, res.Content)
		return err
	}

	from.isDir = res.Stat.Mode.IsDir()
	counted := &byteCount{r: res.Content}
	if err := saveLocal(ctx, counted, from, dest); err != nil {
		return err
	}

	cp.done(counted.n, dest)
	return nil
}

// in copies to a container.
func (cp *copier) in(ctx context.Context, source, id, dest string) error {
	real, exists, isDir, err := cp.containerDest(ctx, id, dest)
	if err != nil {
		return err
	}

	if source == "-" {
		if !isDir {
			return fmt.Errorf("destination \"%s:%s\" must be a directory", id, dest)
		}
		return cp.put(ctx, id, real, cp.c.In)
	}

	src, err := openLocal(source, cp.follow)
	if err != nil {
		return err
	}
	defer src.close()

	to, err := place(src.name, src.isDir, real, exists, isDir)
	if err != nil {
		return fmt.Errorf("%s:%s: %w", id, dest, err)
	}

	archive, failed := src.pack(ctx, to.name)
	defer archive.Close()

	counted := &byteCount{r: archive}
	if err := cp.put(ctx, id, to.dir, counted); err != nil {
		if why := failed(); why != nil {
			return why // the cause of the truncated archive
		}
		return err
	}

	cp.done(counted.n, id+":"+dest)
	return nil
}

func (cp *copier) put(ctx context.Context, id, dir string, content io.Reader) error {
	_, err := cp.cl.CopyToContainer(ctx, id, client.CopyToContainerOptions{DestinationPath: dir, Content: content, CopyUIDGID: cp.archive})
	return err
}

// containerDest stats a destination, following a symlink. If that fails it assumes a new path, and the copy reports any
// real error.
func (cp *copier) containerDest(ctx context.Context, id, dest string) (real string, exists, isDir bool, err error) {
	st, err := cp.cl.ContainerStatPath(ctx, id, client.ContainerStatPathOptions{Path: dest})
	if err != nil {
		return dest, false, false, nil
	}
	if st.Stat.Mode&fs.ModeSymlink != 0 {
		dest = st.Stat.LinkTarget
		if st, err = cp.cl.ContainerStatPath(ctx, id, client.ContainerStatPathOptions{Path: dest}); err != nil {
			return dest, false, false, nil
		}
	}
	if m := st.Stat.Mode; !m.IsDir() && !m.IsRegular() {
		return "", false, false, fmt.Errorf("destination \"%s:%s\" must be a directory or a regular file", id, dest)
	}
	return dest, true, st.Stat.Mode.IsDir(), nil
}

func (cp *copier) done(n int64, dest string) {
	if !cp.quiet {
		fmt.Fprintf(cp.c.Err, "Successfully copied %s to %s\n", units.HumanSize(float64(n)), dest)
	}
}

// byteCount counts what is read through it.
type byteCount struct {
	r io.Reader
	n int64
}

// Read implements io.Reader.
func (b *byteCount) Read(p []byte) (int, error) {
	n, err := b.r.Read(p)
	b.n += int64(n)
	return n, err
}
