package image

import (
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
)

// Removal is the plan for removing an image.
type Removal struct {
	Image  Image
	Untag  []string // names to remove, in docker's short form
	Delete bool     // also delete the image itself
}

// Steps returns the removal as the API reports it.
func (r Removal) Steps() []Removed {
	var out []Removed
	for _, n := range r.Untag {
		out = append(out, Removed{Untagged: n})
	}
	if r.Delete {
		out = append(out, Removed{Deleted: r.Image.ID})
	}
	return out
}

// User is a container that was made from an image.
type User struct {
	ID      string
	Ref     string // the name or ID by which it asked for the image
	Running bool   // or paused, or about to be started again
	Replica bool   // of a service
}

// running returns the first running container.
func running(users []User) (User, bool) {
	i := slices.IndexFunc(users, func(u User) bool { return u.Running })
	if i < 0 {
		return User{}, false
	}
	return users[i], true
}

// conflict prints exactly docker's text: tools look for it.
type conflict string

func (c conflict) Error() string { return string(c) }
func (c conflict) Unwrap() error { return errdefs.ErrConflict }

// PlanRemoval plans "rmi ref" by docker's rules. inUse returns the containers created from an image. The image is
// deleted if ref is its ID or its last name; otherwise it is only untagged.
func PlanRemoval(all []Image, ref string, force bool, inUse func(id string) []User) (Removal, error) {
	img, byID, err := Find(all, ref)
	if err != nil {
		return Removal{}, err
	}
	if byID {
		return removeByID(img, force, inUse(img.ID))
	}
	return removeByName(img, ref, force, inUse(img.ID))
}

func removeByID(img Image, force bool, users []User) (Removal, error) {
	names := append(slices.Clone(img.RepoTags), img.RepoDigests...)
	if u, ok := running(users); ok {
		return Removal{}, conflict(fmt.Sprintf("conflict: unable to delete %s (cannot be forced) - image is being used by running container %s",
			ShortID(img.ID), ShortID(u.ID)))
	}
	if !force && !oneReference(img) {
		return Removal{}, conflict(fmt.Sprintf("conflict: unable to delete %s (must be forced) - image is referenced in multiple repositories",
			ShortID(img.ID)))
	}
	if !force && len(users) > 0 {
		return Removal{}, conflict(fmt.Sprintf("conflict: unable to delete %s (must be forced) - image is being used by stopped container %s",
			ShortID(img.ID), ShortID(users[0].ID)))
	}
	return Removal{Image: img, Untag: names, Delete: true}, nil
}

func removeByName(img Image, ref string, force bool, users []User) (Removal, error) {
	if !force && oneReference(img) && len(users) > 0 {
		return Removal{}, conflict(fmt.Sprintf("conflict: unable to remove repository reference %q (must force) - "+
			"container %s is using its referenced image %s",
			ref, ShortID(users[0].ID), ShortID(img.ID)))
	}

	n, err := ParseName(ref)
	if err != nil {
		return Removal{}, err
	}

	gone := []string{Familiar(n.String())}
	repo := Repository(gone[0])
	tagsLeft := slices.ContainsFunc(img.RepoTags, func(t string) bool { return t != gone[0] && Repository(t) == repo })
	if !tagsLeft {
		// Pulling a tag adds a digest. Remove it with the repository's last tag, or it would keep the image alive.
		for _, d := range img.RepoDigests {
			if d != gone[0] && Repository(d) == repo && !strings.Contains(gone[0], "@") {
				gone = append(gone, d)
			}
		}
	}

	left := len(img.RepoTags) + len(img.RepoDigests) - len(gone)
	// Forcing the removal of an image that is in use only untags it.
	return Removal{Image: img, Untag: gone, Delete: left == 0 && len(users) == 0}, nil
}

// oneReference reports whether an image has at most one name, not counting digests of the same repository.
func oneReference(img Image) bool {
	if len(img.RepoTags) > 1 {
		return false
	}
	repos := map[string]bool{}
	for _, n := range append(slices.Clone(img.RepoTags), img.RepoDigests...) {
		repos[Repository(n)] = true
	}
	return len(repos) <= 1
}

// SpareTags returns the tags that a prune may remove from an image that containers use: those that no container refers
// to. If no tag is in use, the last tag is left out, so that the image keeps a name.
func SpareTags(img Image, users []User) []string {
	spare := slices.DeleteFunc(slices.Sorted(slices.Values(img.RepoTags)), func(tag string) bool {
		return slices.ContainsFunc(users, func(u User) bool { return u.needs(tag) })
	})
	if n := len(spare); n > 0 && n == len(img.RepoTags) {
		return spare[:n-1]
	}
	return spare
}

// needs reports whether u.Ref depends on a tag. A digest does, since it is removed with its repository's last tag.
func (u User) needs(tag string) bool {
	n, err := ParseName(u.Ref)
	if err != nil {
		return false
	}

	name := Familiar(n.String())
	return name == tag || strings.Contains(name, "@") && Repository(name) == Repository(tag)
}
