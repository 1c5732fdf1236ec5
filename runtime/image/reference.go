package image

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
)

// ParseName reads a name as a user types it: busybox is docker.io/library/busybox:latest. With a digest the tag, if any,
// is dropped, since the digest alone decides.
func ParseName(name string) (reference.Named, error) {
	n, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dockerText(err), errdefs.ErrInvalidArgument)
	}
	if d, ok := n.(reference.Digested); ok {
		c, err := reference.WithDigest(reference.TrimNamed(n), d.Digest())
		if err != nil {
			return nil, fmt.Errorf("%s: %w", dockerText(err), errdefs.ErrInvalidArgument)
		}
		return c, nil
	}
	return reference.TagNameOnly(n), nil
}

// dockerText returns docker's text for a parse error, which scripts match on.
func dockerText(err error) string {
	if errors.Is(err, reference.ErrReferenceInvalidFormat) {
		return reference.ErrReferenceInvalidFormat.Error()
	}
	return err.Error()
}

// Normalize returns ParseName's result as a string, the form under which images are stored.
func Normalize(name string) (string, error) {
	n, err := ParseName(name)
	if err != nil {
		return "", err
	}
	return n.String(), nil
}

// NewName normalizes a name for tagging. It rejects digests, and names that could be mistaken for an ID.
func NewName(name string) (string, error) {
	n, err := ParseName(name)
	if err != nil {
		return "", err
	}
	if _, ok := n.(reference.Digested); ok {
		return "", fmt.Errorf("refusing to create a tag with a digest reference: %w", errdefs.ErrInvalidArgument)
	}
	if reference.FamiliarName(n) == string(digest.Canonical) {
		return "", fmt.Errorf("refusing to create an ambiguous tag using digest algorithm as name: %w", errdefs.ErrInvalidArgument)
	}
	return n.String(), nil
}

// Familiar returns docker's short form of a name. An invalid name is returned unchanged.
func Familiar(name string) string {
	n, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return name
	}
	return reference.FamiliarString(n)
}

// Repository returns a name's short form without tag or digest.
func Repository(name string) string {
	n, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return name
	}
	return reference.FamiliarName(n)
}

// TagOf returns the short name:tag of a reference, without its digest. It returns "" for name@digest.
func TagOf(ref string) string {
	n, err := reference.ParseNormalizedNamed(ref)
	if err != nil {
		return ""
	}
	if t, ok := reference.TagNameOnly(n).(reference.Tagged); ok {
		return reference.FamiliarName(n) + ":" + t.Tag()
	}
	return ""
}

// IsID reports whether ref is sha256: with an image's ID or its beginning.
func IsID(ref string) bool {
	hex, ok := strings.CutPrefix(ref, "sha256:")
	return ok && isHex(hex)
}

// DigestOf returns the digest that a reference is pinned to, or "".
func DigestOf(ref string) digest.Digest {
	_, d, _ := strings.Cut(ref, "@")
	return digest.Digest(d)
}

// NotFound returns docker's error for a missing image.
func NotFound(ref string) error {
	text := ref
	if n, err := reference.ParseNormalizedNamed(ref); err == nil {
		text = reference.FamiliarString(reference.TagNameOnly(n))
	}
	return notFound{text}
}

// notFound prints exactly docker's text: tools compare it.
type notFound struct{ ref string }

func (e notFound) Error() string { return "No such image: " + e.ref }
func (e notFound) Unwrap() error { return errdefs.ErrNotFound }

// Find resolves ref in docker's order: as a full ID, a name, then a unique ID prefix. byID reports whether it matched
// an ID or a prefix.
//
// As in docker, an ambiguous prefix counts as not found, since it may be the name of an image that is not pulled yet.
func Find(all []Image, ref string) (img Image, byID bool, err error) {
	hex := strings.TrimPrefix(ref, "sha256:")
	if len(hex) == 64 && isHex(hex) {
		for _, i := range all {
			if i.ID == "sha256:"+hex {
				return i, true, nil
			}
		}
		return Image{}, false, NotFound(ref)
	}

	if n, err := ParseName(ref); err == nil {
		want := reference.FamiliarString(n)
		named := func(i Image) bool { return slices.Contains(i.RepoTags, want) || slices.Contains(i.RepoDigests, want) }

		// The platforms of an index share its digest. Prefer the image that runs on this host.
		at := slices.IndexFunc(all, func(i Image) bool { return named(i) && ForeignPlatform(i) == "" })
		if at < 0 {
			at = slices.IndexFunc(all, named)
		}
		if at >= 0 {
			return all[at], false, nil
		}
	} else if !isHex(hex) {
		return Image{}, false, err
	}

	var found []Image
	for _, i := range all {
		if isHex(hex) && strings.HasPrefix(i.ID, "sha256:"+hex) {
			found = append(found, i)
		}
	}

	switch len(found) {
	case 0:
		return Image{}, false, NotFound(ref)
	case 1:
		return found[0], true, nil
	}
	return Image{}, false, fmt.Errorf("%w (the prefix of %d image IDs)", NotFound(ref), len(found))
}

// Is reports whether ref means the image.
func (img Image) Is(ref string) bool {
	_, _, err := Find([]Image{img}, ref)
	// Find knows only the digests that a registry has given, so compare the digest of the manifest too.
	return err == nil || DigestOf(ref) != "" && DigestOf(ref) == img.Target.Digest
}

func isHex(s string) bool {
	return s != "" && strings.Trim(s, "0123456789abcdef") == ""
}

// Tags returns the images of the repository ref by their short names. It returns nil if ref has a tag or digest, or is
// an ID.
func Tags(all []Image, ref string) map[string]Image {
	n, err := reference.ParseNormalizedNamed(ref)
	if err != nil || !reference.IsNameOnly(n) {
		return nil
	}
	out := map[string]Image{}
	for _, i := range all {
		for _, t := range i.RepoTags {
			if Repository(t) == reference.FamiliarName(n) {
				out[t] = i
			}
		}
	}
	return out
}

// RegistryOf returns the domain of a reference's registry, or "" for an image's ID.
func RegistryOf(ref string) string {
	name, err := ParseName(ref)
	if err != nil {
		return ""
	}
	return reference.Domain(name)
}
