package restic

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
)

// This file handles snapshots with several files.
//
// Users find a file with "restic dump --path /FILE latest", so the snapshot's paths must be /FILE, wherever the files are on the disk.
// restic has no option for that. But it joins a relative name to $PWD as text, which removes each ".." together with the name before it.
// And it accepts any $PWD that the kernel resolves to its working directory. So restic gets a $PWD that reads as "/", and that leads
// back to the files' directory through a symbolic link.

const (
	rootLink       = "root"
	rootLinkTarget = "1/2/3/4" // as many names as rootAlias has before its first ".."
	rootAlias      = "/proc/self/cwd/" + rootLink + "/../../../.."
)

// SaveFiles stores some files of dir as one snapshot, under the paths that Save would give them. It adds entries of its own to dir.
func (c Client) SaveFiles(ctx context.Context, host, dir string, files, tags []string) (Saved, error) {
	var size int64
	for _, file := range files {
		info, err := os.Stat(filepath.Join(dir, file))
		if err != nil {
			return Saved{}, err
		}
		size += info.Size()
	}
	if err := linkRoot(dir); err != nil {
		return Saved{}, err
	}

	var out bytes.Buffer
	err := c.runLocking(ctx, command{
		args:    append(backupArgs(host, tags), files...),
		dir:     dir,
		env:     []string{"PWD=" + rootAlias},
		stdout:  &out,
		timeout: stallTimeout,
	})
	if err != nil {
		return Saved{}, err
	}
	return decodeSaved(out.Bytes(), size)
}

// linkRoot makes rootAlias work in dir. It can be repeated.
func linkRoot(dir string) error {
	if err := os.MkdirAll(filepath.Join(dir, rootLinkTarget), 0o700); err != nil {
		return err
	}
	if err := os.Symlink(rootLinkTarget, filepath.Join(dir, rootLink)); !os.IsExist(err) {
		return err
	}
	return nil
}

// DumpAll is like Dump, and writes all of a snapshot's files as a tar archive.
func (c Client) DumpAll(ctx context.Context, snapshotID string, w io.Writer) error {
	return c.Dump(ctx, snapshotID, "", w)
}
