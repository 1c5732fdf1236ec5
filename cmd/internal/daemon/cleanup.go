package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/netdriver/bridge"
	"github.com/minictl/minictl/netdriver/fastpath"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/hostlink"
	"github.com/minictl/minictl/netdriver/macvlan"
	"github.com/minictl/minictl/netdriver/mesh"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/overlay"
	"github.com/minictl/minictl/netdriver/parentlink"
	"github.com/minictl/minictl/netdriver/sandbox"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/ctrd/buildkit"
)

// cleaning holds the flags of `minictl daemon --cleanup`, which leaves the host as a reboot would, or without any
// trace.
type cleaning struct{ wanted, force, purge bool }

func (c *cleaning) flags(f *pflag.FlagSet) {
	f.BoolVar(&c.wanted, "cleanup", false, "remove what a stopped daemon left in the kernel: "+
		"links, rules, namespaces, mounts, cgroups, sysctls; images and volumes stay")
	f.BoolVar(&c.force, "force", false, "with --cleanup: kill containers that are still running")
	f.BoolVar(&c.purge, "purge", false, "with --cleanup: remove --data-root, too, with all images, containers and volumes")
}

// run removes everything it can, prints what it did, and returns all failures. It is safe to repeat.
func (c *cleaning) run(ctx context.Context, cfg config.Config, log *slog.Logger, out io.Writer) (err error) {
	dirs := []string{cfg.ExecRoot}
	if c.purge {
		dirs = append(dirs, cfg.DataRoot)
	}

	dirs = slices.DeleteFunc(dirs, func(dir string) bool {
		_, err := os.Stat(dir)
		return errors.Is(err, fs.ErrNotExist)
	})
	if len(dirs) == 0 {
		fmt.Fprintf(out, "Nothing to remove: there is no %s\n", cfg.ExecRoot)
		return nil
	}

	lock, err := acquire(cfg) // a running daemon owns all this
	if owned := (*ownedError)(nil); errors.As(err, &owned) {
		return fmt.Errorf("another minictl daemon, pid %d, owns %s: stop it first", owned.pid, owned.dir)
	}
	if err != nil {
		return err
	}
	defer func() { _ = lock.release() }() // on files that may be gone

	if !slices.Contains(dirs, cfg.ExecRoot) { // the lock created it
		defer func() { err = errors.Join(err, os.RemoveAll(cfg.ExecRoot)) }()
	}

	// Without an exec root, no daemon has used these directories since boot. What is in the kernel belongs to another
	// one.
	if slices.Contains(dirs, cfg.ExecRoot) {
		if err := c.cleanKernel(ctx, cfg, log, out); err != nil {
			return err
		}
	}

	for _, dir := range dirs {
		if err := removeDir(dir); err != nil {
			return err
		}
		fmt.Fprintln(out, "Removed:", dir)
	}

	forgetHost(ctx, cfg.ExecRoot)
	return nil
}

// cleanKernel removes the daemon's kernel objects, and with --force its running containers.
func (c *cleaning) cleanKernel(ctx context.Context, cfg config.Config, log *slog.Logger, out io.Writer) error {
	rt := runtimeConfig(cfg)
	proxies := supervisor.ProxyContainerIDs(cfg.ExecRoot) // the daemon's own, which no user can stop while it runs
	running := slices.DeleteFunc(ctrd.Running(rt), func(id string) bool { return slices.Contains(proxies, id) })
	if len(running) > 0 && !c.force {
		return fmt.Errorf("%s: stop them first with `minictl daemon --halt`, or end them with --force", stillRun(running))
	}

	drain := supervisor.StartDrain(ctx, cfg.ExecRoot)
	defer drain.Close()
	if err := drain.Wait(ctx, log); err != nil {
		return err
	}

	buildkit.CleanUp()
	if err := errors.Join(
		ctrd.CleanUp(ctx, rt),
		removeNetwork(ctx, cfg, log),
		unmountBelow(cfg.ExecRoot), unmountBelow(cfg.DataRoot),
	); err != nil {
		return fmt.Errorf("clean up: %w", err)
	}

	others, err := bridges()
	if err != nil {
		return err
	}

	if err := sysctlRecord(cfg).Restore(len(others) > 0); err != nil {
		return err
	}
	if len(running) > 0 {
		fmt.Fprintf(out, "Ended containers: %s\n", short(running))
	}

	fmt.Fprintln(out, "Removed: links, firewall rules, namespaces, mounts, cgroups, sysctls")
	if len(others) > 0 {
		fmt.Fprintf(out, "Kept: forwarding between links as it is, for others may need it: %s\n", strings.Join(others, ", "))
	}
	return nil
}

