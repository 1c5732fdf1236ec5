package volumes

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/container"
)

// CheckBind refuses a new container's bind if its source must exist, and does not.
func (s *Storage) CheckBind(b container.Mount) error {
	if b.Create {
		return nil
	}
	return s.guard.Do(b.Source, func() error { return missingSource(b) })
}

// PrepareBind creates a missing source directory for -v, as docker does, and refuses it for --mount. It returns the bind to make.
// roots are the daemon's own directories.
func (s *Storage) PrepareBind(b container.Mount, roots ...string) (container.Mount, error) {
	prepared := b
	if err := s.guard.Do(b.Source, func() error { return prepareBind(&prepared, roots) }); err != nil {
		return b, err
	}
	return prepared, nil
}

func prepareBind(b *container.Mount, roots []string) error {
	if b.Create {
		if err := makeSource(b.Source); err != nil {
			return fmt.Errorf("bind %s: %w", b.Source, err)
		}
	} else if err := missingSource(*b); err != nil {
		return err
	}

	err := checkPropagation(*b)
	if err != nil && b.Propagation == "rslave" && b.Overlaps(roots...) {
		b.Propagation, err = "rprivate", nil // the host shares no mounts, and the user asked for no propagation
	}
	return err
}

// Restrictions returns those of the options ro, nosuid, nodev and noexec that the mount of a bind's source has.
func (s *Storage) Restrictions(source string) ([]string, error) {
	var stat unix.Statfs_t
	if err := s.guard.Do(source, func() error { return unix.Statfs(source, &stat) }); err != nil {
		return nil, fmt.Errorf("read the mount options of %s: %w", source, err)
	}

	flags := map[string]int64{"ro": unix.ST_RDONLY, "nosuid": unix.ST_NOSUID, "nodev": unix.ST_NODEV, "noexec": unix.ST_NOEXEC}
	var options []string
	for option, flag := range flags {
		if stat.Flags&flag != 0 {
			options = append(options, option)
		}
	}
	return options, nil
}

// makeSource creates a directory if the path does not exist.
func makeSource(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.MkdirAll(path, 0o755)
}

// missingSource refuses a bind whose source does not exist.
func missingSource(b container.Mount) error {
	_, err := os.Stat(b.Source)
	if errors.Is(err, fs.ErrNotExist) {
		return apierror.Invalid("invalid mount config for type \"bind\": bind source path does not exist: %s", b.Source)
	}
	if err != nil {
		return apierror.Invalid("invalid mount config for type \"bind\": %v", err)
	}
	return nil
}

// checkPropagation refuses a propagation that the kernel would silently ignore, because the source's mount is not shared.
func checkPropagation(b container.Mount) error {
	shared, slave := strings.HasSuffix(b.Propagation, "shared"), strings.HasSuffix(b.Propagation, "slave")
	if !shared && !slave {
		return nil
	}

	source, err := filepath.EvalSymlinks(b.Source)
	if err != nil {
		return fmt.Errorf("bind %s: %w", b.Source, err)
	}

	all, err := mountinfo.GetMounts(mountinfo.ParentsFilter(source))
	if err != nil {
		return fmt.Errorf("bind %s: %w", b.Source, err)
	}

	var on *mountinfo.Info // the innermost
	for _, m := range all {
		if on == nil || len(m.Mountpoint) >= len(on.Mountpoint) {
			on = m
		}
	}

	switch {
	case on == nil || strings.Contains(on.Optional, "shared:"):
	case shared:
		return apierror.Invalid("path %s is mounted on %s but it is not a shared mount", b.Source, on.Mountpoint)
	case !strings.Contains(on.Optional, "master:"):
		return apierror.Invalid("path %s is mounted on %s but it is not a shared or slave mount", b.Source, on.Mountpoint)
	}
	return nil
}
