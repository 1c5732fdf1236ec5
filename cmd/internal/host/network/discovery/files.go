package discovery

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/container"
)

// Mounts returns the bind mounts of resolv.conf, hostname and hosts. A container that shares another container's
// network namespace shares these files too.
func (nm *Names) Mounts(s *container.Spec) ([]specs.Mount, error) {
	owner, err := nm.cfg.Containers.NetworkOwner(s)
	if err != nil {
		return nil, err
	}
	var out []specs.Mount
	for _, f := range []string{"resolv.conf", "hostname", "hosts"} {
		out = append(out, specs.Mount{
			Type:        "bind",
			Source:      filepath.Join(nm.cfg.Containers.Dir(owner.ID), f),
			Destination: "/etc/" + f,
			Options:     []string{"rbind", "rprivate"},
		})
	}
	return out, nil
}

// writeFile replaces a file's content in place. After a rename, the container's bind mount would still show the old file.
func writeFile(path string, content []byte) error {
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, content) {
		return nil
	}
	return os.WriteFile(path, content, 0o644)
}

// WriteFiles writes resolv.conf, hostname and hosts for a container with these endpoints.
func (nm *Names) WriteFiles(spec *container.Spec, endpoints []state.Endpoint) error {
	dir := nm.cfg.Containers.Dir(spec.ID)
	hosts, err := nm.hostsFile(spec, endpoints)
	if err != nil {
		return err
	}

	resolv, err := nm.resolvFile(spec, endpoints)
	if err != nil {
		return err
	}

	for name, content := range map[string][]byte{"hostname": []byte(spec.Hostname() + "\n"), "hosts": hosts} {
		if err := writeFile(filepath.Join(dir, name), content); err != nil {
			return fmt.Errorf("write container's %s: %w", name, err)
		}
	}

	if old, err := os.ReadFile(filepath.Join(dir, resolvName)); err == nil && edited(dir, old) {
		return nil
	}
	return writeResolv(dir, resolv)
}

// File names of a container's resolv.conf, and of the digest of the content that the daemon last wrote. The digest
// detects edits by the user, which are never overwritten.
const (
	resolvName   = "resolv.conf"
	resolvDigest = "resolv.conf.sha256"
)

// edited reports whether resolv.conf has changed since the daemon wrote it. An empty file or digest does not count as
// an edit, because a power cut can leave either empty.
func edited(dir string, content []byte) bool {
	sum, err := os.ReadFile(filepath.Join(dir, resolvDigest))
	return err == nil && len(sum) > 0 && len(content) > 0 && string(sum) != digestOf(content)
}

func digestOf(content []byte) string { return fmt.Sprintf("%x", sha256.Sum256(content)) }

// writeResolv writes resolv.conf and its digest.
func writeResolv(dir string, content []byte) error {
	for name, b := range map[string][]byte{resolvName: content, resolvDigest: []byte(digestOf(content))} {
		if err := writeFile(filepath.Join(dir, name), b); err != nil {
			return fmt.Errorf("write container's %s: %w", name, err)
		}
	}
	return nil
}

// editLines removes lines from a file's content and appends others.
func editLines(old []byte, drop map[string]bool, add []string) []byte {
	var w bytes.Buffer
	for line := range bytes.Lines(old) {
		if !drop[string(line)] {
			w.Write(line)
		}
	}
	if b := w.Bytes(); len(b) > 0 && b[len(b)-1] != '\n' {
		w.WriteByte('\n')
	}
	for _, line := range add {
		w.WriteString(line)
	}
	return w.Bytes()
}