// removeNetwork has each part of the network remove its own objects.
func removeNetwork(ctx context.Context, cfg config.Config, log *slog.Logger) error {
	var errs []error
	dir := sandboxDir(cfg)
	names, err := sandbox.List(dir)
	errs = append(errs, err)
	for _, n := range names {
		errs = append(errs, sandbox.Remove(filepath.Join(dir, n)))
	}

	fw := firewall.New(log)
	errs = append(errs,
		overlay.New(overlay.Config{Log: log, NetnsDir: netnsDir}).Prune(ctx, nil),
		wireGuard(cfg, log).Remove(ctx),
		sandbox.UnshareDir(netnsDir),
		bridge.New(bridge.Config{Log: log, Firewall: fw}).Prune(ctx, nil),
		macvlan.New(parentlink.Config{Log: log, Sandboxes: dir}).Prune(ctx, nil),
		mesh.Prune(),
		hostlink.Prune(),
		fastpath.Prune(ctx),
		fw.Sync(ctx), // with nothing desired, this deletes the table
		fw.Close(),
	)
	return errors.Join(errs...)
}

// bridges lists the host's bridges. After removeNetwork they all belong to other programs.
func bridges() ([]string, error) {
	links, err := nl.LinksHere()
	if err != nil {
		return nil, err
	}
	var out []string
	for _, l := range links {
		if l.Kind == "bridge" {
			out = append(out, l.Name)
		}
	}
	return out, nil
}

// mountsBelow returns the mount points below a directory, innermost first.
func mountsBelow(dir string) ([]string, error) {
	infos, err := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	if err != nil {
		return nil, fmt.Errorf("list mounts below %s: %w", dir, err)
	}
	var out []string
	for _, i := range infos {
		if i.Mountpoint != filepath.Clean(dir) {
			out = append(out, i.Mountpoint)
		}
	}
	slices.SortStableFunc(out, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	return out, nil
}

func unmountBelow(dir string) error {
	mounts, err := mountsBelow(dir)
	if err != nil {
		return err
	}
	var errs []error
	for _, m := range mounts {
		if err := unix.Unmount(m, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil && !errors.Is(err, unix.EINVAL) {
			errs = append(errs, &os.PathError{Op: "unmount", Path: m, Err: err})
		}
	}
	return errors.Join(errs...)
}

// removeDir removes a directory, or only its content if it is a mount point.
// It refuses if anything is still mounted inside, which could be a user's directory.
func removeDir(dir string) error {
	mounts, err := mountsBelow(dir)
	if err != nil {
		return err
	}
	if len(mounts) > 0 {
		return fmt.Errorf("remove %s: still mounted: %s: unmount it and try again", dir, strings.Join(mounts, ", "))
	}

	on, err := mountinfo.Mounted(dir)
	if err != nil {
		return err
	}
	if !on {
		return os.RemoveAll(dir)
	}

	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}

	var errs []error
	for _, e := range entries {
		errs = append(errs, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return errors.Join(errs...)
}

func stillRun(ids []string) string {
	if len(ids) == 1 {
		return "1 container still runs (" + short(ids) + ")"
	}
	return fmt.Sprintf("%d containers still run (%s)", len(ids), short(ids))
}

// short lists the first few IDs, shortened as docker does.
func short(ids []string) string {
	const shown, digits = 5, 12
	var out []string
	for _, id := range ids[:min(len(ids), shown)] {
		out = append(out, id[:min(len(id), digits)])
	}
	if len(ids) > shown {
		out = append(out, "…")
	}
	return strings.Join(out, ", ")
}
