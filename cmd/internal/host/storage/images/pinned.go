package images

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
)

// ForServices is Images for pulls that no user has asked for. The image gets a managed name, and so goes when no service needs it.
type ForServices struct{ *Images }

// PullFromMembers is that of Images.
func (f ForServices) PullFromMembers(ctx context.Context, ref string, p api.Progress) (found bool, err error) {
	return f.Images.PullFromMembers(image.Manage(ctx), ref, p)
}

// ImagePull is that of Images. It follows a PullFromMembers that has failed, so a host that is down may be the true cause of an error.
func (f ForServices) ImagePull(ctx context.Context, ref, platform, registryAuth string, p api.Progress) error {
	err := f.Images.ImagePull(image.Manage(ctx), ref, platform, registryAuth, p)
	if _, said := errors.AsType[lostError](err); err == nil || said || image.DigestOf(ref) == "" {
		return err
	}

	if down := f.down(); down != "" && f.lost(ctx, ref) {
		return fmt.Errorf("no host that is up has image %s%s, and no registry gives it: %w", api.ShortImage(ref), down, err)
	}
	return err
}

// lostError says that an image which a deploy has built is on no live host.
type lostError struct{ error }

func (e lostError) Unwrap() error { return e.error }

// pullBuilt fetches an image that a deploy has built. Only a user can have pushed it, and not under the name of an official image.
func (i *Images) pullBuilt(ctx context.Context, ref, platform string, auth *image.Auth, p api.Progress) error {
	found, err := i.pullFromMembers(ctx, ref, platform, p)
	if found {
		return nil
	}

	if mayBePushed(ref) && i.cfg.Registries.Pull(ctx, ref, platform, auth, p) == nil {
		i.publishPull(ctx, ref)
		return nil
	}
	if err != nil {
		return err
	}
	return lostError{errdefs.ErrNotFound.WithMessage(fmt.Sprintf(
		"image %s was built by a deploy, and no host that is up has it%s: minictl deploy builds it again", api.ShortImage(ref), i.down()))}
}

// IsLost reports whether a built image is on no host and, by its name, in no registry. A host that is down may still have it.
func (i *Images) IsLost(ctx context.Context, ref string) bool {
	return !mayBePushed(ref) && i.down() == "" && i.lost(ctx, ref)
}

func mayBePushed(ref string) bool { return strings.Contains(image.Repository(ref), "/") }

// down returns a remark that names the hosts that are down, or "".
func (i *Images) down() string {
	var names []string
	for _, m := range i.cfg.Members.Members() {
		if !m.Alive() && !m.Witness {
			names = append(names, m.Name)
		}
	}

	if len(names) == 0 {
		return ""
	}
	return " (down: " + strings.Join(names, ", ") + ")"
}
